//! Local state of this client's claims: their etcd leases and expiry times.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use leasehold_core::{BootTime, ClaimId, LockMode};

use crate::value::Value;

/// The size above which entries without a grant are evicted. Their state is read from the cluster when it is
/// needed again.
const MOST: usize = 100_000;

/// The local state of one claim.
#[derive(Debug, Clone, Default)]
pub(crate) struct Hold {
    /// Whether the holding lease may exist.
    pub(crate) lease: bool,
    /// Whether the waiting lease may exist.
    pub(crate) place: bool,
    /// Whether deferred cooldown leases may exist.
    pub(crate) after: bool,
    pub(crate) placed: Option<Placed>,
    pub(crate) granted: Option<Granted>,
}

/// A waiter's queue entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Placed {
    pub(crate) share: LockMode,
    pub(crate) created: i64,
    /// A time just before its lease was last granted or refreshed. `term` is set if only the leader confirmed
    /// that.
    pub(crate) refreshed: BootTime,
    pub(crate) term: Option<u64>,
}

/// A granted claim.
#[derive(Debug, Clone)]
pub(crate) struct Granted {
    pub(crate) created: i64,
    /// The time of the grant, or slightly earlier.
    pub(crate) since: BootTime,
    /// When the grant expires unless it is renewed.
    pub(crate) until: BootTime,
    /// Whether the key still uses the short waiting lease.
    pub(crate) short: bool,
    pub(crate) value: Value,
}

#[derive(Debug, Default)]
pub(crate) struct Holds(Mutex<HashMap<ClaimId, Hold>>);

impl Holds {
    fn lock(&self) -> MutexGuard<'_, HashMap<ClaimId, Hold>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self, id: ClaimId) -> Option<Hold> {
        self.lock().get(&id).cloned()
    }

    pub(crate) fn granted(&self, id: ClaimId) -> Option<Granted> {
        self.lock().get(&id)?.granted.clone()
    }

    /// Updates a claim's state. Call this before sending the request that it describes.
    pub(crate) fn note(&self, id: ClaimId, note: impl FnOnce(&mut Hold)) {
        let mut all = self.lock();
        // Sweep only when the map would have to grow. Otherwise a client with this many leases would scan
        // them on every call.
        if all.len() > MOST && all.len() == all.capacity() {
            all.retain(|_, hold| hold.granted.is_some());
            all.reserve(MOST);
        }
        note(all.entry(id).or_default());
    }

    /// Records a waiter's queue entry, if this client created it and has not abandoned the claim.
    pub(crate) fn place(&self, id: ClaimId, placed: Placed) {
        if let Some(hold) = self.lock().get_mut(&id) {
            hold.placed = Some(placed);
        }
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        self.lock().remove(&id);
    }
}
