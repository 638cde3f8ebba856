//! Checks on claims, and the responses to them.

use std::time::Duration;

use crate::queue::{duplicate_name_error, first_duplicate};
use crate::{
    BatchResult, BatchState, Claim, ClaimId, ClaimStatus, Cooldown, Moment, Note, Owner, Queue, Result,
    State, Watch,
};

/// Fails if a batch names one lock twice.
pub fn check_distinct_names(claims: &[Claim]) -> Result<()> {
    let duplicate = first_duplicate(claims.iter().map(|claim| &claim.name));
    duplicate.map_or(Ok(()), |index| Err(duplicate_name_error(&claims[index].name).into()))
}

/// Builds a claim's status in a store that has neither a [`Queue`] nor a readable clock.
pub fn claim_status(id: ClaimId, state: State) -> ClaimStatus {
    let watch = if matches!(state, State::Granted(_)) { Watch::Hold(id) } else { Watch::Turn(id) };
    ClaimStatus { state, cursor: watch.cursor(), server_time: None }
}

/// Builds a claim's status after an operation on its queue.
pub fn queue_claim_status(queue: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: queue.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Builds the response to a batch from the result of [`Queue::claim_all`].
pub fn batch_result(pairs: &[(Queue, &Claim)], batch: BatchState, at: Moment) -> BatchResult {
    let status = |(index, state): (usize, State)| {
        let (queue, claim) = &pairs[index];
        queue_claim_status(queue, claim.id, state, at)
    };
    match batch {
        BatchState::All(states) => BatchResult::All(states.into_iter().enumerate().map(status).collect()),
        BatchState::None { index, state } => BatchResult::None { index, status: status((index, state)) },
    }
}

/// Encodes a new cooldown as text.
pub fn encode_cooldown(lasting: Duration, by: &Owner, note: &Note) -> Vec<u8> {
    Cooldown { left: lasting, by: by.clone(), note: note.clone() }.to_words()
}
