//! Where a waiter was at its last refresh. While a queue is at rest, that lets a refresh read only an excerpt of it.

use leasehold_core::{BootTime, Claim, Counter, QueueEntry, State, Verdict, admit};

use crate::schema::rows::Loaded;
use crate::state::status::{MAX_WAITER_POLL, TimedStatus};

/// A waiter's position in its queue.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) place: u64,
    /// The queue's version, which every join, grant and release raises.
    version: u64,
    /// Set if the next refresh need not read the whole queue.
    pub(crate) blocker: Option<Blocker>,
}

/// The nearest entry ahead that keeps a waiter out by itself, and what the waiter knows of the other entries.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Blocker {
    pub(crate) place: u64,
    /// The number of holders and waiters ahead.
    ahead: u32,
    /// When the first lease ends, unless it has been renewed since.
    lease_end: BootTime,
}

impl Position {
    /// Returns a waiter's position in a queue that was read whole.
    pub(crate) fn of(loaded: &Loaded, claim: &Claim, state: &State, previous: Option<Self>) -> Option<Self> {
        let place = waiting_entry(loaded, claim)?.position;
        let version = loaded.queue.version;
        let is_at_rest = previous.is_some_and(|previous| previous.version == version);
        let blocker = if is_at_rest { Blocker::of(loaded, claim, state, place) } else { None };
        Some(Self { place, version, blocker })
    }

    /// Returns a waiter's status from the entries between its blocker and itself, or `None` if the rest of the queue
    /// matters.
    pub(crate) fn status_behind_blocker(&self, excerpt: &Loaded, claim: &Claim) -> Option<TimedStatus> {
        let blocker = self.blocker?;
        if excerpt.queue.version != self.version || !blocker.outlasts_next_poll(excerpt.at.boot) {
            return None;
        }
        let mut timed = status_of_entry(excerpt, claim)?;
        let State::Waiting { ahead, .. } = &mut timed.status.state else { return None };
        *ahead = Some(blocker.ahead);
        Some(timed)
    }
}

impl Blocker {
    fn of(loaded: &Loaded, claim: &Claim, state: &State, place: u64) -> Option<Self> {
        let State::Waiting { ahead: Some(ahead), .. } = *state else { return None };
        let now = loaded.at.boot;
        let members = &loaded.queue.members;
        let lease_end = members.iter().filter(|entry| entry.held.is_some()).map(|lease| lease.until).min()?;
        let nearest = members.iter().rfind(|entry| {
            entry.position < place
                && entry.until > now
                && admit(&[entry.lock_mode], claim.lock_mode) != Verdict::Admit
        })?;
        let blocker = Self { place: nearest.position, ahead, lease_end };
        // The next refresh comes within `MAX_WAITER_POLL`.
        blocker.outlasts_next_poll(now.after(MAX_WAITER_POLL)).then_some(blocker)
    }

    /// Nobody is notified of a lease that expires, so a waiter reads the whole queue when that may be near.
    fn outlasts_next_poll(&self, now: BootTime) -> bool {
        self.lease_end.since(now) > MAX_WAITER_POLL
    }
}

/// Returns what a full transaction would respond, or `None` if the claim has no waiting entry or is rejected.
pub(crate) fn status_of_entry(loaded: &Loaded, claim: &Claim) -> Option<TimedStatus> {
    let at = loaded.at;
    let mut queue = loaded.clock_adjusted(at.boot);
    queue.sweep(at.boot, |_| false);
    queue.members.iter().find(|entry| entry.id == claim.id && entry.held.is_none())?;
    let state = queue.claim(at, claim, &mut Counter { last: loaded.last }, None).ok()?;
    Some(TimedStatus::new(&queue, claim.id, state, at))
}

fn waiting_entry<'a>(loaded: &'a Loaded, claim: &Claim) -> Option<&'a QueueEntry> {
    loaded.queue.members.iter().find(|entry| entry.id == claim.id && entry.held.is_none())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use leasehold_conformance::direct::claim;
    use leasehold_core::{LockMode, Moment, Queue, ServerTime};

    use super::*;

    fn at(millis: u64) -> Moment {
        Moment {
            boot: BootTime::from_nanos(millis * 1_000_000),
            wall: ServerTime::from_micros(millis * 1000),
        }
    }

    /// Returns a queue in which the first claim holds the lock from 1 s to 11 s, and the last claim.
    fn queue_of(modes: &[LockMode]) -> (Loaded, Claim) {
        let ttl = Duration::from_secs(10);
        let mut claims: Vec<_> =
            modes.iter().map(|&lock_mode| Claim { lock_mode, ttl, ..claim("job") }).collect();
        let mut queue = Queue::default();
        for claim in &claims {
            queue.claim(at(1000), claim, &mut Counter::default(), None).unwrap();
        }
        let loaded =
            Loaded { pinned: Vec::new(), queue, last: 0, written: None, at: at(1000), shedlock_row: None };
        (loaded, claims.pop().unwrap())
    }

    fn after_two_reads(loaded: &Loaded, claim: &Claim) -> Position {
        let state = status_of_entry(loaded, claim).unwrap().status.state;
        let first = Position::of(loaded, claim, &state, None).unwrap();
        assert!(first.blocker.is_none(), "the queue is not known to be at rest");
        Position::of(loaded, claim, &state, Some(first)).unwrap()
    }

    #[test]
    fn blocker_is_the_nearest_live_entry_that_excludes_the_waiter() {
        let blocker = |(loaded, claim): &(Loaded, Claim)| after_two_reads(loaded, claim).blocker;
        let mut writers = queue_of(&[LockMode::EXCLUSIVE; 4]);
        assert_eq!(blocker(&writers).unwrap().place, 3);
        writers.0.queue.members[2].until = at(1000).boot;
        assert_eq!(blocker(&writers).unwrap().place, 2);
        writers.0.queue.members[0].until = at(3000).boot;
        assert!(blocker(&writers).is_none(), "the lease may soon expire");

        let readers = queue_of(&[LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::SHARED]);
        assert_eq!(blocker(&readers).unwrap().place, 1);
        let permits = queue_of(&[LockMode::from_parts(1, 2).unwrap(); 4]);
        assert!(blocker(&permits).is_none(), "no single entry fills a semaphore");
    }

    #[test]
    fn excerpt_answers_only_while_the_others_cannot_matter() {
        let (mut excerpt, claim) = queue_of(&[LockMode::EXCLUSIVE; 4]);
        let position = after_two_reads(&excerpt, &claim);
        excerpt.queue.members.drain(..2);
        let state_after = |change: fn(&mut Loaded)| {
            let mut excerpt = excerpt.clone();
            change(&mut excerpt);
            position.status_behind_blocker(&excerpt, &claim).map(|timed| timed.status.state)
        };
        assert!(matches!(state_after(|_| ()), Some(State::Waiting { ahead: Some(3), .. })));
        assert_eq!(state_after(|excerpt| excerpt.queue.version += 1), None);
        assert_eq!(state_after(|excerpt| excerpt.queue.members[0].until = at(1000).boot), None);
        assert_eq!(state_after(|excerpt| excerpt.queue.members[1].until = at(1000).boot), None);
        let near_the_end_of_the_lease = |excerpt: &mut Loaded| {
            excerpt.at = at(10_000);
            excerpt.queue.members.iter_mut().for_each(|entry| entry.until = at(12_000).boot);
        };
        assert_eq!(state_after(near_the_end_of_the_lease), None);
    }
}
