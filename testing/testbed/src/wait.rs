//! Waits in real time for a condition, by polling it.
//!
//! A test that is not about real time uses `leasehold::sim` instead.

use std::time::Duration;

use leasehold_core::{BootTime, Clock};

/// The longest wait for a condition. It only bounds the time lost to a failure, so it allows for a very busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// Polls until the condition holds.
///
/// # Panics
///
/// If it does not hold within [`TIMEOUT`].
#[track_caller]
pub fn until(what: &str, holds: impl FnMut() -> bool) {
    assert!(within(TIMEOUT, holds), "timed out waiting until {what}");
}

/// Like [`until`], without blocking the runtime.
///
/// # Panics
///
/// If the condition does not hold within [`TIMEOUT`].
pub async fn until_async(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let mut polls = Polls::new(TIMEOUT);
    while !holds().await {
        let Some(pause) = polls.next_pause() else { panic!("timed out waiting until {what}") };
        tokio::time::sleep(pause).await;
    }
}

/// Like [`until`], for code that returns errors.
///
/// # Errors
///
/// The condition's first error, or `TimedOut` if it does not hold within [`TIMEOUT`].
pub fn try_until(what: &str, mut holds: impl FnMut() -> std::io::Result<bool>) -> std::io::Result<()> {
    let mut last = Ok(false);
    within(TIMEOUT, || {
        last = holds();
        !matches!(last, Ok(false))
    });
    let timed_out =
        || std::io::Error::new(std::io::ErrorKind::TimedOut, format!("timed out waiting until {what}"));
    last?.then_some(()).ok_or_else(timed_out)
}

/// Polls until the condition holds, and returns whether it did within `timeout`.
pub fn within(timeout: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let mut polls = Polls::new(timeout);
    while !holds() {
        let Some(pause) = polls.next_pause() else { return false };
        std::thread::sleep(pause);
    }
    true
}

/// The schedule of one wait.
struct Polls {
    clock: Clock,
    deadline: BootTime,
    last_began: BootTime,
}

impl Polls {
    fn new(timeout: Duration) -> Self {
        let clock = Clock::system();
        let now = clock.now();
        Self { clock, deadline: now.after(timeout), last_began: now }
    }

    /// Returns the pause after a poll that failed. Only a poll that began after the deadline ends the wait, so a stalled
    /// test always looks once more.
    fn next_pause(&mut self) -> Option<Duration> {
        if self.last_began >= self.deadline {
            return None;
        }
        let now = self.clock.now();
        // A poll may start a process. Expensive polls must leave time for the work that they wait for.
        let pause = (3 * now.since(self.last_began)).clamp(MIN_PAUSE, MAX_PAUSE);
        self.last_began = now.after(pause);
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_that_outlasts_the_timeout_is_not_the_last() {
        let mut polls = 0;
        let held = within(Duration::from_millis(1), || {
            std::thread::sleep(Duration::from_millis(5));
            polls += 1;
            polls == 2
        });
        assert!(held);
    }

    #[test]
    fn a_condition_that_never_holds_ends_the_wait() {
        assert!(!within(Duration::from_millis(20), || false));
    }

    #[test]
    fn an_error_ends_the_wait() {
        let error = try_until("never", || Err(std::io::Error::other("refused"))).unwrap_err();
        assert_eq!(error.to_string(), "refused");
    }
}
