//! Remembers some of this client's leases, so that their releases try the right shortcut.

use std::collections::HashSet;
use std::sync::Mutex;

use leasehold_core::ClaimId;
use leasehold_core::poison::IgnorePoison as _;

/// Maximum leases remembered.
const MAX_REMEMBERED: usize = 10_000;

/// A set of leases. It is only a hint, and forgets all of them when it is full.
#[derive(Debug, Default)]
pub(crate) struct LeaseIds(Mutex<HashSet<ClaimId>>);

impl LeaseIds {
    pub(crate) fn insert(&self, id: ClaimId) {
        let mut ids = self.0.lock().ignore_poison();
        if ids.len() >= MAX_REMEMBERED {
            ids.clear();
        }
        ids.insert(id);
    }

    pub(crate) fn contains(&self, id: ClaimId) -> bool {
        self.0.lock().ignore_poison().contains(&id)
    }

    pub(crate) fn remove(&self, id: ClaimId) {
        self.0.lock().ignore_poison().remove(&id);
    }
}
