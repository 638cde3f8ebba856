//! `cargo xtask prove`: runs an extended test or a measurement, and records the result and its conditions.

mod cold;
mod command;
mod conformance;
mod day;
mod features;
mod foreign;
mod fuzz;
mod harness;
mod idle;
mod known_bugs;
mod list;
mod machine;
mod overhead;
mod samples;
mod wrapper_cases;
mod wrappers;

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::builder::{PossibleValue, PossibleValuesParser};

use crate::command::cargo_package_vars;
use crate::ledger::{self, Row};
use crate::servers::Tools;
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;
use crate::{Result, shell};

/// The footer of the help text.
const HELP_FOOTER: &str = "\
A run prints its commit, date, seed and machine, and appends its output to target/xtask/prove-PART.txt. It fails if a \
result is out of bounds. Measurements need an otherwise idle machine.";

/// One long test or measurement.
struct Part {
    name: &'static str,
    about: &'static str,
    run: fn(&mut Job) -> Result<bool>,
}

/// A part that runs harness subcommands, with their default duration in seconds if they take one.
macro_rules! harness {
    ($name:literal, $lines:expr, $seconds:expr, $about:literal) => {
        Part { name: $name, about: $about, run: |job| harness::run(job, &$lines, $seconds) }
    };
}

#[rustfmt::skip]
const PARTS: &[Part] = &[
    Part { name: "conformance", run: conformance::run, about: "Many more random operations on each store" },
    Part { name: "models", run: harness::models,
        about: "Two million states and a hundred million random steps of each model" },
    Part { name: "simulation", run: harness::simulation, about: "10,000 simulated fault scenarios" },
    Part { name: "job-simulation", run: harness::job_simulation,
        about: "350 simulated years or days of scheduled jobs" },
    Part { name: "mutants", run: harness::mutants, about: "Every mutant fails its test" },
    Part { name: "known-bugs", run: known_bugs::run, about: "Our checks detect known bugs of other systems" },
    Part { name: "foreign", run: foreign::run, about: "Third-party clients and ours contend for one lock" },
    Part { name: "overhead", run: overhead::run,
        about: "The time, memory and wake-ups that `leasehold run` adds" },
    Part { name: "list", run: list::run,
        about: "`leasehold list` of 10,000 locks beside version 0.1.0, and among 5 million other keys" },
    Part { name: "points", run: command::points, about: "`run` and its guard are killed at many points" },
    Part { name: "day", run: day::run, about: "`leasehold history` matches a simulated day of five hosts" },
    Part { name: "features", run: features::run,
        about: "Each crate compiles with each feature alone, and with none" },
    Part { name: "fuzz", run: fuzz::run, about: "Fuzzes every parser for a minute" },
    Part { name: "cold", run: cold::run, about: "The time from a fresh clone to the first lock" },
    Part { name: "wrappers", run: wrappers::run,
        about: "Compares `leasehold run` with `flock` and other wrappers" },
    harness!("fight", ["fight --processes 200"], Some(60), "200 processes contend for one SQLite lock"),
    harness!("handover", ["handover"], Some(30), "Handoff latency between two processes"),
    harness!("waiting", ["waiting"], Some(20), "Handoff latency on Redis with 1, 16 and 128 waiters"),
    harness!("foreign-release", ["foreign-release"], Some(90),
        "How soon waiters notice a third-party client's release"),
    harness!("primitives", ["primitives"], None, "Linearizability of random programs on every store"),
    harness!("cancelled-redis", ["cancelled"], None,
        "10,000 acquires on Redis, each cancelled after some poll"),
    harness!("soak", ["soak"], Some(1800), "Checks for leaks while clients use every feature of every store"),
    harness!("once", ["once --processes 50"], Some(60),
        "50 processes run jobs once and are killed at random"),
    harness!("bank", ["bank --all"], Some(60), "Transfers by frozen holders, with and without fencing"),
    harness!("faults-redis", ["faults"], Some(30), "Each Redis fault, under contention"),
    harness!("faults-etcd", ["faults --on etcd", "fight --on etcd --processes 32"], Some(60),
        "Each etcd fault, under contention"),
    harness!("faults-zookeeper", ["faults --on zookeeper", "fight --on zookeeper --processes 32"], Some(60),
        "Each ZooKeeper fault, under contention"),
    harness!("faults-postgres", ["faults --on postgres", "fight --on postgres --processes 32"], Some(60),
        "Each PostgreSQL fault, under contention"),
    harness!("faults-mysql", ["faults --on mariadb", "fight --on mariadb --processes 32",
        "faults --on mysql", "fight --on mysql --processes 32"], Some(60),
        "Each MariaDB and MySQL fault, under contention"),
    harness!("quorum", ["faults --on quorum"], Some(600),
        "Redlock nodes are killed, stopped and partitioned"),
    harness!("quorum-dead", ["quorum-dead"], Some(60),
        "Redlock latency with one, two and three dead nodes of five"),
    harness!("cluster", ["faults --on cluster"], Some(60), "Slot moves and failovers in Redis Cluster"),
    harness!("sentinel", ["faults --on sentinel"], Some(300), "Repeated Sentinel failovers"),
    harness!("split", ["faults --on network"], Some(120),
        "Network partitions of Redlock, Sentinel and Cluster"),
];

