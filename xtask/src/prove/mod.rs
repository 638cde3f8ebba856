//! `cargo xtask prove`: the long form of a test, or a measurement, with everything that its result hangs on.

mod checks;
mod cold;
mod command;
mod conformance;
mod day;
mod features;
mod foreign;
mod fuzz;
mod harness;
mod idle;
mod machine;
mod museum;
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

use crate::Result;
use crate::command::told_by_cargo;
use crate::ledger::{self, Row};
use crate::servers::Tools;
use crate::stopwatch::Stopwatch;
use crate::workspace::Workspace;

/// Closes the help.
const MORE: &str = "\
Each proof says first which commit, date, seed and machine it is about, and appends all that it says to \
target/xtask/prove-<part>.txt. It fails when what it measured is outside its bounds. Run nothing else meanwhile: \
what is measured is the whole machine.";

/// One proof.
struct Part {
    name: &'static str,
    about: &'static str,
    run: fn(&mut Proof) -> Result<bool>,
}

const PARTS: &[Part] = &[
    Part {
        name: "conformance",
        about: "Newer servers, and ten times as many random operations on each store, or for as long as told",
        run: conformance::run,
    },
    Part { name: "fight", about: "200 processes fight for one lock in an SQLite file", run: harness::fight },
    Part {
        name: "handover",
        about: "How long a lease takes from one process to the next",
        run: harness::handover,
    },
    Part {
        name: "foreign-release",
        about: "How late the release of a foreign client is noticed at 1, 16 and 128 waiters, beside a blind poll",
        run: harness::foreign_release,
    },
    Part {
        name: "primitives",
        about: "10,000 linearizable histories of random programs on memory, 1,000 on Redis, 300 on others, 100 on SQLite",
        run: harness::primitives,
    },
    Part {
        name: "models",
        about: "Two million states and a hundred million random steps of each model",
        run: harness::models,
    },
    Part {
        name: "simulation",
        about: "10,000 stories of simulated hosts, a month of their time, whatever befalls them",
        run: harness::simulation,
    },
    Part {
        name: "planted",
        about: "All planted faults: each is caught by the test that must catch it",
        run: harness::planted,
    },
    Part {
        name: "soak",
        about: "Clients use everything of every kind of store for half an hour: nothing grows",
        run: harness::soak,
    },
    Part {
        name: "museum",
        about: "Bugs that other systems have or had, each seen by what looks for ours",
        run: museum::run,
    },
    Part {
        name: "once",
        about: "50 processes do each thing once, and are killed at random points of it",
        run: harness::once,
    },
    Part {
        name: "foreign",
        about: "Clients of other people and ours contend for one name, on servers of every kind",
        run: foreign::run,
    },
    Part {
        name: "faults-redis",
        about: "Each fault of a real Redis server for 30 s, while clients fight for its locks: what is promised holds",
        run: harness::faults_redis,
    },
    Part {
        name: "faults-etcd",
        about: "Members of etcd are killed, stopped and cut off, leases revoked, the past forgotten, a minute each",
        run: harness::faults_etcd,
    },
    Part {
        name: "faults-zookeeper",
        about: "Members of ZooKeeper are killed, stopped and cut off, sessions end, replies are eaten, a minute each",
        run: harness::faults_zookeeper,
    },
    Part {
        name: "faults-postgres",
        about: "Sessions of PostgreSQL end, it stops, dies, is replaced, and its clock steps, a minute each",
        run: harness::faults_postgres,
    },
    Part {
        name: "faults-mysql",
        about: "Connections of MariaDB end, it stops, dies, is replaced, and its clock steps, a minute each",
        run: harness::faults_mysql,
    },
    Part {
        name: "quorum",
        about: "16 clients fight for the locks of five Redis, which are killed, stopped and cut off, for 10 minutes",
        run: harness::quorum,
    },
    Part {
        name: "quorum-dead",
        about: "What one or two dead nodes of five cost, beside five live ones; three are told in time",
        run: harness::quorum_dead,
    },
    Part {
        name: "cluster",
        about: "16 clients fight for the locks of a Redis Cluster: slots move, masters hand over, stop and die, a minute each",
        run: harness::cluster,
    },
    Part {
        name: "split",
        about: "The network of a quorum, of servers under Sentinel and of a cluster falls apart, two minutes each",
        run: harness::split,
    },
    Part {
        name: "sentinel",
        about: "16 clients fight for locks while sentinels have one server after the other take over, twice 5 minutes",
        run: harness::sentinel,
    },
    Part {
        name: "cancelled-redis",
        about: "10,000 acquires that are dropped after each of their polls, on a real Redis server",
        run: harness::cancelled_redis,
    },
    Part {
        name: "overhead",
        about: "What `leasehold run` adds to a command, in time, memory and wake-ups",
        run: overhead::run,
    },
    Part {
        name: "bank",
        about: "16 tellers move money under one lock, frozen beyond their lease: with fencing, and without",
        run: harness::bank,
    },
    Part {
        name: "command",
        about: "All tests of the command on every kind of store, and the table of its 25 checks in docs/checks.md",
        run: command::all,
    },
    Part {
        name: "points",
        about: "`run` and its guard are killed at many moments: nobody enters while their command lives",
        run: command::points,
    },
    Part {
        name: "day",
        about: "A day of five hosts and their jobs, of which `leasehold history` tells the truth",
        run: day::run,
    },
    Part {
        name: "features",
        about: "Each feature of each crate compiles alone, and none at all",
        run: features::run,
    },
    Part {
        name: "fuzz",
        about: "Whatever comes in as a name, a URL, a file, a command line or an answer: a minute of changing each",
        run: fuzz::run,
    },
    Part {
        name: "cold",
        about: "From a fresh clone, with an empty cargo home, to the first success",
        run: cold::run,
    },
    Part {
        name: "waiting",
        about: "How long a lease of a Redis takes to the next of 1, 16 and 128 waiters, and if they polled",
        run: harness::waiting,
    },
    Part {
        name: "wrappers",
        about: "What becomes of lock and command under `flock`, others, and `leasehold run`",
        run: wrappers::run,
    },
];

