//! Tracks which of this client's claims are waiting.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::{BootTime, Claim, ClaimId, NotificationCounts, QueuePolicy, State, Subscription};

use crate::conn::pool::lock;
use crate::state::status::Stands;

/// This client's claims that were waiting at their last response, each with its notification subscription.
#[derive(Debug, Default)]
pub(crate) struct Places(Mutex<HashMap<ClaimId, Option<Since>>>);

/// A subscription made before a claim was sent, so that no notification after the response is missed.
#[derive(Debug)]
pub(crate) struct Since {
    pub(crate) listening: Subscription,
    pub(crate) told: NotificationCounts,
    /// How long the response stays valid if no notification arrives.
    pub(crate) stands: BootTime,
}

impl Places {
    /// Records the outcome of a claim.
    pub(crate) fn note(&self, claim: &Claim, stands: Option<&Stands>, since: Option<Since>) {
        let state = stands.map(|stands| &stands.standing.state);
        let waits = matches!(state, Some(State::Waiting { .. } | State::Closed(_)));
        if waits && claim.turn != QueuePolicy::Now && claim.succeeds.is_none() {
            let ends = stands.map(|stands| stands.ends).unwrap_or_default();
            let since = since.map(|since| Since { stands: since.stands.after(ends), ..since });
            lock(&self.0).insert(claim.id, since);
        } else {
            self.forget(claim.id);
        }
    }

    /// Takes the claim's subscription, which serves one wait.
    pub(crate) fn since(&self, id: ClaimId) -> Option<Since> {
        lock(&self.0).get_mut(&id)?.take()
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        lock(&self.0).remove(&id);
    }

    pub(crate) fn has(&self, id: ClaimId) -> bool {
        lock(&self.0).contains_key(&id)
    }
}
