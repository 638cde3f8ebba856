//! Cancels acquires at every poll against a real Redis, and checks for leaks.

use clap::Args;
use leasehold_conformance::Check;
use leasehold_harness::workloads::cancelled::{Outcome, cancelled, server};

/// Checks that cancelling an acquire at any poll leaks nothing.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of acquires.
    #[arg(long, default_value_t = 10_000)]
    tries: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn run(arguments: Arguments) -> Check {
    let Arguments { tries, seed } = arguments;
    let Outcome { dropped, done, inspections } = cancelled(&server()?, tries, seed)?;
    println!(
        "{tries} acquires: {dropped} were cancelled, {done} completed first; {inspections} inspections and \
         a final key scan found no leak; seed {seed}"
    );
    Ok(())
}
