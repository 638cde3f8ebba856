//! The purposes of sessions, and the timeout that each one needs.

use std::time::Duration;

use leasehold_core::{ClaimId, WAITER_TTL};

use crate::conn::heartbeat::HEARTBEATS_PER_TIMEOUT;

/// The purpose of a session, which is its key in the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Shared by all claims with this TTL.
    Shared(Duration),
    /// Dedicated to one claim with this TTL.
    Dedicated(ClaimId, Duration),
    /// Shared by all waiters, whatever their TTL.
    Waiting,
}

impl Purpose {
    /// Returns the session timeout to request. `max_lag` is how long a heartbeat may take to reach the
    /// leader.
    ///
    /// The last proven heartbeat can be as old as `max_lag` plus one heartbeat interval. The timeout exceeds
    /// the TTL by that much, so that a renewal yields the full TTL.
    pub(crate) fn lifetime(self, max_lag: Duration) -> Duration {
        match self {
            Self::Shared(ttl) | Self::Dedicated(_, ttl) => {
                // The heartbeat interval is a twelfth of the timeout, and `max_lag` counts for at most a
                // quarter of it.
                (ttl * HEARTBEATS_PER_TIMEOUT / (HEARTBEATS_PER_TIMEOUT - 1 - HEARTBEATS_PER_TIMEOUT / 4))
                    .min((ttl + max_lag) * HEARTBEATS_PER_TIMEOUT / (HEARTBEATS_PER_TIMEOUT - 1))
            }
            Self::Waiting => WAITER_TTL,
        }
    }

    /// Returns the maximum TTL to report for leases, given the requested and the granted session timeout.
    pub(crate) fn max_lease_ttl(self, requested: Duration, granted: Duration) -> Duration {
        match self {
            Self::Shared(ttl) | Self::Dedicated(_, ttl) if granted <= requested => ttl.min(granted),
            _ => granted,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minimum TTL that a renewal yields with this session timeout. See `heartbeat.rs`.
    fn min_renewed_ttl(lifetime: Duration, max_lag: Duration) -> Duration {
        lifetime - (lifetime / 4).min(max_lag) - lifetime / HEARTBEATS_PER_TIMEOUT
    }

    #[test]
    fn session_timeout_lets_a_renewal_yield_the_full_ttl() {
        let max_lag = Duration::from_millis(1050);
        for millis in [100, 1000, 2000, 4000, 5000, 30_000, 3_600_000] {
            let ttl = Duration::from_millis(millis);
            let purpose = Purpose::Shared(ttl);
            let lifetime = purpose.lifetime(max_lag);
            let left = min_renewed_ttl(lifetime, max_lag);
            assert!(left + Duration::from_micros(1) >= ttl, "{ttl:?}: {left:?} of {lifetime:?}");
            assert!(lifetime <= ttl * 3 / 2, "{ttl:?}: {lifetime:?}");
            assert_eq!(purpose.max_lease_ttl(lifetime, lifetime), ttl);
            // By default, servers clamp the timeout to between 2 and 20 ticks.
            assert_eq!(purpose.max_lease_ttl(lifetime, lifetime * 2), lifetime * 2);
            assert_eq!(purpose.max_lease_ttl(lifetime, ttl / 2), ttl / 2);
        }
        assert_eq!(Purpose::Waiting.lifetime(max_lag), WAITER_TTL);
    }
}
