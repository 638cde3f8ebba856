//! Runs the benchmarks and writes the report.

use std::io::ErrorKind;
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use leasehold_bench::benchmarks::{self, Budget};
use leasehold_bench::subjects;
use leasehold_harness::BoxError;

/// Benchmarks acquire and release for Leasehold, other libraries and a raw socket.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    mode: Option<Mode>,
    /// Rounds per subject, interleaved with the other subjects
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Length of a round, in milliseconds
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// Measures only these parts
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The page in which to replace the sections of the measured parts
    #[arg(long)]
    out: Option<PathBuf>,
    /// The run's commit, date and machine, for the page
    #[arg(long, default_value = "")]
    about: String,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Runs as a benchmark subject
    #[command(hide = true)]
    Play {
        what: String,
        url: String,
        #[arg(long)]
        one_thread: bool,
    },
}

fn main() -> Result<(), BoxError> {
    let Arguments { mode, rounds, millis, only, out, about } = Arguments::parse();
    if let Some(Mode::Play { what, url, one_thread }) = mode {
        return subjects::run_subject(&what, &url, one_thread);
    }
    let report = benchmarks::measure(Budget::new(rounds, millis), &only)?;
    println!("{}", report.summary());
    if let Some(out) = out {
        let previous = match std::fs::read_to_string(&out) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read?,
        };
        std::fs::write(out, report.page(&about, &previous))?;
    }
    if report.is_complete() { Ok(()) } else { Err("some figures are missing".into()) }
}
