//! Computes the deadlines for stopping work that must not outlive its lease.

use std::time::Duration;

use crate::BootTime;

/// Time reserved for signals to arrive and take effect, in addition to the lease's safety margin.
const SIGNAL_MARGIN: Duration = Duration::from_millis(98);
/// The grace period is at most the lease divided by this.
const GRACE_DIVISOR: u32 = 3;

/// The deadlines for stopping a process that runs under a lease, unless a renewal succeeds first.
///
/// To ensure that a command is dead before the next holder starts, a supervisor needs three deadlines: to
/// warn that the store is not responding, to ask the command to stop, and to kill it. `leasehold run` uses
/// these.
///
/// ```
/// use std::time::Duration;
/// use leasehold_core::{BootTime, StopDeadlines};
///
/// let now = BootTime::from_nanos(1_000_000_000);
/// let deadlines = StopDeadlines::new(now, Duration::from_secs(30), Duration::from_secs(5));
/// assert_eq!(deadlines.warn, now.after(Duration::from_secs(15)));
/// assert_eq!(deadlines.kill.since(deadlines.term), Duration::from_secs(5));
/// assert!(deadlines.kill < now.after(Duration::from_secs(30)));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct StopDeadlines {
    grace: Duration,
    end: BootTime,
    /// When to warn: half of the lease has elapsed.
    pub warn: BootTime,
    /// When to ask the work to stop, as with SIGTERM.
    pub term: BootTime,
    /// When to kill the work, as with SIGKILL.
    pub kill: BootTime,
}

impl StopDeadlines {
    /// Computes the deadlines for a lease that has `remaining` left at `now`. The work gets `grace` to stop,
    /// capped at a third of `remaining`.
    #[must_use]
    pub fn new(now: BootTime, remaining: Duration, grace: Duration) -> Self {
        let end = now.after(remaining);
        let kill = end.before(SIGNAL_MARGIN);
        // A grant after waiting is short until its first renewal, so cap the grace by the time actually left.
        let term = kill.before(grace.min(Self::most_grace(remaining)));
        Self { grace, end, warn: end.before(remaining / 2), term, kill }
    }

    /// Returns the longest grace period that a lease with this TTL allows.
    #[must_use]
    pub fn most_grace(ttl: Duration) -> Duration {
        ttl / GRACE_DIVISOR
    }

    /// Recomputes the deadlines if the lease was renewed, and returns whether it was.
    pub fn look(&mut self, now: BootTime, remaining: Duration) -> bool {
        // Allow for the gap between reading `remaining` and `now`. A renewal adds far more than that.
        let renewed = now.after(remaining) > self.end.after(Duration::from_millis(5));
        if renewed {
            *self = Self::new(now, remaining, self.grace);
        }
        renewed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(seconds: f64) -> BootTime {
        BootTime::from_nanos(1_000_000_000_000).after(Duration::from_secs_f64(seconds))
    }

    #[test]
    fn deadlines_match_the_documentation() {
        // TTL 2m, grace 10s: the lease is valid for 120 s minus 1% and 2 ms.
        let deadlines =
            StopDeadlines::new(second(0.0), Duration::from_secs_f64(118.798), Duration::from_secs(10));
        assert_eq!(deadlines.kill, second(118.7));
        assert_eq!(deadlines.term, second(108.7));
        assert_eq!(deadlines.warn, second(59.399));
    }

    #[test]
    fn only_a_renewal_moves_the_deadlines() {
        let mut deadlines =
            StopDeadlines::new(second(0.0), Duration::from_millis(1384), Duration::from_secs(10));
        assert!(deadlines.term > second(0.5), "a short grant must not be stopped immediately: {deadlines:?}");
        assert!(!deadlines.look(second(0.4), Duration::from_millis(984)));
        assert!(deadlines.look(second(0.5), Duration::from_secs_f64(29.698)));
        assert_eq!(deadlines.kill, second(30.1));
        assert_eq!(deadlines.term, deadlines.kill.before(Duration::from_secs_f64(29.698 / 3.0)));
    }
}
