//! Mutation tests: each planted fault must make its test fail, and for the expected reason.
//!
//! The tables are read from source, because xtask depends on none of the crates that it tests.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use syn::parse::ParseStream;

use crate::Result;
use crate::command::{Ended, Line};
use crate::context::{Context, Outcome, Session, Tier};
use crate::parts::runner::TestBinary;
use crate::tally::{self, Tally};

/// Lists the faults that a build with `--cfg leasehold_faults` contains.
const PLANTED: &str = "crates/core/src/fault.rs";
/// Lists the test that catches each fault, and its expected failure text.
const CAUGHT: &str = "crates/conformance/src/faults.rs";
/// Activates one fault. A normal build does not even contain this name.
const SWITCH: &str = "LEASEHOLD_FAULT";
/// A rustc wrapper. Bash, because `sh` may drop variables such as `CARGO_BIN_EXE_leasehold-bench`.
const WRAPPER: &str = "#!/usr/bin/env bash\nexec \"$@\" --cfg leasehold_faults\n";
const BUILD_TIME_LIMIT: Duration = Duration::from_secs(3600);
const TEST_TIME_LIMIT: Duration = Duration::from_secs(240);
const PARALLEL_TESTS: usize = 4;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Test {
    package: String,
    /// A test target, or `lib`.
    target: String,
    name: String,
}

#[derive(Debug)]
struct Mutant {
    fault: String,
    test: Test,
    /// Text that the output of the failing test must contain.
    reason: String,
}

/// Runs all mutants under `--full`, else only those that need no more than the core and the conformance suite to be rebuilt.
pub(crate) fn run(session: &mut Session<'_>) -> Result<()> {
    let context = session.context;
    let all = context.tier == Tier::Full;
    let mut mutants = load(context.root())?;
    mutants.retain(|Mutant { test, .. }| all || (test.package == "leasehold-core" && test.target != "lib"));
    let tests: BTreeSet<&Test> = mutants.iter().map(|mutant| &mutant.test).collect();
    let Some(binaries) = TestBinary::build(session, &build_command(context, &tests)?)? else { return Ok(()) };

    let cli = Path::new("debug").join("leasehold");
    if contains_switch(session, &context.target().join(&cli))? {
        session.problems.push(format!("the normal build of the CLI contains {SWITCH}"));
    }
    if all && !contains_switch(session, &context.target().join("faults").join(&cli))? {
        session.problems.push(format!("the search for {SWITCH} does not find it in the build with faults"));
    }

    // A test that fails or is skipped without a fault proves nothing about the fault.
    let lines = tests.iter().map(|test| command(context, &binaries, test)).collect::<Result<Vec<_>>>()?;
    let mut passing = BTreeMap::new();
    for ((test, line), outcome) in tests.iter().zip(&lines).zip(session.observe_all(&lines, PARALLEL_TESTS)?)
    {
        let skipped = tally::skipped(&outcome.output);
        if outcome.ended != Ended::Well || Tally::of(&outcome.output).passed == 0 {
            session.fail(line, "the test does not exist, or fails without a fault\n", &outcome.output);
        } else if skipped.is_empty() {
            passing.insert(*test, (line, outcome.output));
        } else {
            session.not_run.extend(skipped);
        }
    }

    let runnable: Vec<_> =
        mutants.iter().filter_map(|mutant| Some((mutant, passing.get(&mutant.test)?))).collect();
    let lines: Vec<_> =
        runnable.iter().map(|(mutant, (line, _))| Line::clone(line).env(SWITCH, &mutant.fault)).collect();
    let outcomes = session.observe_all(&lines, PARALLEL_TESTS)?;
    for (((mutant, (_, baseline)), line), outcome) in runnable.iter().zip(&lines).zip(outcomes) {
        if let Err(why) = verdict(&mutant.reason, baseline, &outcome) {
            let why = format!("the fault {} is not caught: {why}\n", mutant.fault);
            session.fail(line, &why, &outcome.output);
        }
    }
    if all && session.problems.is_empty() && runnable.len() == mutants.len() {
        let faults = mutants.iter().map(|mutant| &mutant.fault).collect::<BTreeSet<_>>().len();
        // `cargo xtask prove planted` records this line.
        session.notes.push(format!("in all: {faults} planted faults, all caught, by {} tests", tests.len()));
    }
    Ok(())
}

/// Decides whether a test caught its fault. `baseline` is the test's output without the fault.
fn verdict(reason: &str, baseline: &str, outcome: &Outcome) -> Result<(), String> {
    match outcome.ended {
        _ if baseline.contains(reason) => Err(format!("the test prints {reason:?} when it passes, too")),
        Ended::Well => Err("the test passes".to_owned()),
        Ended::Late => Err("the test hangs instead of reporting a failure".to_owned()),
        Ended::Badly if outcome.output.contains(reason) => Ok(()),
        Ended::Badly => Err(format!("the test fails, but not with {reason:?}")),
    }
}

