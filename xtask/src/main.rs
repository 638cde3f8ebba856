//! `cargo xtask`: development commands, one module each.

mod bench;
mod book;
mod command;
mod context;
mod deny;
mod extended;
mod failed_tests;
mod idle_priority;
mod job;
mod ledger;
mod lint;
mod measure;
mod mutants;
mod nightly;
mod package;
mod parts;
mod prove;
mod release_check;
mod releases;
mod report;
mod scratch;
mod servers;
mod shell;
mod sources;
mod steps;
mod stopwatch;
mod structure;
mod sys;
mod tally;
mod test;
mod torture;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// The result of an xtask command. Errors are human-readable messages.
type Result<T, E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Debug, Parser)]
#[command(
    name = "cargo xtask",
    bin_name = "cargo xtask",
    about = "Development commands: tests, lints, measurements and packaging"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs the default tier of tests, or the quick or the full one
    Test(test::Args),
    /// Runs the formatters, linters and type checkers of every language
    Lint(lint::Args),
    /// Runs the command's sweeps over every store: faults, limits, combined features, old and new clients
    Extended(extended::Args),
    /// Runs a long test, and records the result
    Prove(prove::Args),
    /// Repeats a measurement from the documentation; needs an idle machine
    Measure(measure::Args),
    /// Injects every known fault into a store, and reports the results
    Torture(torture::Args),
    /// Runs every test that has a row in testing/RESULTS.md
    Nightly(nightly::Args),
    /// Benchmarks Leasehold and other libraries, and writes testing/bench
    Bench(bench::Args),
    /// Checks that testing/RESULTS.md and testing/bench have every result
    ReleaseCheck,
    /// Builds archives, wheels, the jar and other packages
    Package(package::Args),
}

fn main() -> ExitCode {
    sys::reset_signals();
    let result = match Cli::parse().command {
        Command::Test(args) => test::run(&args),
        Command::Lint(args) => lint::run(&args),
        Command::Extended(args) => extended::run(&args),
        Command::Prove(args) => prove::run(&args),
        Command::Measure(args) => measure::run(&args),
        Command::Torture(args) => torture::run(&args),
        Command::Nightly(args) => nightly::run(&args),
        Command::Bench(args) => bench::run(&args),
        Command::ReleaseCheck => release_check::run(),
        Command::Package(args) => package::run(&args),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}
