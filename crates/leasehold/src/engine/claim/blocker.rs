//! What blocks a job's claim, and how long the job retries a lock that has no confirmed holder.

use std::time::Duration;

use leasehold_core::{BootTime, Entry, Snapshot, WAITER_TTL};

/// How long a job retries a lock that has no confirmed holder. A dead waiter usually blocks it for 2 s, but for up to
/// 40 s with the allowance of a slow link, or in a ZooKeeper session.
pub(super) const HOLDERLESS_LIMIT: Duration = Duration::from_secs(60);
/// How long it retries while the store shows no waiter either.
pub(super) const UNEXPLAINED_LIMIT: Duration = Duration::from_secs(5);
/// The delay between those retries.
pub(super) const HOLDERLESS_DELAY: Duration = Duration::from_millis(100);
/// The age and the time left of an entry may come from different readings of the store's clock, this far apart.
const SNAPSHOT_PRECISION: Duration = Duration::from_millis(100);

/// What a snapshot shows as the cause of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocker {
    /// A confirmed holder or a cooldown.
    Holder,
    /// Only waiters, which may be dead. One of them may have an [unconfirmed](is_unconfirmed) grant.
    Waiters,
    /// Nothing: the lock has been freed since, or a minority of a quorum has a claim.
    Nobody,
}

impl Blocker {
    pub fn of(snapshot: &Snapshot) -> Self {
        if snapshot.closed.is_some() || !snapshot.holders.iter().all(is_unconfirmed) {
            Self::Holder
        } else if snapshot.holders.is_empty() && snapshot.waiters.is_empty() {
            Self::Nobody
        } else {
            Self::Waiters
        }
    }
}

/// Returns whether a holder is a waiter that was granted the lock and has not confirmed it. It may be dead.
pub fn is_unconfirmed(holder: &Entry) -> bool {
    // etcd and ZooKeeper show a waiter as the holder once nothing is ahead of it. A third-party lock has no token.
    if holder.tenure == 0 && holder.token.is_some() {
        return true;
    }
    if holder.age >= WAITER_TTL || holder.left > WAITER_TTL {
        return false;
    }
    // A full grant and every renewal last until at least one TTL after the grant.
    let is_short_grant = holder.age + holder.left + SNAPSHOT_PRECISION < holder.ttl;
    is_short_grant || holder.left < holder.ttl / 2
}

/// A series of refusals for which the store showed no confirmed holder.
#[derive(Debug, Clone, Copy)]
pub(super) struct Holderless {
    since: BootTime,
    /// When a snapshot last showed a waiter, or `since` if none has.
    unexplained_since: BootTime,
}

impl Holderless {
    pub(super) fn new(now: BootTime) -> Self {
        Self { since: now, unexplained_since: now }
    }

    pub(super) fn on_waiter(&mut self, now: BootTime) {
        self.unexplained_since = now;
    }

    pub(super) fn duration(&self, now: BootTime) -> Duration {
        now.since(self.since)
    }

    pub(super) fn has_timed_out(&self, now: BootTime) -> bool {
        self.duration(now) >= HOLDERLESS_LIMIT || now.since(self.unexplained_since) >= UNEXPLAINED_LIMIT
    }
}
