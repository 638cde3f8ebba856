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
const FIRST_DELAY: Duration = Duration::from_micros(100);
const BACKOFF: Backoff = Backoff::new(FIRST_DELAY, Duration::from_millis(10)).with_jitter(0.5);
/// Hundreds of waiting processes that each retried every 10 ms would leave the writer no processor time.
const YIELDING_BACKOFF: Backoff = Backoff::new(FIRST_DELAY, Duration::from_millis(100)).with_jitter(0.5);

/// Returns whether the caller has stopped waiting for the result.
pub(crate) type Cancelled<'a> = &'a dyn Fn() -> bool;

/// Retries `attempt` while the database is busy. Gives up after 5 s, or when the caller stops waiting.
pub(crate) fn while_busy<T>(cancelled: Cancelled<'_>, attempt: impl FnMut() -> Result<T>) -> Result<T> {
    while_busy_for(MAX_TOTAL_DELAY, cancelled, attempt)
}

/// Like [`while_busy`], but retries less often, so that other requests come first.
pub(crate) fn while_busy_yielding<T>(
    cancelled: Cancelled<'_>,
    attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    retry(YIELDING_BACKOFF, MAX_TOTAL_DELAY, cancelled, attempt)
}

/// Like [`while_busy`], but gives up after `limit`.
pub(crate) fn while_busy_for<T>(
    limit: Duration,
    cancelled: Cancelled<'_>,
    attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    retry(BACKOFF, limit, cancelled, attempt)
}

fn retry<T>(
    mut backoff: Backoff,
    limit: Duration,
    cancelled: Cancelled<'_>,
    mut attempt: impl FnMut() -> Result<T>,
) -> Result<T> {
    let mut slept = Duration::ZERO;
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

#[cfg(test)]
mod tests {
    use rusqlite::ffi;

    use super::*;

    fn attempts(backoff: Backoff) -> u32 {
        let mut attempts = 0;
        let busy = || -> Result<()> {
            attempts += 1;
            Err(rusqlite::Error::SqliteFailure(ffi::Error::new(ffi::SQLITE_BUSY), None).into())
        };
        assert!(retry(backoff, Duration::from_millis(500), &|| false, busy).unwrap_err().busy);
        attempts
    }

    #[test]
    fn a_yielding_request_makes_less_than_half_as_many_attempts() {
        let yielding = attempts(YIELDING_BACKOFF);
        let urgent = attempts(BACKOFF);
        assert!(2 * yielding < urgent, "{yielding} and {urgent}");
    }
}
