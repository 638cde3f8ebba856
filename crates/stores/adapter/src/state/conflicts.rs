//! How long an update gives way after another client has changed its document first.
//!
//! Of the writes that are based on one version, only one succeeds. So those that let the queue move go first, and the others
//! must not take up the server while they wait.
//!
//! A holder needs the document to stay unchanged from its read to its write. Beside a long holder, a crowd of waiters
//! therefore leaves a gap after every write.

use std::time::Duration;

use leasehold_core::{Backoff, BootTime};

use crate::conn::Lane;
use crate::state::{Loaded, Source};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100)).with_jitter(0.9);
/// The longest that a waiter gives way, before jitter. Its entry must not expire meanwhile.
const MAX_WAITER_PAUSE: Duration = Duration::from_millis(400);
/// How long one claim tries to join a queue. Its caller would take much more for an outage.
const JOIN_TIME: Duration = Duration::from_millis(1500);
/// How long a waiter tries to change its entry or to leave, while others keep changing the lock beside a long holder.
const LEAVE_TIME: Duration = Duration::from_secs(1);
/// The gap, in round trips. A holder whose write has just failed needs three to learn that, to read and to write.
const GAP: u32 = 4;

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

/// A write to a lock, and the state in which its writer found the lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Contender {
    pub(crate) writer: Writer,
    /// When the lock was last written, by the store's time.
    pub(crate) written: BootTime,
    pub(crate) is_crowded: bool,
}

/// The first read of a document's present text.
#[derive(Debug)]
struct Sighting {
    text: String,
    received: BootTime,
}

/// The conflicts of one update.
#[derive(Debug)]
pub(super) struct Conflicts {
    lane: Lane,
    began: BootTime,
    count: u32,
    /// What a waiter last read beside a long holder.
    seen: Option<Sighting>,
    /// Whether that read was current.
    was_current: bool,
    /// Whether two current reads have differed. Every write that was in flight before them has then ended, or will fail.
    has_seen_change: bool,
}

impl Conflicts {
    pub(super) fn new(lane: Lane, began: BootTime) -> Self {
        Self { lane, began, count: 0, seen: None, was_current: false, has_seen_change: false }
    }

    /// Records a read, and returns whether the write that follows from it must be left out to keep the gap.
    pub(super) fn gives_way<V>(
        &mut self,
        contender: Option<Contender>,
        loaded: &Loaded<V>,
        round_trip: Duration,
    ) -> bool {
        let Some(Contender { writer: Writer::Waiter | Writer::Joiner, written, is_crowded: true }) =
            contender
        else {
            *self = Self { count: self.count, ..Self::new(self.lane, self.began) };
            return false;
        };
        let is_current = loaded.source == Source::Current;
        let has_changed = self.seen.take_if(|seen| seen.text != loaded.text()).is_some();
        self.has_seen_change = is_current && (self.has_seen_change || has_changed && self.was_current);
        self.was_current = is_current;
        let seen = self
            .seen
            .get_or_insert_with(|| Sighting { text: loaded.text().to_owned(), received: loaded.received });
        // The writer's clock may have been ahead, so the time for which this client has watched counts too.
        let unchanged_for = loaded.now.since(written).max(loaded.sent.since(seen.received));
        unchanged_for < GAP * round_trip.max(loaded.received.since(loaded.sent))
    }

    /// Returns whether the next read must be current, so that the waiter can give up.
    pub(super) fn needs_current_read(&self, writer: Writer) -> bool {
        writer == Writer::Waiter && self.seen.is_some()
    }

    /// Returns the pause after a failed attempt that began at `sent`.
    pub(super) fn pause(&mut self, writer: Writer, sent: BootTime, now: BootTime) -> Duration {
        // Writers that retried at a fixed rate would starve the grant, once they overload the machine.
        let slowed = |max| Backoff::new(now.since(sent) * 4, max).with_jitter(1.0).delay(self.count);
        let pause = match (writer, self.lane) {
            (Writer::Next, _) | (Writer::Other, Lane::Urgent) => return Duration::ZERO,
            (Writer::Other, Lane::Ordinary) => BACKOFF.delay(self.count),
            (Writer::Waiter, _) if self.has_given_up(writer, now) => return Duration::ZERO,
            (Writer::Waiter, _) => slowed(MAX_WAITER_PAUSE),
            (Writer::Joiner, _) => slowed(JOIN_TIME).min(self.began.after(JOIN_TIME).since(now)),
        };
        self.count += 1;
        pause
    }

    /// Returns whether the result stands without its write. A claim then waits outside the queue, and joins when it is
    /// repeated. The entry of a waiter that leaves is left to expire.
    pub(super) fn has_given_up(&self, writer: Writer, now: BootTime) -> bool {
        match writer {
            Writer::Joiner => now.since(self.began) >= JOIN_TIME,
            Writer::Waiter => self.has_seen_change && now.since(self.began) >= LEAVE_TIME,
            Writer::Next | Writer::Other => false,
        }
    }
}
