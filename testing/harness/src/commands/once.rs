//! Runs the run-once workload and checks its records.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::workloads::once::{Plan, once};

/// Many processes run each of many jobs once, while being killed and frozen at random.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The number of processes.
    #[arg(long, default_value_t = 50)]
    processes: u32,
    /// The duration.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// The ttl, in milliseconds.
    #[arg(long, default_value_t = 1000)]
    ttl_ms: u64,
    /// A new directory in which to keep the databases.
    #[arg(long)]
    keep: Option<PathBuf>,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { processes, seconds, ttl_ms, keep, seed } = arguments;
    let folder = tempfile::tempdir()?;
    let place = keep.as_deref().unwrap_or(folder.path());
    std::fs::create_dir_all(place)?;
    let duration = Duration::from_secs(seconds);
    let ttl = Duration::from_millis(ttl_ms);
    let outcome = once(&Plan { processes, duration, ttl, seed }, place).await?;
    println!("{outcome}");
    outcome.verify(seconds)
}
