//! A claim or a release, and what it does to a queue.

use std::time::Duration;

use leasehold_core::{Claim, ClaimId, Counter, LockName, Moment, Queue, Rejection, Release, ReleaseMode};

use crate::conn::pool::Priority;
use crate::schema::contact::{Contact, Offer};
use crate::state::handoff::grant_to_first;
use crate::state::status::TimedStatus;

/// An operation on one lock's queue.
#[derive(Debug)]
pub(crate) enum Request {
    Claim {
        claim: Claim,
        /// The allowance of a waiter on a slow link, or zero.
        allowance: Duration,
        offer: Option<Offer>,
        /// Whether the id has never been sent.
        is_fresh: bool,
    },
    Release {
        name: LockName,
        id: ClaimId,
        mode: ReleaseMode,
        /// Whether the id needs no tombstone.
        is_settled: bool,
        /// Whether the claim was last seen waiting.
        was_waiting: bool,
    },
}

/// The result of an operation.
#[derive(Debug)]
pub(crate) enum Response {
    Claimed(Box<Result<TimedStatus, Rejection>>),
    Released(Release),
}

impl Request {
    pub(crate) fn priority(&self) -> Priority {
        match self {
            Self::Claim { .. } => Priority::Normal,
            Self::Release { .. } => Priority::Urgent,
        }
    }

    pub(crate) fn name(&self) -> &LockName {
        match self {
            Self::Claim { claim, .. } => &claim.name,
            Self::Release { name, .. } => name,
        }
    }

    pub(crate) fn id(&self) -> ClaimId {
        match self {
            Self::Claim { claim, .. } => claim.id,
            Self::Release { id, .. } => *id,
        }
    }

    /// Returns whether this is a release that needs no tombstone.
    pub(crate) fn is_settled(&self) -> bool {
        matches!(self, Self::Release { is_settled: true, .. })
    }

    pub(crate) fn as_claim(&self) -> Option<&Claim> {
        match self {
            Self::Claim { claim, .. } => Some(claim),
            Self::Release { .. } => None,
        }
    }

    pub(crate) fn apply(
        &self,
        queue: &mut Queue,
        at: Moment,
        counter: &mut Counter,
        listener_id: &str,
    ) -> Response {
        match self {
            Self::Claim { claim, allowance, offer, .. } => {
                let state = queue.claim_with_allowance(at, claim, *allowance, counter, None);
                Response::Claimed(Box::new(state.map(|state| {
                    set_contact(queue, claim.id, Contact { listener_id, offer: *offer });
                    TimedStatus::new(queue, claim.id, state, at, counter.last)
                })))
            }
            Self::Release { name, id, mode, is_settled, .. } => {
                let tombstones = is_settled.then(|| queue.tombstones.clone());
                let released = queue.release(at.boot, *id, mode.clone());
                if released == Release::Released {
                    grant_to_first(name, queue, at, counter);
                    // As in the shortcut, a settled lease that was alone in its queue leaves nothing.
                    if let Some(tombstones) = tombstones.filter(|_| queue.members.is_empty()) {
                        queue.tombstones = tombstones;
                    }
                }
                Response::Released(released)
            }
        }
    }
}

/// Directs a claim's notifications to the client that last sent it. Only a waiter keeps its offer.
pub(crate) fn set_contact(queue: &mut Queue, id: ClaimId, contact: Contact<'_>) {
    if let Some(entry) = queue.members.iter_mut().find(|entry| entry.id == id) {
        let offer = contact.offer.filter(|_| entry.held.is_none());
        entry.life = Some(Contact { offer, ..contact }.to_life());
    }
}
