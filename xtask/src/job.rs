//! Runs a long test or a measurement, and records the result and its conditions.

pub(crate) mod machine;
pub(crate) mod part;

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::command::cargo_package_vars;
use crate::ledger::{self, Row};
use crate::servers::Tools;
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;
use crate::{Result, shell};

/// Cargo's arguments that build a program for the long tests; `--bin NAME` must follow. The selected packages decide the
/// features of dependencies, so with one selection all these programs share their compiled dependencies.
pub(crate) const BUILD_TEST_PROGRAM: &str = "build --quiet --profile quick --package leasehold-cli \
    --package leasehold-harness --package leasehold-models --package leasehold-simulation";
/// A program that does its own build prints this, followed by the duration to publish.
pub(crate) const DURATION_LABEL: &str = "seconds after the build: ";

/// The duration in seconds, the seed and the `--only` filters.
type Options<'a> = (Option<u64>, Option<u64>, &'a [String]);

/// Runs a job and logs its output. Updates its row in `testing/RESULTS.md`, if it has one.
pub(crate) fn run_job(
    name: &str,
    about: &str,
    (seconds, seed, only): Options<'_>,
    work: impl FnOnce(&mut Job) -> Result<bool>,
) -> Result<bool> {
    let workspace = Workspace::load(false)?;
    let dir = workspace.target_directory.join("xtask");
    std::fs::create_dir_all(&dir)?;
    let path = dir.join(format!("prove-{}.txt", name.replace(' ', "-")));
    let file = File::options().create(true).append(true).open(&path)?;
    // The default seed varies, so that repeated runs cover new cases.
    let seed = seed.unwrap_or_else(|| u64::from(std::process::id()));
    let machine = machine::describe(&workspace.workspace_root, seed);
    let conditions = machine::summarize(&machine);
    let mut job = Job {
        workspace,
        file,
        seconds,
        seed,
        only: only.to_vec(),
        conditions,
        summary: Vec::new(),
        setup_time: Cell::default(),
        reported_seconds: None,
    };
    job.log(&format!("== {name}: {about}"))?;
    machine.iter().try_for_each(|line| job.log(line))?;
    let stopwatch = Stopwatch::start();
    let passed = match work(&mut job) {
        Ok(passed) => passed,
        Err(error) => {
            job.log(&format!("error: {error}"))?;
            false
        }
    };
    job.log(if passed { "result     passed\n" } else { "result     FAILED\n" })?;
    println!("written to {}", job.workspace.short(&path).display());
    if ledger::PROVEN.iter().any(|proven| proven.name == name) && (!passed || only.is_empty()) {
        job.publish(name, job.seconds_without_setup(stopwatch.elapsed()), passed)?;
    }
    Ok(passed)
}

/// A running test or measurement.
pub(crate) struct Job {
    pub(crate) workspace: Workspace,
    file: File,
    pub(crate) seconds: Option<u64>,
    pub(crate) seed: u64,
    pub(crate) only: Vec<String>,
    /// Commit, date, seed and machine.
    pub(crate) conditions: String,
    /// Summary and failure lines, for the row in `testing/RESULTS.md`.
    summary: Vec<String>,
    /// The time spent on builds and downloads.
    setup_time: Cell<Duration>,
    /// The duration that a program printed after [`DURATION_LABEL`].
    reported_seconds: Option<u64>,
}

impl Job {
    /// Prints and logs a line.
    pub(crate) fn log(&mut self, line: &str) -> Result<()> {
        println!("{line}");
        self.summary.extend(line.split_once("in all: ").map(|(_, summary)| summary.to_owned()));
        if let Some((_, seconds)) = line.split_once(DURATION_LABEL) {
            self.reported_seconds = seconds.trim().parse().ok();
        }
        if ["BROKEN ", "BAD ", "error: "].iter().any(|start| line.starts_with(start)) {
            self.summary.push(line.chars().take(200).collect());
        }
        Ok(writeln!(self.file, "{line}")?)
    }

    /// Runs a build or a download, and leaves its time out of the published duration.
    pub(crate) fn set_up<T>(&self, step: impl FnOnce() -> T) -> T {
        let stopwatch = Stopwatch::start();
        let result = step();
        self.setup_time.set(self.setup_time.get() + stopwatch.elapsed());
        result
    }

    fn seconds_without_setup(&self, elapsed: Duration) -> u64 {
        self.reported_seconds.unwrap_or_else(|| elapsed.saturating_sub(self.setup_time.get()).as_secs())
    }

