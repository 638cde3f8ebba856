//! Computes a lower bound on when the leader last heard from a session.
//!
//! Only the leader expires sessions, and it counts from when it last heard of one. A follower reports its
//! active sessions only in its reply to the leader's ping, every half tick. A response from a follower
//! therefore proves nothing: it may be partitioned from the leader and keep serving reads, or crash before it
//! reports. A later *write* on the same connection is proof, because it reaches the leader after those ping
//! replies and is committed by a quorum. The write does not count as a heartbeat itself. It only proves the
//! requests that the follower answered at least half a tick earlier, and so has already reported.
//!
//! The client therefore sends frequent heartbeats (touches). After each successful write, the session's
//! timeout counts from the last heartbeat answered at least half a tick before that write was sent. A new
//! connection is reported to the leader immediately.

use std::collections::VecDeque;
use std::time::Duration;

use leasehold_core::{BootTime, fault};

/// The number of heartbeats per session timeout.
pub(crate) const TOUCHES: u32 = 12;
/// The number of heartbeats to remember, which spans more than a session timeout.
const KEPT: usize = 4 * TOUCHES as usize;

/// The heartbeats of one session.
#[derive(Debug)]
pub(crate) struct Touches {
    /// The maximum delay before a follower reports a heartbeat to the leader.
    lag: Duration,
    /// The send time of the last heartbeat that the leader is known to have received.
    counted: BootTime,
    /// The send and response times of later heartbeats.
    later: VecDeque<(BootTime, BootTime)>,
}

impl Touches {
    /// Starts tracking a session that was requested at `asked`.
    pub(crate) fn new(asked: BootTime, lag: Duration) -> Self {
        Self { lag, counted: asked, later: VecDeque::new() }
    }

    /// Records a successful heartbeat.
    pub(crate) fn answered(&mut self, sent: BootTime, answered: BootTime) {
        self.later.push_back((sent, answered));
        // Bound the list, because a read-only client may run for months without a write.
        if self.later.len() > KEPT {
            self.later.pop_front();
        }
    }

    /// Records a successful write that was sent at `sent`. Returns the time from which the session's timeout
    /// counts.
    pub(crate) fn proved(&mut self, sent: BootTime) -> BootTime {
        if fault!("zookeeper_write_counts_itself") {
            self.counted = self.counted.max(sent);
        }
        while let Some((touched, answered)) = self.later.front().copied() {
            if answered.after(self.lag) > sent {
                break;
            }
            self.counted = self.counted.max(touched);
            self.later.pop_front();
        }
        self.counted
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
    fn a_write_proves_what_was_answered_half_a_tick_before_it() {
        let mut touches = Touches::new(at(0), LAG);
        touches.answered(at(1000), at(1010));
        touches.answered(at(1300), at(1310));
        // Neither the write itself nor a very recent heartbeat counts.
        assert_eq!(touches.proved(at(1400)), at(0), "a write must not count as its own proof");
        assert_eq!(touches.proved(at(1511)), at(1000));
        assert_eq!(touches.proved(at(9000)), at(1300));
    }

    #[test]
    fn answers_alone_prove_nothing() {
        let mut touches = Touches::new(at(0), LAG);
        for second in 1..100 {
            touches.answered(at(second * 1000), at(second * 1000 + 5));
        }
        // A write proves only the heartbeats from before it was sent.
        assert_eq!(touches.proved(at(400)), at(0));
        assert_eq!(touches.later.len(), KEPT, "old heartbeats must be dropped");
        assert_eq!(touches.proved(at(99_600)), at(99_000));
    }
}
