//! Atomic batches of claims: all are granted, or none.

use std::collections::HashSet;
use std::sync::Arc;

use super::{Moment, Queue, QueueEntry, Rejection, StoredCooldown};
use crate::{BootTime, Claim, ClaimId, Counter, LockName, QueuePolicy, State};

/// The result of a batch of claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BatchState {
    /// All claims are granted.
    All(Vec<State>),
    /// This request granted no claim, and the queues are unchanged.
    None {
        /// The index of the first claim that was blocked.
        index: usize,
        /// That claim's state.
        state: State,
    },
}

impl Queue {
    /// Grants all claims or none, each on the queue paired with it. The queues must have been
    /// [swept](Self::sweep) at the same time `at`.
    ///
    /// # Errors
    ///
    /// Returns the index of a rejected claim and the reason. Nothing has changed in that case.
    pub fn claim_all(
        at: Moment,
        pairs: &mut [(Self, &Claim)],
        counter: &mut Counter,
        life: Option<&Arc<str>>,
    ) -> Result<BatchState, (usize, Rejection)> {
        if let Some(index) = first_duplicate(pairs.iter().map(|(_, claim)| &claim.name)) {
            return Err((index, Rejection::NamedTwice));
        }
        let before: Vec<Savepoint> = pairs.iter().map(|(queue, claim)| Savepoint::of(queue, claim)).collect();
        let saved_counter = *counter;
        let mut states = Vec::with_capacity(pairs.len());
        let mut failed = None;
        for (index, (queue, claim)) in pairs.iter_mut().enumerate() {
            // Ignore the queue policy: an entry left in one queue would be a partial result.
            let now = Claim { queue_policy: QueuePolicy::Now, ..(*claim).clone() };
            match queue.claim(at, &now, counter, life.cloned()) {
                Ok(state @ State::Granted(_)) => states.push(state),
                Ok(state) => failed = Some(Ok(BatchState::None { index, state })),
                Err(rejection) => failed = Some(Err((index, rejection))),
            }
            if failed.is_some() {
                break;
            }
        }
        let Some(response) = failed else { return Ok(BatchState::All(states)) };
        if !crate::fault!("failed_batch_keeps_locks") {
            for ((queue, _), before) in pairs.iter_mut().zip(before) {
                before.restore(queue);
            }
            *counter = saved_counter;
        }
        response
    }
}

/// Returns the index of the first name that repeats an earlier one. In one batch, the two would block each
/// other.
pub(crate) fn first_duplicate<'a>(names: impl Iterator<Item = &'a LockName>) -> Option<usize> {
    let mut seen = HashSet::new();
    names.into_iter().position(|name| !seen.insert(name))
}

/// A queue's state for rollback. Includes only the tombstones that the claim can change: a busy lock has
/// thousands.
struct Savepoint {
    members: Vec<QueueEntry>,
    cooldown: Option<StoredCooldown>,
    version: u64,
    tombstones: Vec<(ClaimId, Option<BootTime>)>,
}

impl Savepoint {
    fn of(queue: &Queue, claim: &Claim) -> Self {
        let Queue { members, cooldown, tombstones, version } = queue;
        let ids = [Some(claim.id), claim.succeeds].into_iter().flatten();
        let tombstones = ids.map(|id| (id, tombstones.until(id))).collect();
        Self { members: members.clone(), cooldown: cooldown.clone(), version: *version, tombstones }
    }

    fn restore(self, queue: &mut Queue) {
        let Self { members, cooldown, version, tombstones } = self;
        queue.members = members;
        queue.cooldown = cooldown;
        queue.version = version;
        for (id, until) in tombstones {
            queue.tombstones.restore(id, until);
        }
    }
}
