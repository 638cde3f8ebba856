//! A claim or a release, and what it does to a queue.

use leasehold_core::{
    Claim, ClaimId, ClaimKind, Counter, LockName, Moment, Queue, Rejection, Release, ReleaseMode,
};

use crate::conn::pool::Priority;
use crate::ops::transaction::{Role, Target};
use crate::state::status::TimedStatus;

/// An operation on one lock's queue.
#[derive(Debug)]
pub(crate) enum Request {
    Claim {
        claim: Claim,
        kind: ClaimKind,
        /// Whether the id has never been sent.
        is_fresh: bool,
        role: Role,
    },
    Release {
        name: LockName,
        id: ClaimId,
        mode: ReleaseMode,
        /// Whether the id needs no tombstone.
        is_settled: bool,
        role: Role,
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

    pub(crate) fn target(&self) -> Target {
        (self.name().clone(), Some(self.id()))
    }

    pub(crate) fn role(&self) -> Role {
        match self {
            Self::Claim { role, .. } | Self::Release { role, .. } => *role,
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
        listener_id: Option<&str>,
    ) -> Response {
        match self {
            Self::Claim { claim, kind, is_fresh: _, role: _ } => {
                let state = kind.submit(queue, at, claim, counter, None);
                Response::Claimed(Box::new(state.map(|state| {
                    set_listener(queue, claim.id, listener_id);
                    TimedStatus::new(queue, claim.id, state, at)
                })))
            }
            Self::Release { name: _, id, mode, is_settled, role: _ } => {
                let tombstones = is_settled.then(|| queue.tombstones.clone());
                let released = queue.release(at.boot, *id, mode.clone());
                // A settled lease that was alone in its queue leaves nothing.
                if released == Release::Released
                    && queue.members.is_empty()
                    && let Some(tombstones) = tombstones
                {
                    queue.tombstones = tombstones;
                }
                Response::Released(released)
            }
        }
    }
}

/// Directs a claim's notifications to the client that last sent it.
pub(crate) fn set_listener(queue: &mut Queue, id: ClaimId, listener_id: Option<&str>) {
    if let Some(entry) = queue.members.iter_mut().find(|entry| entry.id == id) {
        entry.liveness_id = listener_id.map(Into::into);
    }
}
