//! Runs the contention test and checks its history.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold_conformance::check_history;
use leasehold_harness::BoxError;
use leasehold_harness::servers::standalone::{Kind, Standalone};
use leasehold_harness::workloads::contention::run_on;
use leasehold_witness::contention::ContentionTest;
use leasehold_witness::latency::{handovers, quantile, takeovers};

/// Many processes contend for one lock; holders and waiters are killed and frozen at random.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The store to test.
    #[arg(long, value_enum, default_value_t = Kind::Sqlite)]
    on: Kind,
    /// The number of processes.
    #[arg(long, default_value_t = 200)]
    processes: u32,
    /// The duration.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The ttl, in milliseconds.
    #[arg(long, default_value_t = 1000)]
    ttl_ms: u64,
    /// The maximum hold time, in microseconds.
    #[arg(long, default_value_t = 2000)]
    hold_us: u64,
    /// Use a fair (FIFO) lock.
    #[arg(long)]
    fair: bool,
    /// A new directory in which to keep the database and the histories.
    #[arg(long)]
    keep: Option<PathBuf>,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { on, processes, seconds, ttl_ms, hold_us, fair, keep, seed } = arguments;
    let folder = tempfile::tempdir()?;
    let dir = keep.as_deref().unwrap_or(folder.path());
    std::fs::create_dir_all(dir)?;
    // An SQLite file goes in the same directory as the histories.
    let servers = (on != Kind::Sqlite).then(|| Standalone::open(on, processes)).transpose()?;
    let store = servers.as_ref().map(Standalone::url);
    // Servers detect a dead holder only when its TTL expires.
    let by_ttl = store.is_some();
    let plan = ContentionTest {
        name: "contended".to_owned(),
        processes,
        duration: Duration::from_secs(seconds),
        ttl: Duration::from_millis(ttl_ms),
        max_hold: Duration::from_micros(hold_us),
        max_rest: if by_ttl { Duration::from_millis(400) } else { Duration::ZERO },
        fair,
        inject_faults: true,
        continue_after_errors: false,
        max_fault_interval: Duration::from_millis(if by_ttl { 6000 } else { 500 }),
        seed,
    };
    let result = run_on(store.as_deref(), &plan, dir).await?;
    let report = check_history(&result.history);
    println!("{report}");
    println!("{:.0} grants a second", report.grants as f64 / plan.duration.as_secs_f64());
    let times = handovers(&result.history);
    println!(
        "killed {}, frozen {}; {} handoffs: p50 {:.2?}, p99 {:.2?}; longest takeover from a killed holder \
         {:.2?}; leaked entries: {}; worst wake-up delay {:.0?}",
        result.kills,
        result.freezes,
        times.len(),
        quantile(&times, 0.5),
        quantile(&times, 0.99),
        takeovers(&result.history).last().copied().unwrap_or_default(),
        result.orphans,
        result.max_scheduling_delay,
    );
    result.check(&report, &plan)
}
