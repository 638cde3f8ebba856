//! How long an update gives way after another client has changed its document first.
//!
//! Of the writes that are based on one version, only one succeeds. So those that let the queue move go first, and the others
//! must not take up the server while they wait.

use std::time::Duration;

use leasehold_core::{Backoff, BootTime};

use crate::conn::Lane;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100)).with_jitter(0.9);
/// The longest that a waiter gives way, before jitter. Its entry must not expire meanwhile.
const MAX_WAITER_PAUSE: Duration = Duration::from_millis(400);
/// How long one claim tries to join a queue. Its caller would take much more for an outage.
const JOIN_TIME: Duration = Duration::from_millis(1500);

/// Whose write it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// The first waiter, whose turn has come.
    Next,
    /// A waiter that changes its entry or leaves.
    Waiter,
    /// A claim that joins the queue.
    Joiner,
    Other,
}

/// The conflicts of one update.
#[derive(Debug)]
pub(super) struct Conflicts {
    lane: Lane,
    began: BootTime,
    count: u32,
}

impl Conflicts {
    pub(super) fn new(lane: Lane, began: BootTime) -> Self {
        Self { lane, began, count: 0 }
    }

    /// Returns the pause after a failed attempt that began at `sent`.
    pub(super) fn pause(&mut self, writer: Writer, sent: BootTime, now: BootTime) -> Duration {
        // Writers that retried at a fixed rate would starve the grant, once they overload the machine.
        let slowed = |max| Backoff::new(now.since(sent) * 4, max).with_jitter(1.0).delay(self.count);
        let pause = match (writer, self.lane) {
            (Writer::Next, _) | (Writer::Other, Lane::Urgent) => return Duration::ZERO,
            (Writer::Other, Lane::Ordinary) => BACKOFF.delay(self.count),
            (Writer::Waiter, _) => slowed(MAX_WAITER_PAUSE),
            (Writer::Joiner, _) => slowed(JOIN_TIME).min(self.began.after(JOIN_TIME).since(now)),
        };
        self.count += 1;
        pause
    }

    /// Returns whether a claim should wait outside the queue for now. It joins when it is repeated.
    pub(super) fn has_given_up(&self, writer: Writer, now: BootTime) -> bool {
        writer == Writer::Joiner && now.since(self.began) >= JOIN_TIME
    }
}
