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
        if let Some(index) = named_twice(pairs.iter().map(|(_, claim)| &claim.name)) {
            return Err((index, Rejection::NamedTwice));
        }
        let before: Vec<Before> = pairs.iter().map(|(line, claim)| Before::of(line, claim)).collect();
        let counted = *counter;
        let mut states = Vec::with_capacity(pairs.len());
        let mut failed = None;
        for (index, (line, claim)) in pairs.iter_mut().enumerate() {
            // Ignore the queue policy: an entry left in one queue would be a partial result.
            let now = Claim { turn: QueuePolicy::Now, ..(*claim).clone() };
            match line.claim(at, &now, counter, life.cloned()) {
                Ok(state @ State::Granted(_)) => states.push(state),
                Ok(state) => failed = Some(Ok(BatchState::None { index, state })),
                Err(overruled) => failed = Some(Err((index, overruled))),
            }
            if failed.is_some() {
                break;
            }
        }
        let Some(answer) = failed else { return Ok(BatchState::All(states)) };
        if !crate::fault!("half_of_all_stays") {
            for ((line, _), before) in pairs.iter_mut().zip(before) {
                before.restore(line);
            }
            *counter = counted;
        }
        answer
    }
}

/// Returns the index of the first name that repeats an earlier one. In one batch, the two would block each
/// other.
pub(crate) fn named_twice<'a>(names: impl Iterator<Item = &'a LockName>) -> Option<usize> {
    let mut seen = HashSet::new();
    names.into_iter().position(|name| !seen.insert(name))
}

/// A queue's state for rollback. Includes only the tombstones that the claim can change: a busy lock has
/// thousands.
struct Before {
    members: Vec<QueueEntry>,
    shut: Option<StoredCooldown>,
    version: u64,
    tombstones: Vec<(ClaimId, Option<BootTime>)>,
}

impl Before {
    fn of(line: &Queue, claim: &Claim) -> Self {
        let Queue { members, shut, tombstones, version } = line;
        let ids = [Some(claim.id), claim.succeeds].into_iter().flatten();
        let tombstones = ids.map(|id| (id, tombstones.until(id))).collect();
        Self { members: members.clone(), shut: shut.clone(), version: *version, tombstones }
    }

    fn restore(self, line: &mut Queue) {
        let Self { members, shut, version, tombstones } = self;
        (line.members, line.shut, line.version) = (members, shut, version);
        for (id, until) in tombstones {
            line.tombstones.put_back(id, until);
        }
    }
}