/// Runs an extended test or a measurement, and records the result.
#[derive(Debug, clap::Args)]
#[command(after_long_help = HELP_FOOTER)]
pub(crate) struct Args {
    /// The test or measurement to run
    #[arg(value_name = "PART", value_parser = part_parser())]
    part: String,
    /// Duration, for parts that accept one
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// The random seed, to repeat a run
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Runs only this `fuzz` target or known bug. The result is published only if it fails
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
}

/// The current and the former name of each renamed part. The former name is a hidden alias.
const ALIASES: [(&str, &str); 2] = [("mutants", "planted"), ("known-bugs", "museum")];

impl Part {
    fn possible_value(&self) -> PossibleValue {
        let aliases = ALIASES.iter().filter(|(name, _)| *name == self.name).map(|(_, alias)| *alias);
        PossibleValue::new(self.name).help(self.about).aliases(aliases)
    }

    /// Finds a part by its name or an alias.
    fn find(name: &str) -> Option<&'static Self> {
        PARTS.iter().find(|part| part.possible_value().matches(name, false))
    }
}

fn part_parser() -> PossibleValuesParser {
    PossibleValuesParser::new(PARTS.iter().map(Part::possible_value))
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let Args { part, seconds, seed, only } = args;
    let part = Part::find(part).ok_or_else(|| format!("unknown part {part}"))?;
    run_job(part.name, part.about, (*seconds, *seed, only), part.run)
}

/// The duration in seconds, the seed and the `--only` filters.
type Options<'a> = (Option<u64>, Option<u64>, &'a [String]);

/// Runs a job and logs its output. Updates its row in `docs/proof.md`, if it has one.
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
    let mut job =
        Job { workspace, file, seconds, seed, only: only.to_vec(), conditions, summary: Vec::new() };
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
        job.publish(name, stopwatch.elapsed().as_secs(), passed)?;
    }
    Ok(passed)
}

/// A running test or measurement.
pub(crate) struct Job {
    workspace: Workspace,
    file: File,
    pub(crate) seconds: Option<u64>,
    pub(crate) seed: u64,
    only: Vec<String>,
    /// Commit, date, seed and machine.
    pub(crate) conditions: String,
    /// Summary and failure lines, for the row in `docs/proof.md`.
    summary: Vec<String>,
}

impl Job {
    /// Prints and logs a line.
    pub(crate) fn log(&mut self, line: &str) -> Result<()> {
        println!("{line}");
        self.summary.extend(line.split_once("in all: ").map(|(_, summary)| summary.to_owned()));
        if ["BROKEN ", "BAD ", "error: "].iter().any(|start| line.starts_with(start)) {
            self.summary.push(line.chars().take(200).collect());
        }
        Ok(writeln!(self.file, "{line}")?)
    }

    /// Writes this run's row in `docs/proof.md`.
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
        let tools = Tools::provide(self.root(), &self.workspace.target_directory);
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

    /// Builds the packages, which spaces separate, with the `quick` profile and returns the path of `program`.
    pub(crate) fn build(&self, packages: &str, program: &str) -> Result<PathBuf> {
        self.build_with_profile("quick", packages, program)
    }

    /// Builds a program as packages do, with the `dist` profile.
    fn build_release(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_with_profile("dist", package, program)
    }

    fn build_with_profile(&self, profile: &str, packages: &str, program: &str) -> Result<PathBuf> {
        let mut cargo = shell::cargo(&format!("build --quiet --profile {profile}"));
        cargo.args(packages.split(' ').flat_map(|package| ["--package", package]));
        shell::run(cargo.current_dir(self.root()))?;
        Ok(self.workspace.target_directory.join(profile).join(program))
    }
}

/// Returns the names of the user's `LEASEHOLD_*` variables, which must not affect a run.
fn leasehold_env_vars() -> impl Iterator<Item = OsString> {
    let names = std::env::vars_os().map(|(name, _)| name);
    names.filter(|name| name.to_string_lossy().starts_with("LEASEHOLD_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_part_names_are_aliases() {
        for (name, alias) in ALIASES {
            for arg in [name, alias] {
                <crate::Cli as clap::Parser>::try_parse_from(["cargo xtask", "prove", arg]).unwrap();
                assert_eq!(Part::find(arg).unwrap().name, name);
            }
        }
    }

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
        };
        assert!(job.run(Command::new("sh").args(["-c", "echo one; echo in all: two"])).unwrap());
        assert!(!job.run(&mut Command::new("false")).unwrap());
        assert_eq!(std::fs::read_to_string(path).unwrap(), "one\nin all: two\n");
        assert_eq!(job.summary, ["two"]);
    }
}
