//! Runs the soak test, which checks for leaks on every store.

use std::time::Duration;

use clap::{Args, ValueEnum as _};
use leasehold_conformance::Check;
use leasehold_harness::servers::standalone::Kind;
use leasehold_harness::workloads::soak::{SoakResult, soak};

/// Runs a long mixed workload on all stores at once.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Test only this store.
    #[arg(long, value_enum)]
    on: Vec<Kind>,
    #[arg(long, default_value_t = 1800)]
    seconds: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

pub(crate) fn run(arguments: Arguments) -> Check {
    let Arguments { on, seconds, seed } = arguments;
    let kinds = if on.is_empty() { Kind::value_variants().to_vec() } else { on };
    let results = soak(&kinds, Duration::from_secs(seconds), seed)?;
    results.iter().for_each(|one| println!("{one}"));
    results.iter().try_for_each(SoakResult::check)?;
    let leases: u64 = results.iter().map(|one| one.leases).sum();
    println!("in all: {leases} leases on {} stores in parallel; no resource grew", results.len());
    Ok(())
}
