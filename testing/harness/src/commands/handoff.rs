//! Measures how long it takes from a release until a waiter in another process has the lease.

use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::workloads::contention::run_on;
use leasehold_witness::contention::ContentionTest;
use leasehold_witness::latency::{handovers, quantile};

/// Several processes pass one SQLite lock around, without faults.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// How many processes.
    #[arg(long, default_value_t = 2)]
    processes: u32,
    /// The duration.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// The maximum hold time, in microseconds.
    #[arg(long, default_value_t = 10_000)]
    hold_us: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { processes, seconds, hold_us, seed } = arguments;
    let folder = tempfile::tempdir()?;
    let plan = ContentionTest {
        name: "contended".to_owned(),
        processes,
        duration: Duration::from_secs(seconds),
        ttl: Duration::from_secs(30),
        max_hold: Duration::from_micros(hold_us),
        max_rest: Duration::ZERO,
        fair: true,
        inject_faults: false,
        continue_after_errors: false,
        max_fault_interval: Duration::from_millis(500),
        seed,
    };
    let result = run_on(None, &plan, folder.path()).await?;
    let times = handovers(&result.history);
    let at = |share| quantile(&times, share);
    println!(
        "{} handoffs between {processes} processes: p50 {:.2?}  p90 {:.2?}  p99 {:.2?}  max {:.2?}",
        times.len(),
        at(0.5),
        at(0.9),
        at(0.99),
        at(1.0)
    );
    if times.is_empty() { Err("no handoff happened".into()) } else { Ok(()) }
}
