//! Snapshots of a queue.

use super::{Moment, Queue, QueueEntry, StoredCooldown, Watch};
use crate::{BootTime, Cooldown, Entry, LockName, Snapshot};

impl Queue {
    /// Returns a snapshot of the queue without its expired entries.
    #[must_use]
    pub fn snapshot(&self, at: Moment, name: &LockName) -> Snapshot {
        let now = at.boot;
        let live = self.members.iter().filter(|entry| entry.until > now);
        let (holders, waiters): (Vec<_>, Vec<_>) = live.partition(|entry| entry.held.is_some());
        Snapshot {
            name: name.clone(),
            holders: holders.into_iter().map(|entry| entry.to_entry(now)).collect(),
            waiters: waiters.into_iter().map(|entry| entry.to_entry(now)).collect(),
            // An expired lease may have started a lock delay that no sweep has stored yet.
            closed: self.cooldown_at(now).map(|cooldown| cooldown.to_cooldown(now)),
            cursor: Watch::Any(self.version_at(now)).cursor(),
            server_time: Some(at.wall),
        }
    }
}

impl StoredCooldown {
    pub(super) fn to_cooldown(&self, now: BootTime) -> Cooldown {
        Cooldown { left: self.until.since(now), by: self.by.clone(), note: self.note.clone() }
    }
}

impl QueueEntry {
    fn to_entry(&self, now: BootTime) -> Entry {
        let held = self.held.as_ref();
        Entry {
            id: self.id,
            owner: self.owner.clone(),
            lock_mode: self.lock_mode,
            upgrade_to: self.upgrade_to,
            mode_sequence: self.mode_sequence,
            note: self.note.clone(),
            token: held.map(|held| held.token),
            tenure: held.map_or(0, |held| held.tenure),
            age: now.since(held.map_or(self.since, |held| held.since)),
            renewed: now.since(self.renewed),
            renewals: held.map_or(0, |held| held.renewals),
            left: self.until.since(now),
            ttl: self.ttl,
        }
    }
}
