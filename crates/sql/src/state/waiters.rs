//! Tracks which of this client's claims are waiting.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::{BootTime, Claim, ClaimId, NotificationCounts, QueuePolicy, State, Subscription};

use crate::conn::pool::lock;
use crate::state::status::TimedStatus;

/// This client's claims that were waiting at their last response, each with its notification subscription.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<HashMap<ClaimId, Option<EarlySubscription>>>);

/// A subscription made before a claim was sent, so that no notification after the response is missed.
#[derive(Debug)]
pub(crate) struct EarlySubscription {
    pub(crate) subscription: Subscription,
    pub(crate) counts: NotificationCounts,
    /// How long the response stays valid if no notification arrives.
    pub(crate) valid_until: BootTime,
}

impl Waiters {
    /// Records the outcome of a claim.
    pub(crate) fn update(
        &self,
        claim: &Claim,
        timed: Option<&TimedStatus>,
        early: Option<EarlySubscription>,
    ) {
        let state = timed.map(|timed| &timed.status.state);
        let is_waiting = matches!(state, Some(State::Waiting { .. } | State::Closed(_)));
        if is_waiting && claim.turn != QueuePolicy::Now && claim.succeeds.is_none() {
            let valid_for = timed.map(|timed| timed.valid_for).unwrap_or_default();
            let early = early
                .map(|early| EarlySubscription { valid_until: early.valid_until.after(valid_for), ..early });
            lock(&self.0).insert(claim.id, early);
        } else {
            self.forget(claim.id);
        }
    }

    /// Takes the claim's subscription, which serves one wait.
    pub(crate) fn take_subscription(&self, id: ClaimId) -> Option<EarlySubscription> {
        lock(&self.0).get_mut(&id)?.take()
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        lock(&self.0).remove(&id);
    }

    pub(crate) fn contains(&self, id: ClaimId) -> bool {
        lock(&self.0).contains_key(&id)
    }
}
