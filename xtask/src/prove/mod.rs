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

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser as _};

use crate::command::told_by_cargo;
use crate::ledger::{self, Row};
use crate::servers::Tools;
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;
use crate::{Result, shell, sources};

/// The footer of the help text.
const MORE: &str = "\
A run prints its commit, date, seed and machine, and appends its output to target/xtask/prove-PART.txt. It fails if a \
result is out of bounds. Measurements need an otherwise idle machine.";

/// One long test or measurement.
struct Part {
    name: &'static str,
    about: &'static str,
    run: fn(&mut Proof) -> Result<bool>,
}

/// A part that runs harness subcommands, with their default duration in seconds if they take one.
macro_rules! harness {
    ($name:literal, $lines:expr, $seconds:expr, $about:literal) => {
        Part { name: $name, about: $about, run: |proof| harness::run(proof, &$lines, $seconds) }
    };
}

#[rustfmt::skip]
const PARTS: &[Part] = &[
    Part { name: "conformance", run: conformance::run, about: "Many more random operations on each store" },
    Part { name: "models", run: harness::models,
        about: "Two million states and a hundred million random steps of each model" },
    Part { name: "simulation", run: harness::simulation, about: "10,000 simulated fault scenarios" },
    Part { name: "planted", run: harness::mutants, about: "Every mutant fails its test" },
    Part { name: "museum", run: known_bugs::run, about: "Our checks detect known bugs of other systems" },
    Part { name: "foreign", run: foreign::run, about: "Third-party clients and ours contend for one lock" },
    Part { name: "overhead", run: overhead::run,
        about: "The time, memory and wake-ups that `leasehold run` adds" },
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
#[command(after_long_help = MORE)]
pub(crate) struct Args {
    /// What to prove
    #[arg(value_name = "PART", value_parser = names().map(|name| name))]
    part: String,
    /// Duration, for parts that accept one
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// The random seed, to repeat a run
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Runs only this `fuzz` target or `museum` bug. The result is published only if it fails
    #[arg(long, value_name = "NAME")]
    only: Vec<String>,
}

fn names() -> PossibleValuesParser {
    PARTS.iter().map(|part| PossibleValue::new(part.name).help(part.about)).collect::<Vec<_>>().into()
}

pub(crate) fn run(args: &Args) -> Result<bool> {
    let Args { part, seconds, seed, only } = args;
    let part = PARTS.iter().find(|one| one.name == part).ok_or("there is no such proof")?;
    conduct(part.name, part.about, (*seconds, *seed, only), part.run)
}

/// The duration in seconds, the seed and the `--only` filters.
type Measure<'a> = (Option<u64>, Option<u64>, &'a [String]);

/// Runs a proof and logs its output. Updates its row in `docs/proof.md`, if it has one.
pub(crate) fn conduct(
    name: &str,
    about: &str,
    (seconds, seed, only): Measure<'_>,
    work: impl FnOnce(&mut Proof) -> Result<bool>,
) -> Result<bool> {
    let workspace = Workspace::load(false)?;
    let folder = workspace.target_directory.join("xtask");
    std::fs::create_dir_all(&folder)?;
    let path = folder.join(format!("prove-{}.txt", name.replace(' ', "-")));
    let file = File::options().create(true).append(true).open(&path)?;
    // The default seed varies, so that repeated runs cover new cases.
    let seed = seed.unwrap_or_else(|| u64::from(std::process::id()));
    let machine = machine::describe(&workspace.workspace_root, seed);
    // Hash the code before the run, so that later edits are not recorded as tested.
    let proven = ledger::PROVEN.iter().find(|proven| proven.name == name);
    let code = proven
        .map(|proven| ledger::digest(proven.code, &sources::read(&workspace.workspace_root)?))
        .transpose()?;
    let about_it = machine::in_short(&machine);
    let mut proof =
        Proof { workspace, file, seconds, seed, only: only.to_vec(), about: about_it, told: Vec::new() };
    proof.say(&format!("== {name}: {about}"))?;
    machine.iter().try_for_each(|line| proof.say(line))?;
    let watch = Stopwatch::start();
    let good = match work(&mut proof) {
        Ok(good) => good,
        Err(error) => {
            proof.say(&format!("error: {error}"))?;
            false
        }
    };
    proof.say(if good { "result     good\n" } else { "result     BAD\n" })?;
    println!("written to {}", proof.workspace.short(&path).display());
    if let Some(code) = code.filter(|_| !good || only.is_empty()) {
        proof.publish(name, code, watch.elapsed().as_secs(), good)?;
    }
    Ok(good)
}

