//! `cargo xtask test --lint`: the default tier, with the lints on the processor time that its tests leave unused.

use crate::Result;
use crate::command::Priority;
use crate::context::{Context, Tier};
use crate::parts::sequence::{self, Sequence};
use crate::parts::{LINTS, Part};
use crate::servers::on_path;

/// The parts of the default tier, grouped by when they run.
#[derive(Debug)]
struct Stages {
    /// These keep the processors busy, and need the lock on the target directory that Clippy would hold.
    builds: Vec<&'static Part>,
    rust_tests: Vec<&'static Part>,
    later_tests: Vec<&'static Part>,
    /// These run beside the Rust tests only, because they share caches and build directories with the later tests.
    short_lints: Vec<&'static Part>,
    /// It runs beside all tests.
    clippy: Vec<&'static Part>,
}

impl Stages {
    fn new(tests: &[&'static Part]) -> Self {
        let builds: Vec<_> = tests.iter().copied().take_while(|part| part.name != "tests").collect();
        let (rust_tests, later_tests) =
            tests.iter().copied().skip(builds.len()).partition(|part| part.name == "tests");
        let lints = LINTS.iter().filter(|part| part.is_in(Tier::Default));
        let (clippy, short_lints) = lints.partition(|part| part.name == "clippy");
        Self { builds, rust_tests, later_tests, short_lints, clippy }
    }
}

/// Runs the tests and the lints, and returns whether all passed. With `strict`, a skip is a failure.
pub(super) fn run(tests: &[&'static Part], context: &Context, strict: bool) -> Result<bool> {
    if !(on_path("chrt") && on_path("setsid")) {
        return Err("install util-linux, or run `cargo xtask lint` and `cargo xtask test`".into());
    }
    let stages = Stages::new(tests);
    let mut sequence = Sequence::new(context)?;
    if sequence.run(&stages.builds)? {
        run_tests_beside_lints(&stages, context, &mut sequence)?;
    }
    Ok(sequence.finish(strict))
}

fn run_tests_beside_lints<'a>(
    stages: &Stages,
    context: &'a Context,
    sequence: &mut Sequence<'a>,
) -> Result<()> {
    let run_lints = |lints: &[&'static Part]| -> Result<Vec<_>, String> {
        lints.iter().map(|lint| sequence::run_part(lint, context, Priority::Idle)).collect()
    };
    std::thread::scope(|scope| {
        let short_lints = scope.spawn(|| run_lints(&stages.short_lints));
        let clippy = scope.spawn(|| run_lints(&stages.clippy));
        for (tests, lints) in [(&stages.rust_tests, short_lints), (&stages.later_tests, clippy)] {
            sequence.run(tests)?;
            for lint in lints.join().map_err(|_| "a lint panicked")?? {
                sequence.show(lint);
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parts::TESTS;

    fn names<'a>(parts: impl IntoIterator<Item = &'a Part>) -> Vec<&'static str> {
        parts.into_iter().filter(|part| part.is_in(Tier::Default)).map(|part| part.name).collect()
    }

    #[test]
    fn runs_each_default_part_once_and_compiles_before_clippy_starts() {
        let tests: Vec<_> = TESTS.iter().filter(|part| part.is_in(Tier::Default)).collect();
        let Stages { builds, rust_tests, later_tests, short_lints, clippy } = Stages::new(&tests);
        assert_eq!(names(builds.clone()), ["build", "servers", "doctests", "mutants", "programs"]);
        assert_eq!(names([builds, rust_tests, later_tests].concat()), names(TESTS));
        assert_eq!(names(clippy), ["clippy"]);
        assert_eq!(short_lints.len() + 1, names(LINTS).len());
    }
}
