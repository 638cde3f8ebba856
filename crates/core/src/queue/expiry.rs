//! Expiry of leases, queue entries and cooldowns, whether or not the queue has been swept.

use super::{Queue, QueueEntry, Readiness, StoredCooldown, TOMBSTONE_TTL};
use crate::{BootTime, Note};

impl Queue {
    /// Compensates for a backward step of the clock. Stores that use a wall clock call this before every
    /// operation, including reads.
    ///
    /// If the queue was `written` at a time that is now in the future, the clock has stepped back. All
    /// timestamps, including `written`, then move back by the difference, so each lease, queue entry and
    /// cooldown keeps the time that it had left. Nothing ends early. Nothing is extended by the size of the
    /// step, only by at most the time between the writes before and after it.
    ///
    /// The store keeps `written` alongside the queue and updates it on every change. It may skip that when
    /// the operation leaves a claim that was just submitted, granted or renewed, because the claim records
    /// the time. Changes made by this method must always be written back, or the next operation would
    /// subtract the same step again.
    pub fn rewind(&mut self, written: &mut BootTime, now: BootTime) {
        let Self { members, cooldown, tombstones: _, version: _ } = self;
        // Tombstones are not adjusted: keeping them longer is harmless, and there may be a hundred thousand.
        let by = members.iter().map(|entry| entry.renewed).fold(*written, BootTime::max).since(now);
        for QueueEntry { since, until, renewed, held, .. } in members {
            let held = held.iter_mut().map(|held| &mut held.since);
            for timestamp in [since, until, renewed].into_iter().chain(held) {
                *timestamp = timestamp.before(by);
            }
        }
        if let Some(cooldown) = cooldown {
            cooldown.until = cooldown.until.before(by);
        }
        *written = now.min(*written);
    }

    /// Removes what has expired, and the entries for which `is_dead` is true. Call this before every other
    /// operation.
    pub fn sweep(&mut self, now: BootTime, is_dead: impl Fn(&QueueEntry) -> bool) {
        self.version = self.version_after_sweep(now, &is_dead);
        self.cooldown = self.cooldown_after_sweep(now, &is_dead);
        let mut ended = Vec::new();
        self.members.retain(|entry| {
            let has_ended = entry.has_ended(now, &is_dead);
            if has_ended && entry.held.is_some() {
                // Keep the tombstone long enough for a client that retries within its TTL to learn that the
                // id is spent. Count from the end of the lease, not from this sweep, because a store may drop
                // expired data by itself.
                ended.push((entry.id, entry.until.min(now).after(entry.ttl + TOMBSTONE_TTL)));
            }
            !has_ended
        });
        for (id, until) in ended {
            self.add_tombstone(id, until);
        }
        self.tombstones.sweep(now);
    }

    /// Returns the version that the queue would have after a sweep. Reads do not sweep, so with the stored
    /// version a client watching a dead holder would be notified of the same expiry repeatedly.
    pub(super) fn version_at(&self, now: BootTime) -> u64 {
        self.version_after_sweep(now, &|_| false)
    }

    /// Returns the cooldown that would be in effect after a sweep.
    pub(super) fn cooldown_at(&self, now: BootTime) -> Option<StoredCooldown> {
        self.cooldown_after_sweep(now, &|_| false)
    }

    /// Adds one for each expired claim and each ended cooldown, including cooldowns that were never stored.
    /// The result only increases with time, and is the same before and after a sweep.
    fn version_after_sweep(&self, now: BootTime, is_dead: &impl Fn(&QueueEntry) -> bool) -> u64 {
        let over = self.members.iter().filter(|entry| entry.has_ended(now, is_dead));
        let left = over.clone().filter_map(|entry| entry.lock_delay_end(now, is_dead));
        let cooldowns = self.cooldown.iter().map(|cooldown| cooldown.until).chain(left);
        let steps = over.count() + cooldowns.filter(|until| *until <= now).count();
        self.version + u64::try_from(steps).unwrap_or(u64::MAX)
    }

    fn cooldown_after_sweep(
        &self,
        now: BootTime,
        is_dead: &impl Fn(&QueueEntry) -> bool,
    ) -> Option<StoredCooldown> {
        let over = self.members.iter().filter(|entry| entry.has_ended(now, is_dead));
        let left = over.filter_map(|entry| {
            let until = entry.lock_delay_end(now, is_dead)?;
            Some(StoredCooldown { until, by: entry.owner.clone(), note: Note::NONE })
        });
        let cooldowns = self.cooldown.iter().cloned().chain(left);
        cooldowns.filter(|cooldown| cooldown.until > now).reduce(StoredCooldown::longer)
    }