/// Runs the long form of a test, or measures something, and writes the result down.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MORE)]
pub(crate) struct Args {
    /// What to prove
    #[arg(value_name = "PART", value_parser = names().map(|name| name))]
    part: String,
    /// For how long, where it can be chosen
    #[arg(long, value_name = "N")]
    seconds: Option<u64>,
    /// From what random choices start, to repeat a result
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Of `command`, one store alone, and there the tests whose names contain this. Of `fuzz`, one target; of `museum`, one
    /// exhibit. Nothing is published then
    #[arg(long, value_name = "STORE[/TEXT]|TARGET|EXHIBIT")]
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

/// How much, from which seed, and what of it.
type Measure<'a> = (Option<u64>, Option<u64>, &'a [String]);

/// Does the work of a proof, and writes down what it said; on the page of proofs as well, if it has a row there.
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
    // Different each time unless it is given: a proof is repeated to find what the last one did not.
    let seed = seed.unwrap_or_else(|| u64::from(std::process::id()));
    let machine = machine::describe(&workspace.workspace_root, seed);
    // As it is now: whoever works on it meanwhile changes nothing that is proved here.
    let proven = ledger::PROVEN.iter().find(|proven| proven.name == name);
    let code = proven.map(|proven| ledger::digest_in(&workspace.workspace_root, proven.about)).transpose()?;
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
    if let Some(code) = code.filter(|_| good && only.is_empty()) {
        proof.publish(name, code, watch.elapsed().as_secs())?;
    }
    Ok(good)
}

/// A proof under way.
pub(crate) struct Proof {
    workspace: Workspace,
    file: File,
    pub(crate) seconds: Option<u64>,
    pub(crate) seed: u64,
    only: Vec<String>,
    /// Commit, date, seed and machine.
    pub(crate) about: String,
    /// What it says that it did in all.
    told: Vec<String>,
}

impl Proof {
    /// Says a line, and writes it down.
    pub(crate) fn say(&mut self, line: &str) -> Result<()> {
        println!("{line}");
        self.told.extend(line.split_once("in all: ").map(|(_, told)| told.to_owned()));
        Ok(writeln!(self.file, "{line}")?)
    }

    /// Writes its row on the page of proofs.
    fn publish(&self, name: &str, code: String, took: u64) -> Result<()> {
        // Others may be writing theirs.
        let lock = File::create(self.workspace.target_directory.join("xtask/ledger.lock"))?;
        lock.lock()?;
        let path = self.root().join(ledger::PAGE);
        let page = std::fs::read_to_string(&path)?;
        let row =
            Row { proof: name.to_owned(), seen: self.told.join("; "), took, about: self.about.clone(), code };
        let page =
            ledger::with(&page, &row).ok_or_else(|| format!("{} has lost its tables", ledger::PAGE))?;
        Ok(std::fs::write(&path, page)?)
    }

    /// The tools and servers that tests use; what cannot be had is told.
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

    /// Runs a command; what it says on its standard output is part of the result.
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

    /// Builds a program to run for long, with those beside it that it may start, and says where it is.
    pub(crate) fn build(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_as("quick", package, program)
    }

    /// Builds a program as it is shipped.
    fn release(&self, package: &str, program: &str) -> Result<PathBuf> {
        self.build_as("release", package, program)
    }

    fn build_as(&self, profile: &str, package: &str, program: &str) -> Result<PathBuf> {
        if self
            .workspace
            .member(package)
            .is_none_or(|package| package.targets("bin").all(|bin| bin.name != program))
        {
            return Err(format!("{package} has no program {program}").into());
        }
        let mut cargo = Command::new("cargo");
        told_by_cargo().for_each(|name| _ = cargo.env_remove(name));
        cargo.args(["build", "--quiet", "--profile", profile, "-p", package, "--bins"]);
        if !cargo.current_dir(self.root()).stdin(Stdio::null()).status()?.success() {
            return Err(format!("{package} does not build").into());
        }
        Ok(self.workspace.target_directory.join(profile).join(program))
    }
}

/// The settings of whoever proves something, which must not count.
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
        assert!(proof.build("leasehold-core", "nothing").is_err());
        assert_eq!(std::fs::read_to_string(path).unwrap(), "one\nin all: two\n");
        assert_eq!(proof.told, ["two"]);
    }
}
