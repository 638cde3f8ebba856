//! Measures how fast waiters detect a third-party client's release, and how many requests they send.

use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::interop::release::{MAX_DELAY, WaitMode, measure};
use leasehold_harness::servers::StartError;
use leasehold_witness::latency::quantile;

/// Compares waiting for a third-party holder with keyspace events, without them, and by plain polling.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The numbers of concurrent waiters.
    #[arg(long, value_delimiter = ',', default_value = "1,16,128")]
    waiters: Vec<usize>,
    /// The total duration.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { waiters, seconds, seed } = arguments;
    fastrand::seed(seed);
    let parts = u32::try_from(waiters.len() * WaitMode::ALL.len())?;
    let duration = Duration::from_secs(seconds) / parts.max(1);
    println!(
        "waiters  mode                   rounds  noticed after: p50      p99      max   requests/s while waiting"
    );
    let mut late = None;
    for count in waiters {
        for mode in WaitMode::ALL {
            let measured = match measure(mode, count, duration).await {
                Err(error) if error.downcast_ref::<StartError>().is_some() => {
                    println!("skipped: {error}");
                    return Ok(());
                }
                measured => measured?,
            };
            let at = |share| quantile(&measured.delays, share);
            println!(
                "{count:>7}  {:20} {:>7} {:>20.1?} {:>8.1?} {:>8.1?} {:>10.0}",
                mode.label(),
                measured.delays.len(),
                at(0.5),
                at(0.99),
                at(1.0),
                measured.requests_per_second
            );
            if mode != WaitMode::Polling && at(1.0) > MAX_DELAY {
                late = Some(at(1.0));
            }
        }
    }
    match late {
        Some(late) => Err(format!("noticed after {late:?}, later than the guaranteed {MAX_DELAY:?}").into()),
        None => Ok(()),
    }
}