    /// Returns the next time that a lease, queue entry or cooldown expires.
    pub(super) fn next_expiry(&self, now: BootTime) -> Readiness {
        let expired = |entry: &&QueueEntry| entry.until <= now;
        let left =
            self.members.iter().filter(expired).filter_map(|entry| entry.lock_delay_end(now, &|_| false));
        let ends = self.members.iter().map(|entry| entry.until).chain(left);
        let ends = ends.chain(self.cooldown.iter().map(|cooldown| cooldown.until));
        ends.filter(|until| *until > now).min().map_or(Readiness::NotYet, Readiness::NotBefore)
    }
}

impl QueueEntry {
    fn has_ended(&self, now: BootTime, is_dead: &impl Fn(&Self) -> bool) -> bool {
        let can_expire = self.held.is_some() || !crate::fault!("waiter_never_expires");
        (self.until <= now && can_expire) || is_dead(self)
    }

    /// Returns the end of the lock delay for this entry, which has ended without a release.
    fn lock_delay_end(&self, now: BootTime, is_dead: &impl Fn(&Self) -> bool) -> Option<BootTime> {
        let held = self.held.as_ref().filter(|_| !crate::fault!("lock_delay_skipped"))?;
        // An anchored lease may have outlasted its TTL, so it ends when its holder is found dead.
        let end = if self.anchored && is_dead(self) { now } else { self.until.min(now) };
        let until = end.after(self.lock_delay.delay).max(held.since.after(self.lock_delay.at_least));
        (until > end).then_some(until)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use crate::{
        BootTime, Claim, ClaimId, Counter, LockDelay, LockMode, LockName, Moment, Note, Queue, QueuePolicy,
        ReleaseMode, ServerTime,
    };

    const TTL: Duration = Duration::from_secs(60);
    const HOUR: Duration = Duration::from_secs(3600);
    const START: BootTime = BootTime::from_nanos(10_000_000_000_000);

    fn claim(queue: &mut Queue, id: u8, now: BootTime) {
        let claim = Claim {
            name: LockName::parse("a").unwrap(),
            id: ClaimId::from_bytes([id; 16]),
            owner: Arc::default(),
            lock_mode: LockMode::EXCLUSIVE,
            mode_sequence: 0,
            queue_policy: QueuePolicy::Any,
            ttl: TTL,
            note: Note::NONE,
            anchored: false,
            lock_delay: LockDelay::NONE,
            succeeds: None,
            tokens: 1,
            seen: None,
            proposed: None,
            not_after: None,
        };
        let at = Moment { boot: now, wall: ServerTime::from_micros(now.as_nanos() / 1000) };
        queue.claim(at, &claim, &mut Counter::default(), None).unwrap();
    }

    #[test]
    fn backward_clock_step_does_not_extend_a_lease() {
        let mut queue = Queue::default();
        claim(&mut queue, 7, START);
        let mut untouched = queue.clone();
        let mut written = START;
        untouched.rewind(&mut written, START.after(TTL / 2));
        assert_eq!(untouched, queue, "a clock that moves forward must change nothing");

        let hour_before = START.before(HOUR);
        queue.rewind(&mut written, hour_before);
        // The next operation finds no step to compensate for.
        queue.rewind(&mut written, hour_before.after(TTL / 2));
        assert_eq!(queue.members[0].until, hour_before.after(TTL));
        queue.sweep(hour_before.after(TTL), |_| false);
        assert!(queue.members.is_empty());
    }

    /// A step smaller than the lease's age leaves the lease's own timestamp in the past. The waiter's later
    /// write reveals the step.
    #[test]
    fn waiter_reveals_a_small_backward_step() {
        let mut queue = Queue::default();
        claim(&mut queue, 1, START);
        let asked = START.after(TTL / 2);
        claim(&mut queue, 2, asked);
        let stepped = asked.before(TTL / 3);
        // The claim records when it was submitted.
        queue.rewind(&mut BootTime::default(), stepped);
        assert_eq!(queue.members[0].until, stepped.after(TTL / 2), "half of it was left");
        assert_eq!(queue.members[1].renewed, stepped);
    }

    #[test]
    fn backward_clock_step_does_not_extend_a_cooldown() {
        let mut queue = Queue::default();
        claim(&mut queue, 7, START);
        let mode = ReleaseMode::Closed { lasting: TTL, note: Note::NONE };
        queue.release(START, ClaimId::from_bytes([7; 16]), mode);
        let hour_before = START.before(HOUR);
        let mut written = START;
        queue.rewind(&mut written, hour_before);
        queue.sweep(hour_before.after(TTL), |_| false);
        assert_eq!(queue.cooldown, None);
    }
}
