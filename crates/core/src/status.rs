//! A claim's status, and the other responses of a store.

use std::sync::Arc;
use std::time::Duration;

use crate::{
    Busy, Claim, ClaimId, Cooldown, Cursor, Holder, LockMode, LockName, Note, Owner, ServerTime, Token,
};

/// A claim's status, as returned by the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimStatus {
    /// Whether the claim is granted, waiting, blocked by a cooldown and so on.
    pub state: State,
    /// The cursor to pass to [`Store::changed`](crate::Store::changed).
    pub cursor: Cursor,
    /// The store's clock at the time of the response.
    pub server_time: Option<ServerTime>,
}

/// The state of a claim.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The claim holds the lock.
    Granted(Grant),
    /// The claim does not hold the lock yet. With [`QueuePolicy::Now`](crate::QueuePolicy::Now) it has left nothing in the
    /// store.
    Waiting {
        /// The number of claims ahead of it, including holders.
        ahead: Option<u32>,
        /// How soon to retry even without a notification.
        retry_after: Option<Duration>,
    },
    /// The lock is in cooldown.
    Closed(Cooldown),
    /// The id was released, or was granted and then lost. It is never granted again: retry with a new id.
    Spent,
    /// A quorum node refused the proposed token because it does not exceed the node's counter.
    Refused {
        /// The node's counter. The next proposal must be higher.
        counter: Token,
    },
    /// Like [`Waiting`](Self::Waiting), but the holder seems to be dead. A store without a clock ends its lease only once
    /// this client has seen it unrenewed for a whole TTL.
    Stale {
        /// How much longer that takes.
        left: Duration,
    },
}

/// The result of a batch of claims that were submitted atomically.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchResult {
    /// All claims are granted. The statuses are in the order of the claims.
    All(Vec<ClaimStatus>),
    /// This request granted no claim and left nothing in the store.
    None {
        /// The index of the first claim that was blocked.
        index: usize,
        /// That claim's status.
        status: ClaimStatus,
    },
}

/// The lease given to a claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Grant {
    /// The fencing token: the first of the reserved range.
    pub token: Token,
    /// The number of consecutive tokens reserved, including the first.
    pub tokens: u32,
    /// How long the lease lasts, counted from when the caller *sent the request*.
    ///
    /// It may be shorter than requested. A grant to a claim that has waited is short until it is renewed, so
    /// that a waiter that dies as it is granted the lock delays the others only briefly.
    pub ttl: Duration,
}

/// A request to renew a held claim.
#[derive(Debug, Clone)]
pub struct Renew {
    /// The claim.
    pub claim: Arc<Claim>,
    /// The claim's current tenure.
    pub tenure: Tenure,
    /// The number of earlier successful renewals. Data that far outlasts the lease need not be extended on
    /// every renewal.
    pub renewals: u32,
}

impl Renew {
    /// Creates the request for a claim's first renewal, in its first tenure.
    #[must_use]
    pub fn first(claim: &Claim, token: Token) -> Self {
        let tenure = Tenure { count: 1, token, note: claim.note.clone() };
        Self { claim: Arc::new(claim.clone()), tenure, renewals: 0 }
    }
}

/// One task's use of a lease. A lease that is handed off within a process has several tenures.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tenure {
    /// The tenure's number under this claim, starting at 1.
    pub count: u32,
    /// The token of this tenure.
    pub token: Token,
    /// The note of this tenure.
    pub note: Note,
}

/// The result of a renewal. An error instead of this means *unknown*, never lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Renewal {
    /// The lease was renewed.
    Kept {
        /// How long the lease lasts, counted from when the caller *sent the request*.
        ttl: Duration,
        /// The store's clock at the time of the response.
        server_time: Option<ServerTime>,
    },
    /// The claim does not hold the lock.
    Lost,
}

/// The result of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// The claim held the lock and has released it.
    Released,
    /// The claim was waiting and has left the queue.
    Withdrawn,
    /// The claim held nothing: it had expired or was already released.
    NotHeld,
}

/// The release mode: whether a release starts a cooldown.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReleaseMode {
    /// Frees the lock immediately.
    Open,
    /// Puts the lock in cooldown.
    Closed {
        /// The length of the cooldown, from now.
        lasting: Duration,
        /// The reason for the cooldown.
        note: Note,
    },
}

