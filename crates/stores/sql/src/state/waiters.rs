//! Tracks which of this client's claims are waiting.

use std::collections::HashMap;
use std::sync::Mutex;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Claim, ClaimId, NotificationCounts, QueuePolicy, State, Subscription, WAITER_TTL,
};

use crate::state::position::Position;
use crate::state::status::TimedStatus;

/// This client's claims that were waiting at their last response.
#[derive(Debug, Default)]
pub(crate) struct Waiters(Mutex<HashMap<ClaimId, Waiter>>);

#[derive(Debug)]
struct Waiter {
    /// Whether it has learnt since then that it can be granted.
    is_ready: bool,
    early: Option<EarlySubscription>,
    /// When the claim that got that response was sent.
    sent: BootTime,
    /// The same, or when a round of refreshes has ended its wait since.
    last_round: BootTime,
    position: Option<Position>,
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
    /// Records the response to a claim that was `sent` then.
    pub(crate) fn update(
        &self,
        claim: &Claim,
        sent: BootTime,
        timed: Option<&TimedStatus>,
        early: Option<EarlySubscription>,
    ) {
        let may_wait = claim.queue_policy != QueuePolicy::Now && claim.succeeds.is_none();
        let waits =
            |timed: &&TimedStatus| matches!(timed.status.state, State::Waiting { .. } | State::Closed(_));
        let Some(timed) = timed.filter(|timed| may_wait && waits(timed)) else {
            self.forget(claim.id);
            return;
        };
        let early = early.map(|early| EarlySubscription {
            valid_until: early.valid_until.after(timed.valid_for),
            ..early
        });
        let mut waiters = self.0.lock().ignore_poison();
        let position = waiters.get(&claim.id).and_then(|waiter| waiter.position);
        waiters.insert(claim.id, Waiter { is_ready: false, early, sent, last_round: sent, position });
    }

    pub(crate) fn last_round(&self, id: ClaimId) -> Option<BootTime> {
        self.0.lock().ignore_poison().get(&id).map(|waiter| waiter.last_round)
    }

    pub(crate) fn note_round(&self, id: ClaimId, now: BootTime) {
        if let Some(waiter) = self.0.lock().ignore_poison().get_mut(&id) {
            waiter.last_round = now;
        }
    }

    /// Takes a waiter's position, unless its entry may have expired. Its place may then be that of a pinned lease, for
    /// whose row MySQL would make the refresh wait.
    pub(crate) fn take_position(&self, id: ClaimId, now: BootTime) -> Option<Position> {
        let mut waiters = self.0.lock().ignore_poison();
        let waiter = waiters.get_mut(&id)?;
        let position = waiter.position.take();
        if now.since(waiter.sent) < WAITER_TTL { position } else { None }
    }

    pub(crate) fn set_position(&self, id: ClaimId, position: Option<Position>) {
        if let Some(waiter) = self.0.lock().ignore_poison().get_mut(&id) {
            waiter.position = position;
        }
    }

    /// Takes the claim's subscription, which serves one wait.
    pub(crate) fn take_subscription(&self, id: ClaimId) -> Option<EarlySubscription> {
        self.0.lock().ignore_poison().get_mut(&id)?.early.take()
    }

    /// Records that a waiter's turn has come.
    pub(crate) fn set_ready(&self, id: ClaimId) {
        if let Some(waiter) = self.0.lock().ignore_poison().get_mut(&id) {
            waiter.is_ready = true;
        }
    }

    pub(crate) fn has_turn(&self, id: ClaimId) -> bool {
        self.0.lock().ignore_poison().get(&id).is_some_and(|waiter| waiter.is_ready)
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        self.0.lock().ignore_poison().remove(&id);
    }

    /// Returns whether a read of the queue will probably answer the claim, because it must keep waiting. For a waiter
    /// that can be granted, the read would only leave the lock idle for longer.
    pub(crate) fn needs_only_a_read(&self, id: ClaimId) -> bool {
        self.0.lock().ignore_poison().get(&id).is_some_and(|waiter| !waiter.is_ready)
    }
}
