//! Measures Redis handoff latency for notified waiters and for polling waiters.

use std::time::Duration;

use clap::Args;
use leasehold_harness::BoxError;
use leasehold_harness::servers::redis::Redis;
use leasehold_harness::workloads::waiting::{Plan, WaitMode, measure};
use leasehold_witness::latency::quantile;

/// Compares notification with polling, for one holder and several waiters with a client each.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The numbers of waiters.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 128])]
    waiters: Vec<usize>,
    /// The maximum duration of each measurement.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// The maximum number of handoffs.
    #[arg(long, default_value_t = 1000)]
    hand_offs: usize,
    /// The hold time, in microseconds.
    #[arg(long, default_value_t = 5000)]
    hold_us: u64,
    /// The poll interval, in milliseconds.
    #[arg(long, default_value_t = 50)]
    poll_ms: u64,
    /// Ignored: the measurement is not randomized.
    #[arg(long, hide = true)]
    seed: Option<u64>,
}

#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(arguments: Arguments) -> Result<(), BoxError> {
    let Arguments { waiters, seconds, hand_offs, hold_us, poll_ms, seed: _ } = arguments;
    let server = Redis::default().start()?;
    let polls = WaitMode::Polls(Duration::from_millis(poll_ms));
    for waiters in waiters {
        let hold = Duration::from_micros(hold_us);
        let duration = Duration::from_secs(seconds);
        let plan = Plan { waiters, hold, handoffs: hand_offs, duration };
        let notified = measure(&server, WaitMode::Notified, plan).await?;
        let polled = measure(&server, polls, plan).await?;
        println!("{waiters:>3} wait: notified           {notified}");
        println!("          polls every {poll_ms:>3} ms  {polled}");
        let times = |of: &[Duration], others: &[Duration], share| {
            quantile(others, share).as_secs_f64() / quantile(of, share).as_secs_f64()
        };
        println!(
            "          polling takes {:.1} times as long (p99 {:.1}), its waits last {:.1} times as long (p99 {:.1}), \
             and it sends {:.1} times the commands",
            times(&notified.gaps, &polled.gaps, 0.5),
            times(&notified.gaps, &polled.gaps, 0.99),
            times(&notified.waits, &polled.waits, 0.5),
            times(&notified.waits, &polled.waits, 0.99),
            polled.sent / notified.sent,
        );
        if notified.gaps.is_empty() || polled.gaps.is_empty() {
            return Err("no handoff happened".into());
        }
    }
    Ok(())
}
