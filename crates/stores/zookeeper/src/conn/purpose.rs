//! The purposes of sessions, and the timeout that each one needs.

use std::time::Duration;

use leasehold_core::{ClaimId, WAITER_TTL};

use crate::conn::heartbeat::HEARTBEATS_PER_TIMEOUT;

/// The purpose of a session, which is its key in the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Shared by claims with this TTL, and by some with a shorter one.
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
}

/// Rounds a TTL up to a power of two seconds, so that any number of TTLs needs only a few sessions.
pub(crate) fn rounded_up(ttl: Duration) -> Duration {
    Duration::from_secs((ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0)).next_power_of_two())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minimum TTL that a renewal yields with this session timeout. See `heartbeat.rs`.
    fn min_renewed_ttl(lifetime: Duration, max_lag: Duration) -> Duration {
        lifetime - (lifetime / 4).min(max_lag) - lifetime / HEARTBEATS_PER_TIMEOUT
    }

    #[test]
    fn ttls_are_never_rounded_down() {
        let rounded =
            [100, 1000, 1001, 30_000, 32_000].map(|ms| rounded_up(Duration::from_millis(ms)).as_secs());
        assert_eq!(rounded, [1, 1, 2, 32, 32]);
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
        }
        assert_eq!(Purpose::Waiting.lifetime(max_lag), WAITER_TTL);
    }
}
