//! The purposes of sessions, and the timeout that each one needs.

use std::time::Duration;

use leasehold_core::{ClaimId, WAITER_TTL};

use crate::touches::TOUCHES;

/// The purpose of a session, which is its key in the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Whose {
    /// Shared by all claims with this TTL.
    Shared(Duration),
    /// Dedicated to one claim with this TTL.
    Own(ClaimId, Duration),
    /// Shared by all waiters, whatever their TTL.
    Waiting,
}

impl Whose {
    /// Returns the session timeout to request. `late` is how long a heartbeat may take to reach the leader.
    ///
    /// The last proven heartbeat can be as old as `late` plus one heartbeat interval. The timeout exceeds the
    /// TTL by that much, so that a renewal yields the full TTL.
    pub(crate) fn life(self, late: Duration) -> Duration {
        match self {
            Self::Shared(ttl) | Self::Own(_, ttl) => {
                // The heartbeat interval is a twelfth of the timeout, and `late` counts for at most a quarter
                // of it.
                (ttl * TOUCHES / (TOUCHES - 1 - TOUCHES / 4)).min((ttl + late) * TOUCHES / (TOUCHES - 1))
            }
            Self::Waiting => WAITER_TTL,
        }
    }

    /// Returns the maximum TTL to report for leases, given the requested and the granted session timeout.
    pub(crate) fn most(self, asked: Duration, given: Duration) -> Duration {
        match self {
            Self::Shared(ttl) | Self::Own(_, ttl) if given <= asked => ttl.min(given),
            _ => given,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the minimum TTL that a renewal yields with this session timeout. See `touches.rs`.
    fn left_of(life: Duration, late: Duration) -> Duration {
        life - (life / 4).min(late) - life / TOUCHES
    }

    #[test]
    fn a_session_lives_so_much_longer_that_a_renewal_gives_the_whole_ttl() {
        let late = Duration::from_millis(1050);
        for millis in [100, 1000, 2000, 4000, 5000, 30_000, 3_600_000] {
            let ttl = Duration::from_millis(millis);
            let whose = Whose::Shared(ttl);
            let life = whose.life(late);
            let left = left_of(life, late);
            assert!(left + Duration::from_micros(1) >= ttl, "{ttl:?}: {left:?} of {life:?}");
            assert!(life <= ttl * 3 / 2, "{ttl:?}: {life:?}");
            assert_eq!(whose.most(life, life), ttl);
            // By default, servers clamp the timeout to between 2 and 20 ticks.
            assert_eq!(whose.most(life, life * 2), life * 2);
            assert_eq!(whose.most(life, ttl / 2), ttl / 2);
        }
        assert_eq!(Whose::Waiting.life(late), WAITER_TTL);
    }
}
