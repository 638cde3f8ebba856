//! Tracks which of this client's claims are waiting, and the grants that were handed to them.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Mutex;

use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, NotificationCounts, QueuePolicy, State, Subscription,
};

use crate::conn::pool::lock;
use crate::schema::contact::Offer;
use crate::state::handoff::{Handoff, Queued};
use crate::state::status::TimedStatus;

/// This client's claims that were waiting at their last response or have made an offer, by the key of that offer.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    keys: RandomState,
    waiters: Mutex<HashMap<i64, Waiter>>,
}

#[derive(Debug)]
struct Waiter {
    id: ClaimId,
    /// The last request that was answered.
    queued: Option<Queued>,
    /// Whether it was told since then that it can be granted.
    is_ready: bool,
    early: Option<EarlySubscription>,
    handoff: Option<Handoff>,
}

impl Waiter {
    fn new(id: ClaimId) -> Self {
        Self { id, queued: None, is_ready: false, early: None, handoff: None }
    }
}

/// A subscription made before a claim was sent, so that no notification after the response is missed.
#[derive(Debug)]
pub(crate) struct EarlySubscription {
    pub(crate) subscription: Subscription,
    pub(crate) counts: NotificationCounts,
    /// How long the response stays valid if no notification arrives.
    pub(crate) valid_until: BootTime,
}

impl Waiters {
    fn key(&self, id: ClaimId) -> i64 {
        i64::try_from(self.keys.hash_one(id) >> 1).unwrap_or_default()
    }

    /// Returns the offer to send with a claim, if it can make one. The grant may arrive before the response.
    pub(crate) fn offer(&self, claim: &Claim) -> Option<Offer> {
        let offer = Offer::of(claim, self.key(claim.id))?;
        lock(&self.waiters).entry(offer.key).or_insert_with(|| Waiter::new(claim.id));
        Some(offer)
    }

    /// Records the response to a claim that was sent at `sent`.
    pub(crate) fn update(
        &self,
        claim: &Claim,
        sent: BootTime,
        timed: Option<&TimedStatus>,
        early: Option<EarlySubscription>,
    ) {
        let may_wait = claim.turn != QueuePolicy::Now && claim.succeeds.is_none();
        let waits =
            |timed: &&TimedStatus| matches!(timed.status.state, State::Waiting { .. } | State::Closed(_));
        let Some(timed) = timed.filter(|timed| may_wait && waits(timed)) else {
            self.forget(claim.id);
            return;
        };
        let mut waiters = lock(&self.waiters);
        let waiter = waiters.entry(self.key(claim.id)).or_insert_with(|| Waiter::new(claim.id));
        waiter.queued = timed.status.server_time.map(|at| Queued { sent, at, last_token: timed.last_token });
        waiter.is_ready = false;
        waiter.early = early.map(|early| EarlySubscription {
            valid_until: early.valid_until.after(timed.valid_for),
            ..early
        });
    }

    /// Records that a request failed. A claim that was never answered may not be sent again.
    pub(crate) fn failed(&self, id: ClaimId) {
        let (key, mut waiters) = (self.key(id), lock(&self.waiters));
        if waiters.get(&key).is_some_and(|waiter| waiter.queued.is_none()) {
            waiters.remove(&key);
        }
    }

    /// Takes the claim's subscription, which serves one wait.
    pub(crate) fn take_subscription(&self, id: ClaimId) -> Option<EarlySubscription> {
        lock(&self.waiters).get_mut(&self.key(id))?.early.take()
    }

    /// Records that a waiter was told to repeat its claim.
    pub(crate) fn set_ready(&self, id: ClaimId) {
        if let Some(waiter) = lock(&self.waiters).get_mut(&self.key(id)) {
            waiter.is_ready = true;
        }
    }

    /// Keeps a grant for its waiter, and returns that waiter's id.
    pub(crate) fn put_handoff(&self, handoff: Handoff) -> Option<ClaimId> {
        let mut waiters = lock(&self.waiters);
        let waiter = waiters.get_mut(&handoff.key)?;
        waiter.handoff = Some(handoff);
        Some(waiter.id)
    }

    /// Ends a claim's wait with the grant that was handed to it, if that can be used without asking the server.
    pub(crate) fn take_handoff(&self, claim: &Claim, now: BootTime) -> Option<ClaimStatus> {
        let key = Offer::of(claim, self.key(claim.id))?.key;
        let mut waiters = lock(&self.waiters);
        let waiter = waiters.get_mut(&key)?;
        let handoff = waiter.handoff.take()?;
        // If it cannot, a read finds the grant.
        waiter.is_ready = false;
        let status = handoff.status(claim.id, waiter.queued?, now)?;
        waiters.remove(&key);
        Some(status)
    }

    /// Returns whether the claim was known as a waiter.
    pub(crate) fn forget(&self, id: ClaimId) -> bool {
        lock(&self.waiters).remove(&self.key(id)).is_some()
    }

    /// Returns whether a read of the queue will probably answer the claim: it must keep waiting, or holds the lock.
    /// For a waiter that can be granted, the read would only leave the lock idle for longer.
    pub(crate) fn needs_only_a_read(&self, id: ClaimId) -> bool {
        let waiters = lock(&self.waiters);
        let waiter = waiters.get(&self.key(id));
        waiter.is_some_and(|it| it.queued.is_some() && !it.is_ready)
    }
}
