//! The queue state machine of one lock. It does no I/O and reads no clock.
//!
//! The memory store keeps a [`Queue`] for each name. The SQLite store loads one from its tables, applies an
//! operation and writes back the changes. Stores that decide on the server (in scripts or SQL functions)
//! reimplement this logic, and are tested against the memory store with random operations.

mod batch;
mod claims;
mod convert;
mod expiry;
mod readiness;
mod rejection;
mod snapshot;
#[cfg(test)]
mod tests;
mod tombstones;
mod transfer;

use std::sync::Arc;
use std::time::Duration;

use crate::{BootTime, ClaimId, LockDelay, LockMode, Note, Owner, QueuePolicy, ServerTime, Token};

pub use batch::BatchState;
pub(crate) use batch::first_duplicate;
pub use readiness::{Readiness, Watch};
pub use rejection::Rejection;
pub(crate) use rejection::duplicate_name_error;
pub use tombstones::Tombstones;

/// The waiter TTL: how long a queue entry lasts without a refresh, whatever the claim's TTL. A dead waiter
/// delays the others by at most this long.
pub const WAITER_TTL: Duration = Duration::from_secs(2);
/// How long a grant to a claim that has waited lasts until its first renewal. The waiter may have died while
/// the grant was in flight, and must not block the others for a whole TTL.
pub const SHORT_GRANT: Duration = Duration::from_millis(1400);
/// How long a waiter must have waited to take priority over new claims. Until then a new claim may take a
/// free lock, which avoids a process switch for each short tenure. The limit prevents starvation.
pub const LONG_WAIT: Duration = Duration::from_millis(100);
/// How long an ended id is remembered: twice the time that a claim may be in flight.
pub const TOMBSTONE_TTL: Duration = Duration::from_secs(10);

/// The current time on the store's two clocks.
#[derive(Debug, Clone, Copy)]
pub struct Moment {
    /// The time that decides expiry.
    pub boot: BootTime,
    /// The time used to generate tokens and to reject late claims.
    pub wall: ServerTime,
}

/// A queue entry: one holder or waiter.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct QueueEntry {
    /// The claim's id.
    pub id: ClaimId,
    /// The claim's owner.
    pub owner: Owner,
    /// The claim's lock mode.
    pub lock_mode: LockMode,
    /// The share that a holder is waiting to upgrade to.
    pub upgrade_to: Option<LockMode>,
    /// The sequence number of the last share change.
    pub mode_sequence: u32,
    /// The queue policy.
    pub queue_policy: QueuePolicy,
    /// The requested TTL.
    pub ttl: Duration,
    /// The lock delay that applies if the lease ends uncleanly.
    pub lock_delay: LockDelay,
    /// The owner's note.
    pub note: Note,
    /// The position in the queue. Lower is earlier.
    pub position: u64,
    /// When the entry joined the queue.
    pub since: BootTime,
    /// When the entry expires unless it is refreshed or renewed.
    pub until: BootTime,
    /// When the entry was last refreshed or renewed.
    pub renewed: BootTime,
    /// The grant, for a holder.
    pub held: Option<Held>,
    /// Whether the entry outlasts its expiry while its process is known to be alive. The store implements
    /// this.
    pub anchored: bool,
    /// The store's identifier for checking that the entry's process is alive.
    pub liveness_id: Option<Arc<str>>,
}

impl QueueEntry {
    /// Returns the share that other claims must leave room for. During a pending upgrade this is the wanted
    /// share, so that new claims cannot starve the upgrade.
    #[must_use]
    pub fn reserved_mode(&self) -> LockMode {
        self.upgrade_to.unwrap_or(self.lock_mode)
    }
}

/// The grant of a queue entry that holds the lock.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Held {
    /// The token of the current tenure.
    pub token: Token,
    /// The first token of the reserved range.
    pub first: Token,
    /// The number of tokens in the range.
    pub tokens: u32,
    /// When the lock was granted.
    pub since: BootTime,
    /// The number of renewals.
    pub renewals: u32,
    /// The number of the current tenure under this claim.
    pub tenure: u32,
}

/// A cooldown, as a store keeps it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct StoredCooldown {
    /// When the cooldown ends.
    pub until: BootTime,
    /// The owner that started the cooldown.
    pub by: Owner,
    /// The reason for the cooldown.
    pub note: Note,
}

impl StoredCooldown {
    /// Returns the cooldown that ends later, so that a second cooldown never shortens the first.
    #[must_use]
    pub fn longer(self, other: Self) -> Self {
        if other.until > self.until { other } else { self }
    }
}

/// The queue of holders and waiters of one lock, oldest first.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Queue {
    /// The holders and waiters, ordered by position.
    pub members: Vec<QueueEntry>,
    /// The cooldown, if one is in effect.
    pub cooldown: Option<StoredCooldown>,
    /// The ids of claims that have ended.
    pub tombstones: Tombstones,
    /// Increases with each change that a client may be waiting for.
    pub version: u64,
}

impl Queue {
    /// Returns whether the store has nothing left to keep for this lock.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.cooldown.is_none() && self.tombstones.is_empty()
    }

    fn add_tombstone(&mut self, id: ClaimId, until: BootTime) {
        if !crate::fault!("claim_twice_granted") {
            self.tombstones.insert(id, until);
        }
    }
}
