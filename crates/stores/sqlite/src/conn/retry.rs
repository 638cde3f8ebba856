//! Retries on a busy database, with bounded exponential backoff and jitter.
//!
//! SQLite's own busy handler uses the same sleep schedule in every process, so one process can lose every
//! race for seconds.

use std::time::Duration;

use leasehold_core::Backoff;

use crate::error::Result;

/// The total time to spend in backoff.
const MAX_TOTAL_DELAY: Duration = Duration::from_secs(5);
/// The first delay is about the duration of one transaction.
const BACKOFF: Backoff = Backoff::new(Duration::from_micros(100), Duration::from_millis(10)).with_jitter(0.5);

/// Returns whether the caller has stopped waiting for the result.
pub(crate) type Cancelled<'a> = &'a dyn Fn() -> bool;

/// Retries `attempt` while the database is busy. Gives up after 5 s, or when the caller stops waiting.
pub(crate) fn while_busy<T>(cancelled: Cancelled<'_>, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    while_busy_for(MAX_TOTAL_DELAY, cancelled, attempt)
}

/// Like [`while_busy`], but gives up after `limit`.
pub(crate) fn while_busy_for<T>(
    limit: Duration,
    cancelled: Cancelled<'_>,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let mut slept = Duration::ZERO;
    let mut backoff = BACKOFF;
    loop {
        match attempt() {
            Err(failure) if failure.busy && slept < limit && !cancelled() => {
                // Sum the delays instead of reading a clock, because a test may have paused the clock.
                let delay = backoff.next_delay();
                std::thread::sleep(delay);
                slept += delay;
            }
            result => return result,
        }
    }
}