/// A running proof.
pub(crate) struct Proof {
    workspace: Workspace,
    file: File,
    pub(crate) seconds: Option<u64>,
    pub(crate) seed: u64,
    only: Vec<String>,
    /// Commit, date, seed and machine.
    pub(crate) about: String,
    /// Summary and failure lines, for the row in `docs/proof.md`.
    told: Vec<String>,
}

impl Proof {
    /// Prints and logs a line.
    pub(crate) fn say(&mut self, line: &str) -> Result<()> {
        println!("{line}");
        self.told.extend(line.split_once("in all: ").map(|(_, told)| told.to_owned()));
        if ["BROKEN ", "BAD ", "error: "].iter().any(|start| line.starts_with(start)) {
            self.told.push(line.chars().take(200).collect());
        }
        Ok(writeln!(self.file, "{line}")?)
    }

    /// Writes this run's row in `docs/proof.md`.
    fn publish(&self, name: &str, code: String, took: u64, good: bool) -> Result<()> {
        // Other runs may be updating the page concurrently.
        let lock = File::create(self.workspace.target_directory.join("xtask/ledger.lock"))?;
        lock.lock()?;
        let path = self.root().join(ledger::PAGE);
        let page = std::fs::read_to_string(&path)?;
        let (summary, about) = (self.told.join("; "), self.about.clone());
        let row = Row { proof: name.to_owned(), summary, seconds: took, about, digest: code };
        let page = ledger::record(&page, &row, good)
            .ok_or_else(|| format!("{} has lost its tables", ledger::PAGE))?;
        Ok(std::fs::write(&path, page)?)
    }

    /// Provides the test tools and servers, and reports any that are missing.
    pub(crate) fn tools(&mut self) -> Result<Tools> {
        let tools = Tools::provide(self.root(), &self.workspace.target_directory);
        for note in tools.notes() {
            self.say(&format!("note       {note}"))?;
        }
        for missing in tools.missing() {
            self.say(&format!("NOT RUN    what needs {missing}"))?;
        }
        Ok(tools)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.workspace.workspace_root
    }

    /// Runs a command and includes its standard output in the result.
    pub(crate) fn run(&mut self, command: &mut Command) -> Result<bool> {
        told_by_cargo().for_each(|name| _ = command.env_remove(name));
        let mut child =
            command.current_dir(self.root()).stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        if let Some(output) = child.stdout.take() {
            for line in BufReader::new(output).lines() {
                self.say(&line?)?;
            }
        }
        Ok(child.wait()?.success())
    }

    /// Builds a package's binaries with the `quick` profile and returns the path of `program`.
    pub(crate) fn build(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_as("quick", package, program)
    }

    /// Builds a program with the release profile.
    fn release(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_as("release", package, program)
    }

    fn build_as(&self, profile: &str, package: &str, program: &str) -> Result<PathBuf> {
        let mut cargo = shell::cargo(&format!("build --quiet --profile {profile} -p {package} --bins"));
        shell::run(cargo.current_dir(self.root()))?;
        Ok(self.workspace.target_directory.join(profile).join(program))
    }
}

/// Returns the names of the user's `LEASEHOLD_*` variables, which must not affect a run.
fn own_settings() -> impl Iterator<Item = OsString> {
    let names = std::env::vars_os().map(|(name, _)| name);
    names.filter(|name| name.to_string_lossy().starts_with("LEASEHOLD_"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_command_says_is_written_down() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x.txt");
        let file = File::create(&path).unwrap();
        let workspace = Workspace::load(false).unwrap();
        let mut proof = Proof {
            workspace,
            file,
            seconds: None,
            seed: 1,
            only: Vec::new(),
            about: String::new(),
            told: Vec::new(),
        };
        assert!(proof.run(Command::new("sh").args(["-c", "echo one; echo in all: two"])).unwrap());
        assert!(!proof.run(&mut Command::new("false")).unwrap());
        assert_eq!(std::fs::read_to_string(path).unwrap(), "one\nin all: two\n");
        assert_eq!(proof.told, ["two"]);
    }
}
