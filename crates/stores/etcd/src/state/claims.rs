//! Local state of this client's claims: their etcd leases and expiry times.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, ClaimId, LockMode};

use crate::schema::value::ClaimValue;

/// The size above which entries without a grant are evicted. Their state is read from the cluster when it is
/// needed again.
const MAX_UNGRANTED: usize = 100_000;

/// The local state of one claim.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalClaim {
    /// Whether the holding lease may exist.
    pub(crate) has_lease: bool,
    /// Whether the waiting lease may exist.
    pub(crate) has_waiter_lease: bool,
    /// Whether deferred cooldown leases may exist.
    pub(crate) has_deferred_leases: bool,
    pub(crate) position: Option<Position>,
    /// The shared holders' lease on which the claim's key was created, or to which it may have moved after a wake-up.
    pub(crate) shared_lease: Option<i64>,
    pub(crate) granted: Option<LocalGrant>,
}

impl LocalClaim {
    /// Returns whether the claim is known to wait, or to hold the lock on its own lease.
    pub(crate) fn is_ordinary(&self) -> bool {
        self.granted.as_ref().map_or(self.position.is_some(), |granted| !granted.must_move)
    }
}

/// A waiter's queue entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) mode: LockMode,
    pub(crate) created: i64,
    pub(crate) lease: EntryLease,
}

/// The etcd lease of a queue entry.
#[derive(Debug, Clone, Copy)]
pub(crate) enum EntryLease {
    /// A shared lease, which cannot be refreshed. The key moves to another lease instead.
    Shared,
    /// The claim's waiting lease, granted or refreshed just after `refreshed`. `term` is set if only the leader
    /// confirmed that.
    Own { refreshed: BootTime, term: Option<u64> },
}

/// A granted claim.
#[derive(Debug, Clone)]
pub(crate) struct LocalGrant {
    pub(crate) created: i64,
    /// The time of the grant, or slightly earlier.
    pub(crate) since: BootTime,
    /// When the grant expires unless it is renewed.
    pub(crate) until: BootTime,
    /// Whether the key still uses a waiting or shared lease, which a renewal must replace with the holding lease.
    pub(crate) must_move: bool,
    /// Whether a first attempt was granted, and wrote no tombstone.
    pub(crate) fresh: bool,
    pub(crate) value: ClaimValue,
}

#[derive(Debug, Default)]
pub(crate) struct LocalClaims(Mutex<HashMap<ClaimId, LocalClaim>>);

impl LocalClaims {
    fn lock(&self) -> MutexGuard<'_, HashMap<ClaimId, LocalClaim>> {
        self.0.lock().ignore_poison()
    }

    pub(crate) fn get(&self, id: ClaimId) -> Option<LocalClaim> {
        self.lock().get(&id).cloned()
    }

    pub(crate) fn granted(&self, id: ClaimId) -> Option<LocalGrant> {
        self.lock().get(&id)?.granted.clone()
    }

    /// Updates a claim's state. Call this before sending the request that it describes.
    pub(crate) fn update(&self, id: ClaimId, change: impl FnOnce(&mut LocalClaim)) {
        let mut all = self.lock();
        // Sweep only when the map would have to grow. Otherwise a client with this many leases would scan
        // them on every call.
        if all.len() > MAX_UNGRANTED && all.len() == all.capacity() {
            all.retain(|_, local| local.granted.is_some());
            all.reserve(MAX_UNGRANTED);
        }
        change(all.entry(id).or_default());
    }

    /// Records a waiter's queue entry, if this client created it and has not abandoned the claim.
    pub(crate) fn set_position(&self, id: ClaimId, position: Position) {
        if let Some(local) = self.lock().get_mut(&id) {
            local.position = Some(position);
        }
    }

    /// Records that a granted claim's key has moved to its holding lease, if that lease was requested.
    pub(crate) fn set_moved(&self, id: ClaimId) {
        if let Some(LocalClaim { has_lease: true, granted: Some(granted), .. }) = self.lock().get_mut(&id) {
            granted.must_move = false;
        }
    }

    /// Returns whether deleting its key is all that it takes to release a claim.
    pub(crate) fn is_only_a_key(&self, id: ClaimId) -> bool {
        let all = self.lock();
        all.get(&id).is_some_and(|local| {
            !local.has_lease && local.granted.as_ref().is_some_and(|granted| granted.fresh)
        })
    }

    pub(crate) fn shared_lease(&self, id: ClaimId) -> Option<i64> {
        self.lock().get(&id)?.shared_lease
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().remove(&id);
    }
}
