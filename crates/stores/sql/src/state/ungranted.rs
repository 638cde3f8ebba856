//! Remembers this client's claims that have not been granted, to tell a withdrawal from the release of a lease.

use std::collections::HashSet;
use std::sync::Mutex;

use leasehold_core::ClaimId;
use leasehold_core::poison::IgnorePoison as _;

/// Maximum claims remembered.
const MAX_REMEMBERED: usize = 10_000;

/// The claims that are in flight or waiting, or whose outcome is unknown. It is only a hint.
#[derive(Debug, Default)]
pub(crate) struct UngrantedClaims(Mutex<HashSet<ClaimId>>);

impl UngrantedClaims {
    pub(crate) fn contains(&self, id: ClaimId) -> bool {
        self.0.lock().ignore_poison().contains(&id)
    }

    pub(crate) fn insert(&self, id: ClaimId) {
        let mut ids = self.0.lock().ignore_poison();
        if ids.len() >= MAX_REMEMBERED {
            ids.clear();
        }
        ids.insert(id);
    }

    pub(crate) fn remove(&self, id: ClaimId) {
        self.0.lock().ignore_poison().remove(&id);
    }
}
