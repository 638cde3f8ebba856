//! Runs the benchmarks and writes the report.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use clap::{Parser, Subcommand};
use leasehold_bench::benchmarks::{self, Budget};
use leasehold_bench::report::{self, Outcome};
use leasehold_bench::subjects;
use leasehold_harness::BoxError;

/// Benchmarks the locks, idempotent calls and jobs of Leasehold and other libraries.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    mode: Option<Mode>,
    /// Rounds per subject, shared among three starts of its process
    #[arg(long, default_value = "6")]
    rounds: NonZeroUsize,
    /// Shortest length of a round, in milliseconds
    #[arg(long, default_value_t = 1000)]
    millis: u64,
    /// The longest warm-up of each start of a JVM, in seconds
    #[arg(long, default_value_t = 120)]
    jvm_warm_up: u32,
    /// Measures only these parts
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The page in which to replace the results of the measured parts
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
    let Arguments { mode, rounds, millis, jvm_warm_up, only, out, about } = Arguments::parse();
    if let Some(Mode::Play { what, url, one_thread }) = mode {
        return subjects::run_subject(&what, &url, one_thread);
    }
    let outcomes = benchmarks::measure(Budget::new(rounds.get(), millis, jvm_warm_up), &only, &about)?;
    if let Some(page) = out {
        report::publish(&page, &benchmarks::names(), &outcomes)?;
    }
    let failed: Vec<_> = outcomes.iter().filter_map(Outcome::failed).collect();
    if failed.is_empty() { Ok(()) } else { Err(format!("failed parts: {}", failed.join(",")).into()) }
}
