//! Computes a lower bound on when the leader last heard from a session.
//!
//! Only the leader expires sessions, and it counts from when it last heard of one. A follower reports its
//! active sessions only in its reply to the leader's ping, every half tick. A response from a follower
//! therefore proves nothing: it may be partitioned from the leader and keep serving reads, or crash before it
//! reports. A later *write* on the same connection is proof, because it reaches the leader after those ping
//! replies and is committed by a quorum. The write does not count as a heartbeat itself. It only proves the
//! requests that the follower answered at least half a tick earlier, and so has already reported.
//!
//! The client therefore sends frequent heartbeats. After each successful write, the session's
//! timeout counts from the last heartbeat answered at least half a tick before that write was sent. A new
//! connection is reported to the leader immediately.

use std::collections::VecDeque;
use std::time::Duration;

use leasehold_core::{BootTime, fault};

/// The number of heartbeats per session timeout.
pub(crate) const HEARTBEATS_PER_TIMEOUT: u32 = 12;
/// The number for the waiter session. It is just enough to replace the protocol's pings, which prove nothing.
pub(crate) const WAITER_HEARTBEATS_PER_TIMEOUT: u32 = 8;
/// The number of heartbeats to remember, which spans more than a session timeout.
const MAX_TRACKED: usize = 4 * HEARTBEATS_PER_TIMEOUT as usize;

/// The heartbeats of one session.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    /// The maximum delay before a follower reports a heartbeat to the leader.
    lag: Duration,
    /// The send time of the last heartbeat that the leader is known to have received.
    counted_from: BootTime,
    /// The send and response times of later heartbeats.
    unconfirmed: VecDeque<(BootTime, BootTime)>,
}

impl Heartbeats {
    /// Starts tracking a session that was requested at `started`.
    pub(crate) fn new(started: BootTime, lag: Duration) -> Self {
        Self { lag, counted_from: started, unconfirmed: VecDeque::new() }
    }

    /// Returns the time from which the session's timeout counts.
    pub(crate) fn counted_from(&self) -> BootTime {
        self.counted_from
    }

    /// Records a successful heartbeat.
    pub(crate) fn answered(&mut self, sent: BootTime, answered: BootTime) {
        self.unconfirmed.push_back((sent, answered));
        // Bound the list, because a read-only client may run for months without a write.
        if self.unconfirmed.len() > MAX_TRACKED {
            self.unconfirmed.pop_front();
        }
    }

    /// Records a successful write that was sent at `sent`. Returns the time from which the session's timeout
    /// counts.
    pub(crate) fn confirm_by_write(&mut self, sent: BootTime) -> BootTime {
        if fault!("zookeeper_validity_not_confirmed") {
            self.counted_from = self.counted_from.max(sent);
        }
        while let Some((heartbeat_sent, answered)) = self.unconfirmed.front().copied() {
            if answered.after(self.lag) > sent {
                break;
            }
            self.counted_from = self.counted_from.max(heartbeat_sent);
            self.unconfirmed.pop_front();
        }
        self.counted_from
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG: Duration = Duration::from_millis(500);

    fn at(millis: u64) -> BootTime {
        BootTime::from_nanos(millis * 1_000_000)
    }

    #[test]
    fn write_confirms_heartbeats_answered_half_a_tick_earlier() {
        let mut heartbeats = Heartbeats::new(at(0), LAG);
        heartbeats.answered(at(1000), at(1010));
        heartbeats.answered(at(1300), at(1310));
        // Neither the write itself nor a very recent heartbeat counts.
        assert_eq!(heartbeats.confirm_by_write(at(1400)), at(0), "a write must not count as its own proof");
        assert_eq!(heartbeats.confirm_by_write(at(1511)), at(1000));
        assert_eq!(heartbeats.confirm_by_write(at(9000)), at(1300));
    }

    #[test]
    fn responses_alone_confirm_nothing() {
        let mut heartbeats = Heartbeats::new(at(0), LAG);
        for second in 1..100 {
            heartbeats.answered(at(second * 1000), at(second * 1000 + 5));
        }
        // A write proves only the heartbeats from before it was sent.
        assert_eq!(heartbeats.confirm_by_write(at(400)), at(0));
        assert_eq!(heartbeats.unconfirmed.len(), MAX_TRACKED, "old heartbeats must be dropped");
        assert_eq!(heartbeats.confirm_by_write(at(99_600)), at(99_000));
    }
}