    /// Writes this run's row in `testing/RESULTS.md`.
    fn publish(&self, name: &str, elapsed: u64, passed: bool) -> Result<()> {
        // Other runs may be updating the page concurrently.
        let lock = File::create(self.workspace.target_directory.join("xtask/ledger.lock"))?;
        lock.lock()?;
        let path = self.root().join(ledger::PAGE);
        let page = std::fs::read_to_string(&path)?;
        let summary = self.summary.join("; ");
        let conditions = self.conditions.clone();
        let row = Row { name: name.to_owned(), summary, seconds: elapsed, conditions };
        let page = ledger::record(&page, &row, passed)
            .ok_or_else(|| format!("{} has no result tables", ledger::PAGE))?;
        Ok(std::fs::write(&path, page)?)
    }

    /// Provides the test tools and servers, and reports any that are missing.
    pub(crate) fn tools(&mut self) -> Result<Tools> {
        let tools = self.set_up(|| Tools::provide(self.root(), &self.workspace.target_directory));
        for note in tools.notes() {
            self.log(&format!("note       {note}"))?;
        }
        for missing in tools.missing() {
            self.log(&format!("missing    {missing}"))?;
        }
        Ok(tools)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.workspace.workspace_root
    }

    /// Runs a command and includes its standard output in the result.
    pub(crate) fn run(&mut self, command: &mut Command) -> Result<bool> {
        cargo_package_vars().for_each(|name| _ = command.env_remove(name));
        let mut child =
            command.current_dir(self.root()).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        if let Some(output) = child.stdout.take() {
            for line in BufReader::new(output).lines() {
                self.log(&line?)?;
            }
        }
        Ok(child.wait()?.success())
    }

    /// Builds the harness, the simulation, the models or the command, and returns the program's path.
    pub(crate) fn build_test_program(&self, program: &str) -> Result<PathBuf> {
        let mut cargo = shell::cargo(BUILD_TEST_PROGRAM);
        self.set_up(|| shell::run(cargo.args(["--bin", program]).current_dir(self.root())))?;
        Ok(self.workspace.target_directory.join("quick").join(program))
    }

    /// Builds the packages, which spaces separate, with the profile of `cargo install`. Returns the path of `program`.
    pub(crate) fn build_as_installed(&self, packages: &str, program: &str) -> Result<PathBuf> {
        self.build_with_profile("release", packages, program)
    }

    /// Builds a program as packages do, with the `dist` profile.
    pub(crate) fn build_release(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_with_profile("dist", package, program)
    }

    fn build_with_profile(&self, profile: &str, packages: &str, program: &str) -> Result<PathBuf> {
        let mut cargo = shell::cargo(&format!("build --quiet --profile {profile}"));
        cargo.args(packages.split(' ').flat_map(|package| ["--package", package]));
        self.set_up(|| shell::run(cargo.current_dir(self.root())))?;
        Ok(self.workspace.target_directory.join(profile).join(program))
    }
}

/// Returns the names of the user's `LEASEHOLD_*` variables, which must not affect a run.
pub(crate) fn leasehold_env_vars() -> impl Iterator<Item = OsString> {
    let names = std::env::vars_os().map(|(name, _)| name);
    names.filter(|name| name.to_string_lossy().starts_with("LEASEHOLD_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_output_is_logged_and_summarized() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.txt");
        let file = File::create(&path).unwrap();
        let workspace = Workspace::load(false).unwrap();
        let mut job = Job {
            workspace,
            file,
            seconds: None,
            seed: 1,
            only: Vec::new(),
            conditions: String::new(),
            summary: Vec::new(),
            setup_time: Cell::default(),
            reported_seconds: None,
        };
        assert!(job.run(Command::new("sh").args(["-c", "echo one; echo in all: two"])).unwrap());
        assert!(!job.run(&mut Command::new("false")).unwrap());
        assert_eq!(std::fs::read_to_string(path).unwrap(), "one\nin all: two\n");
        assert_eq!(job.summary, ["two"]);

        job.setup_time.set(Duration::from_secs(40));
        assert_eq!(job.seconds_without_setup(Duration::from_secs(100)), 60);
        job.log(&format!("note: {DURATION_LABEL}7")).unwrap();
        assert_eq!(job.seconds_without_setup(Duration::from_secs(100)), 7);
    }
}