/// Reads the mutants, and checks that both tables name the same faults.
fn load(root: &Path) -> Result<Vec<Mutant>> {
    let read = |path| std::fs::read_to_string(root.join(path));
    let planted: BTreeSet<_> =
        rows(&read(PLANTED)?, "PLANTED")?.into_iter().map(|[fault, _]| fault).collect();
    let mutant = |[fault, package, target, name, reason]: [String; 5]| Mutant {
        fault,
        test: Test { package, target, name },
        reason,
    };
    let mutants: Vec<_> = rows(&read(CAUGHT)?, "CAUGHT")?.into_iter().map(mutant).collect();
    let caught: BTreeSet<_> = mutants.iter().map(|mutant| mutant.fault.clone()).collect();
    let unmatched: Vec<_> = planted.symmetric_difference(&caught).collect();
    if !unmatched.is_empty() {
        return Err(format!("these faults are in only one of {PLANTED} and {CAUGHT}: {unmatched:?}").into());
    }
    Ok(mutants)
}

/// The rows of `const NAME: _ = table! { .. }`, where each string is followed by one punctuation mark.
fn rows<const N: usize>(source: &str, name: &str) -> Result<Vec<[String; N]>> {
    let table = syn::parse_file(source)?.items.into_iter().find_map(|item| match item {
        syn::Item::Const(item) if item.ident == name => match *item.expr {
            syn::Expr::Macro(table) => Some(table.mac),
            _ => None,
        },
        _ => None,
    });
    let strings =
        table.ok_or(format!("no table {name} was found"))?.parse_body_with(|input: ParseStream<'_>| {
            let mut strings = Vec::new();
            while !input.is_empty() {
                strings.push(input.parse::<syn::LitStr>()?.value());
                input.parse::<proc_macro2::Punct>()?;
            }
            Ok(strings)
        })?;
    match strings.as_chunks() {
        (rows, []) => Ok(rows.to_vec()),
        _ => Err(format!("each row of {name} must have {N} strings").into()),
    }
}

/// The command that builds these tests with all faults compiled in.
///
/// A workspace wrapper rebuilds only our own crates, and cargo keeps its output apart from the normal build. Packages are
/// excluded from the workspace instead of selected: `-p` would change the features of dependencies and rebuild them.
fn build_command(context: &Context, tests: &BTreeSet<&Test>) -> Result<Line> {
    let wrapper = context.target().join("xtask").join("with-faults");
    // Cargo rebuilds whenever the wrapper's modification time changes.
    if std::fs::read_to_string(&wrapper).ok().as_deref() != Some(WRAPPER) {
        std::fs::write(&wrapper, WRAPPER)?;
        std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755))?;
    }
    let mut line = Line::cargo("test --no-run --workspace --all-features");
    let targets: BTreeSet<&str> = tests.iter().map(|test| test.target.as_str()).collect();
    for &target in &targets {
        line = if target == "lib" { line.args(["--lib"]) } else { line.args(["--test", target]) };
    }
    for package in context.workspace.members() {
        let name = package.name.as_str();
        let selected = package.targets.iter().any(|target| targets.contains(target.name.as_str()));
        if selected && !tests.iter().any(|test| test.package == name) {
            line = line.args(["--exclude", name]);
        }
    }
    Ok(line
        .env("RUSTC_WORKSPACE_WRAPPER", wrapper.to_string_lossy())
        .env("CARGO_BUILD_BUILD_DIR", context.target().to_string_lossy())
        .env("CARGO_TARGET_DIR", context.target().join("faults").to_string_lossy())
        .deadline(BUILD_TIME_LIMIT))
}

/// The command that runs one test, with no fault active.
fn command(context: &Context, binaries: &[TestBinary], test: &Test) -> Result<Line> {
    let Test { package, target, name } = test;
    let manifest = &context.workspace.member(package).ok_or(format!("no package {package}"))?.manifest_path;
    let binary = binaries.iter().find(|binary| {
        let built = if binary.target.is_lib() { "lib" } else { &binary.target.name };
        binary.manifest_path == *manifest && built == target
    });
    let binary = binary.ok_or(format!("{package} has no test target {target}"))?;
    let line = binary.command().path(context.tools().folder());
    Ok(line.args([name, "--exact", "--show-output"]).deadline(TEST_TIME_LIMIT))
}

fn contains_switch(session: &mut Session<'_>, program: &Path) -> Result<bool> {
    if !program.is_file() {
        return Err(format!("{} has not been built", program.display()).into());
    }
    let search = Line::new("grep").args(["-qF", SWITCH, &program.to_string_lossy()]);
    Ok(session.observe(&search)?.ended == Ended::Well)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_with_the_expected_text_counts() {
        let caught = |baseline, ended, output: &str| {
            verdict("two holders", baseline, &Outcome { ended, output: output.to_owned() }).is_ok()
        };
        assert!(caught("ok", Ended::Badly, "panicked: two holders at once"));
        assert!(!caught("ok", Ended::Badly, "panicked: connection refused"));
        assert!(!caught("ok", Ended::Late, "two holders"));
        assert!(!caught("ok", Ended::Well, "two holders"));
        assert!(!caught("looking for two holders", Ended::Badly, "looking for two holders"));
    }

    #[test]
    fn tables_are_read_row_by_row() {
        let source = r#"const A: T = &[]; const A: T = t! { "a": "b", /* "c" */ "d": "e\"", };"#;
        assert_eq!(rows::<2>(source, "A").unwrap(), [["a", "b"], ["d", "e\""]]);
        assert!(rows::<3>(source, "A").is_err() && rows::<2>(source, "B").is_err());
    }

    #[test]
    fn every_planted_fault_has_a_test_and_a_reason() {
        let mutants = load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap();
        assert!(mutants.len() > 100);
        assert!(mutants.iter().all(|mutant| !mutant.reason.is_empty()));
    }
}
