//! How often a wait reads its queue when it gets no notifications.

use std::time::Duration;

use leasehold_core::{ClaimId, LockMode, QueueEntry};

use crate::schema::rows::Loaded;

/// The longest poll interval.
pub(super) const MAX_POLL: Duration = Duration::from_millis(500);
/// The interval of an observer, and of a first waiter whose listener does not work.
const SHORT_POLL: Duration = Duration::from_millis(25);
/// The interval that a long wait slows down to.
const LONG_WAIT_POLL: Duration = Duration::from_millis(250);
/// A wait slows down as it goes on, to this many polls per time waited.
const POLLS_PER_WAIT: u32 = 20;
/// The interval of a waiter whose turn is imminent.
const MIN_POLL: Duration = Duration::from_millis(1);
/// The least that a turn takes, besides the round trips of its grant and its release.
const MIN_TURN: Duration = Duration::from_millis(2);
/// The turns ahead are expected to last the current one's time so far, divided by this.
const TURN_DIVISOR: u32 = 4;

pub(super) fn for_observer() -> Duration {
    jitter(SHORT_POLL)
}

/// Returns the interval of a waiter whose listener does not work. It grows with the position in the queue. Clients with
/// few connections may be many, so theirs also grows with the wait.
pub(super) fn by_position(loaded: &Loaded, id: ClaimId, has_few_connections: bool) -> Duration {
    let Some(own) = loaded.queue.members.iter().find(|entry| entry.id == id) else { return SHORT_POLL };
    let interval = jitter(SHORT_POLL.saturating_mul(count(waiters_ahead(loaded, own)) + 1).min(MAX_POLL));
    if !has_few_connections {
        return interval;
    }
    interval.max((loaded.at.boot.since(own.since) / POLLS_PER_WAIT).min(LONG_WAIT_POLL))
}

/// Returns the interval of a waiter that has no listener.
///
/// It follows the time for which the waiter has seen the same holder, so a queue that starts to move after a long lease
/// speeds up at once. The waiter also sleeps through a low estimate of the turns ahead of it.
pub(super) fn by_expected_turn(loaded: &Loaded, id: ClaimId, round_trip: Duration) -> Duration {
    let members = &loaded.queue.members;
    let Some(own) = members.iter().find(|entry| entry.id == id) else { return MIN_POLL };
    let holders = || members.iter().filter_map(|entry| entry.held.as_ref());
    let changed = holders().map(|held| held.since).max().or(loaded.written).unwrap_or(own.since);
    let unchanged_for = loaded.at.boot.since(changed.max(own.since));
    // Readers enter together, and the holders of a semaphore take their turns side by side.
    let blocks =
        |other: &&QueueEntry| own.lock_mode != LockMode::SHARED || other.lock_mode != LockMode::SHARED;
    let turns = count(waiters_ahead(loaded, own).filter(blocks)) / count(holders()).max(1);
    let fastest_turn = MIN_TURN + 2 * round_trip;
    let turn = fastest_turn + unchanged_for / TURN_DIVISOR;
    let expected = turn.saturating_mul(turns).saturating_add(unchanged_for / POLLS_PER_WAIT);
    // Each poll reads the whole queue, so the back of a long one does not poll before its turn can have come.
    let writers = waiters_ahead(loaded, own).filter(|other| other.lock_mode == LockMode::EXCLUSIVE);
    let interval = expected.min(LONG_WAIT_POLL).max(fastest_turn.saturating_mul(count(writers)));
    // Waiters that started together drift apart.
    interval.mul_f64(1.0 - fastrand::f64() / 5.0).max(MIN_POLL)
}

fn waiters_ahead<'a>(loaded: &'a Loaded, own: &'a QueueEntry) -> impl Iterator<Item = &'a QueueEntry> {
    let ahead =
        |entry: &&QueueEntry| own.held.is_none() && entry.held.is_none() && entry.position < own.position;
    loaded.queue.members.iter().filter(ahead)
}

fn count(items: impl Iterator) -> u32 {
    items.count().try_into().unwrap_or(u32::MAX - 1)
}

fn jitter(interval: Duration) -> Duration {
    interval.mul_f64(0.75 + fastrand::f64() / 2.0)
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::direct::claim;
    use leasehold_core::{BootTime, Claim, Counter, Moment, Queue, ServerTime};

    use super::*;

    fn at(millis: u64) -> Moment {
        Moment {
            boot: BootTime::from_nanos(millis * 1_000_000),
            wall: ServerTime::from_micros(millis * 1000),
        }
    }

    /// Returns the last waiter's interval in milliseconds, at a round trip of 1 ms. The times are how long ago the holder
    /// and the waiters came.
    fn interval(held_for: u64, waited: u64, waiters: &[LockMode]) -> u128 {
        const NOW: u64 = 1_000_000;
        let mut queue = Queue::default();
        let mut counter = Counter::default();
        queue.claim(at(NOW - held_for), &claim("job"), &mut counter, None).unwrap();
        for &lock_mode in waiters {
            queue.claim(at(NOW - waited), &Claim { lock_mode, ..claim("job") }, &mut counter, None).unwrap();
        }
        let id = queue.members.last().unwrap().id;
        let loaded =
            Loaded { pinned: Vec::new(), queue, last: 0, written: None, at: at(NOW), shedlock_row: None };
        by_expected_turn(&loaded, id, Duration::from_millis(1)).as_millis()
    }

    #[test]
    fn interval_follows_the_expected_turn() {
        let writers = [LockMode::EXCLUSIVE; 11];
        assert_eq!(interval(5, 5, &writers[..1]), 1);
        assert_eq!(interval(60_000, 5, &writers[..1]), 1, "the wait has just begun");
        assert_eq!(interval(5, 60_000, &writers[..1]), 1, "the queue has just moved");
        assert!((40..=50).contains(&interval(1000, 1000, &writers[..1])));
        assert!((200..=250).contains(&interval(60_000, 60_000, &writers[..1])));
        assert!((200..=250).contains(&interval(60_000, 60_000, &writers)));
        assert!((40..=50).contains(&interval(4, 100, &writers)), "ten turns are ahead");
        assert!(
            (640..=800).contains(&interval(4, 100, &[LockMode::EXCLUSIVE; 201])),
            "no turn can come sooner"
        );
        assert_eq!(interval(4, 100, &[LockMode::SHARED; 11]), 1, "readers enter together");
    }
}
