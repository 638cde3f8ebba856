//! The named parts of `cargo xtask prove` and `cargo xtask measure`.

use std::process::Command;

use clap::builder::{PossibleValue, PossibleValuesParser};

use super::Job;
use crate::Result;

/// The footer of both commands' help.
pub(crate) const HELP_FOOTER: &str = "\
A run prints its commit, date, seed and machine, and appends its output to target/xtask/prove-PART.txt. It fails if a \
result is out of bounds.";

/// One long test or measurement.
pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    pub(crate) run: fn(&mut Job) -> Result<bool>,
}

impl Part {
    fn possible_value(&self) -> PossibleValue {
        PossibleValue::new(self.name).help(self.about)
    }
}

/// The parts that a command accepts.
pub(crate) struct Catalog {
    pub(crate) listed: &'static [Part],
    /// Parts that the help does not show.
    pub(crate) hidden: &'static [&'static [Part]],
}

impl Catalog {
    pub(crate) fn parser(&self) -> PossibleValuesParser {
        let hidden = self.hidden.iter().copied().flatten().map(|part| part.possible_value().hide(true));
        PossibleValuesParser::new(self.listed.iter().map(Part::possible_value).chain(hidden))
    }

    /// Finds a part by its name.
    pub(crate) fn find(&self, name: &str) -> Result<&'static Part> {
        let mut parts = self.listed.iter().chain(self.hidden.iter().copied().flatten());
        parts.find(|part| part.name == name).ok_or_else(|| {
            let names: Vec<&str> = self.listed.iter().map(|part| part.name).collect();
            format!("unknown name {name}; choose from {}", names.join(", ")).into()
        })
    }
}

/// A part that runs harness subcommands, with their default duration in seconds if they take one.
macro_rules! harness {
    ($name:literal, $lines:expr, $seconds:expr, $about:literal) => {
        $crate::job::part::Part {
            name: $name,
            about: $about,
            run: |job| $crate::job::part::run_harness(job, &$lines, $seconds),
        }
    };
}
pub(crate) use harness;

/// Runs each `leasehold-harness` command line, for `seconds` unless the user chose a duration.
pub(crate) fn run_harness(job: &mut Job, lines: &[&str], seconds: Option<u64>) -> Result<bool> {
    let program = job.build_test_program("leasehold-harness")?;
    let mut passed = true;
    for line in lines {
        let mut command = Command::new(&program);
        command.args(line.split(' ')).args(["--seed", &job.seed.to_string()]);
        if let Some(default) = seconds {
            command.args(["--seconds", &job.seconds.unwrap_or(default).to_string()]);
        }
        passed &= job.run(&mut command)?;
    }
    Ok(passed)
}
