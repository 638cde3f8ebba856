//! Tracks the client's leases, so that it keeps a connection between their renewals.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, ClaimId, ClaimStatus, Clock, Renew, Renewal, State};

/// The leases that this client has acquired or renewed. One that another client ends counts until it would have expired.
#[derive(Debug)]
pub(crate) struct HeldLeases {
    expiries: Mutex<HashMap<ClaimId, BootTime>>,
    clock: Clock,
}

impl HeldLeases {
    pub(super) fn new(clock: Clock) -> Self {
        Self { expiries: Mutex::default(), clock }
    }

    pub(crate) fn note_status(&self, claim: &Claim, status: &ClaimStatus) {
        if matches!(status.state, State::Granted(_)) {
            self.insert(claim);
        }
    }

    pub(crate) fn note_renewals(&self, batch: &[Renew], results: &[leasehold_core::Result<Renewal>]) {
        for (renew, result) in batch.iter().zip(results) {
            match result {
                Ok(Renewal::Kept { .. }) => self.insert(&renew.claim),
                Ok(Renewal::Lost) => self.remove(renew.claim.id),
                Err(_) => {}
            }
        }
    }

    pub(crate) fn remove(&self, id: ClaimId) {
        self.expiries.lock().ignore_poison().remove(&id);
    }

    /// Returns whether there is a lease. Also forgets those that have expired.
    pub(crate) fn is_any_held(&self) -> bool {
        let now = self.clock.now();
        let mut expiries = self.expiries.lock().ignore_poison();
        expiries.retain(|_, expiry| *expiry > now);
        !expiries.is_empty()
    }

    fn insert(&self, claim: &Claim) {
        self.expiries.lock().ignore_poison().insert(claim.id, self.clock.now().after(claim.ttl));
    }
}
