//! Default grace periods for stopping a command. [`StopDeadlines`] computes the deadlines.

use std::time::Duration;

pub(crate) use leasehold::StopDeadlines;

/// Upper limit of the default grace period.
pub(crate) const MAX_DEFAULT_GRACE: Duration = Duration::from_secs(10);
/// Maximum cleanup time for a command whose lease is already lost.
pub(crate) const GRACE_AFTER_LOSS: Duration = Duration::from_secs(2);

/// Returns the default grace period for a TTL.
pub(crate) fn default_grace(ttl: Duration) -> Duration {
    MAX_DEFAULT_GRACE.min(StopDeadlines::most_grace(ttl))
}

/// Returns the time between SIGTERM and SIGKILL when another client may already hold the lock.
pub(crate) fn grace_after_loss(grace: Duration) -> Duration {
    grace.min(GRACE_AFTER_LOSS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grace_stays_inside_the_lease() {
        assert_eq!(default_grace(Duration::from_secs(120)), Duration::from_secs(10));
        assert_eq!(default_grace(Duration::from_secs(3)), Duration::from_secs(1));
        assert_eq!(grace_after_loss(Duration::from_secs(10)), Duration::from_secs(2));
    }
}