/// The full state of one lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The lock's name.
    pub name: LockName,
    /// The holders, oldest first.
    pub holders: Vec<Entry>,
    /// The waiters, in queue order.
    pub waiters: Vec<Entry>,
    /// The cooldown, if one is in effect.
    pub closed: Option<Cooldown>,
    /// The cursor for waiting until the snapshot changes.
    pub cursor: Cursor,
    /// The store's clock at the time of the response.
    pub server_time: Option<ServerTime>,
}

/// A holder or waiter in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The claim's id. Keep it secret: it is enough to release the claim.
    pub id: ClaimId,
    /// The claim's owner.
    pub owner: Owner,
    /// The claim's lock mode.
    pub lock_mode: LockMode,
    /// The share that a holder is waiting to upgrade to.
    pub upgrade_to: Option<LockMode>,
    /// The sequence number of the last share change.
    pub mode_sequence: u32,
    /// The owner's note.
    pub note: Note,
    /// The fencing token, for a holder.
    pub token: Option<Token>,
    /// The number of the current tenure under this claim.
    pub tenure: u32,
    /// How long the claim has held the lock, or has waited.
    pub age: Duration,
    /// The time since the lease was last renewed or the queue entry refreshed. ZooKeeper does not record it, and reports the age.
    pub renewed: Duration,
    /// The number of renewals. May be too low, or zero, in a store that renews leases without writing.
    pub renewals: u32,
    /// The time until the lease or queue entry expires, or [`Duration::MAX`] if it never does.
    pub left: Duration,
    /// The requested TTL, or [`Duration::MAX`] if there is none.
    pub ttl: Duration,
}

impl Snapshot {
    /// Returns the limit of a semaphore that is in force: the lowest among its holders and waiters. It is `None` if no
    /// permit is held or awaited, because a store keeps a limit only with the claims that state it.
    #[must_use]
    pub fn limit(&self) -> Option<u32> {
        self.holders.iter().chain(&self.waiters).filter_map(|entry| entry.lock_mode.limit()).min()
    }
}

impl Entry {
    /// Returns whether the entry never expires, like the lock of a third-party client that set no TTL.
    #[must_use]
    pub fn never_ends(&self) -> bool {
        self.left == Duration::MAX
    }

    /// Returns whether the entry's TTL has passed. A store without a clock shows such a holder until another client takes
    /// over. A third-party client's ZooKeeper session has no known time left, and has not expired.
    #[must_use]
    pub fn has_expired(&self) -> bool {
        self.left.is_zero() && self.ttl != Duration::MAX
    }

    /// Returns whether the renewal is late, which is due after a third of the TTL. That is never so on ZooKeeper, where a
    /// lease has its whole TTL left for as long as its session lives.
    #[must_use]
    pub fn is_late(&self) -> bool {
        self.renewed > self.ttl / 2 && self.left != self.ttl
    }
}

impl Holder {
    /// Converts a snapshot entry, or returns `None` if it is a waiter. `me` is the owner that `is_you`
    /// compares with.
    #[must_use]
    pub fn of(entry: &Entry, me: &Owner) -> Option<Self> {
        let owner = &entry.owner;
        Some(Self {
            host: owner.host.clone(),
            user: owner.user.clone(),
            pid: owner.pid,
            program: owner.program.clone(),
            id: owner.id(),
            note: entry.note.clone(),
            token: entry.token?,
            held: entry.age,
            left: entry.left,
            is_you: owner.host == me.host && owner.pid == me.pid,
        })
    }
}

impl Busy {
    /// Creates the details from a snapshot. `me` is the caller's owner.
    #[must_use]
    pub fn from_snapshot(snapshot: &Snapshot, ahead: Option<u32>, me: &Owner) -> Self {
        Self {
            name: snapshot.name.clone(),
            holder: snapshot.holders.iter().find_map(|entry| Holder::of(entry, me)),
            ahead,
            closed: snapshot.closed.clone(),
            is_open_transaction: false,
            is_default_limit: false,
            is_covered: false,
        }
    }
}
