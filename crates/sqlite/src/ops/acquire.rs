//! Claims one lock, or several atomically.

use std::sync::Arc;

use leasehold_core::{
    BatchResult, BatchState, Claim, ClaimId, ClaimStatus, Moment, Op, Queue, Rejection, Result, State,
};

use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::group_commit::Operation;
use crate::state::transaction::Transaction;

/// Whether a client's leases end with its process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// Leases end when the process exits or the TTL expires.
    Process,
    /// Leases outlive the process.
    Detached,
}

pub(crate) async fn claim(client: &Client, claim: &Claim, lifetime: Lifetime) -> Result<ClaimStatus> {
    let request = claim.clone();
    let work = move |tx: &mut Transaction<'_>| {
        let life = tx.life()?;
        tx.update(&request.name, Some(request.id), |queue, at, counter| {
            let state = queue.claim(at, &request, counter, Some(life.clone()))?;
            set_liveness(queue, request.id, &life, lifetime);
            Ok(claim_status(queue, request.id, state, at))
        })
    };
    let options = WriteOptions::for_claims([claim]);
    let operation =
        Operation { name: claim.name.clone(), options, needs_liveness: true, work: Box::new(work) };
    let status = client.run_batched(Op::Claim, operation).await?;
    status.map_err(|rejection: Rejection| rejection.into_error(&client.label, claim))
}

pub(crate) async fn claim_all(client: &Client, claims: &[Claim], lifetime: Lifetime) -> Result<BatchResult> {
    let request = claims.to_vec();
    let result = client
        .run(Op::Claim, None, move |db, cancelled| {
            let life = db.liveness.register()?;
            let done = db.write(WriteOptions::for_claims(&request), cancelled, |tx| {
                tx.update_all(&request, |pairs, at, counter| {
                    Ok(match Queue::claim_all(at, pairs, counter, Some(&life))? {
                        BatchState::All(states) => BatchResult::All(
                            pairs
                                .iter_mut()
                                .zip(states)
                                .map(|((queue, claim), state)| {
                                    set_liveness(queue, claim.id, &life, lifetime);
                                    claim_status(queue, claim.id, state, at)
                                })
                                .collect(),
                        ),
                        BatchState::None { index, state } => {
                            let (queue, claim) = &pairs[index];
                            BatchResult::None { index, standing: claim_status(queue, claim.id, state, at) }
                        }
                    })
                })
            });
            db.cleanup_if_due();
            done
        })
        .await?;
    result
        .map_err(|(index, rejection): (usize, Rejection)| rejection.into_error(&client.label, &claims[index]))
}

/// Builds the status of a claim after an operation.
fn claim_status(queue: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: queue.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Ties a claim to the liveness of the client that last sent it. A detached claim is tied only while it
/// waits, because notifications are addressed by liveness id.
fn set_liveness(queue: &mut Queue, id: ClaimId, life: &Arc<str>, lifetime: Lifetime) {
    if let Some(entry) = queue.members.iter_mut().find(|entry| entry.id == id) {
        let life = (lifetime == Lifetime::Process || entry.held.is_none()).then_some(life);
        if entry.life.as_ref() != life {
            entry.life = life.cloned();
        }
    }
}
