//! Claims one lock, or several atomically.

use std::sync::Arc;

use leasehold_core::store_support::{batch_result, queue_claim_status};
use leasehold_core::{
    BatchResult, BatchState, Claim, ClaimKind, ClaimStatus, OnResult, Op, Queue, Rejection, Result, State,
};

use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::excerpt::Purpose;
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

/// The queue's answer to a claim.
pub(crate) type Submitted = std::result::Result<ClaimStatus, Rejection>;

pub(crate) async fn claim(
    client: &Client,
    claim: &Claim,
    kind: ClaimKind,
    lifetime: Lifetime,
) -> Result<ClaimStatus> {
    let status = client.run_batched(Op::Claim, operation(client, claim, kind, lifetime)).await?;
    status.map_err(|rejection| rejection.into_error(&client.label, claim))
}

pub(crate) async fn claim_fresh(
    client: &Client,
    claims: &[Claim],
    lifetime: Lifetime,
    on_result: OnResult<'_, ClaimStatus>,
) {
    let operations =
        claims.iter().map(|claim| operation(client, claim, ClaimKind::Ordinary, lifetime)).collect();
    let report = |index: usize, result: Result<Submitted>| {
        let to_error = |rejection: Rejection| rejection.into_error(&client.label, &claims[index]);
        on_result(index, result.and_then(|status| status.map_err(to_error)));
    };
    client.run_all(Op::Claim, operations, report).await;
}

pub(crate) fn operation(
    client: &Client,
    claim: &Claim,
    kind: ClaimKind,
    lifetime: Lifetime,
) -> Operation<Submitted> {
    let request = claim.clone();
    let check = client.worker.progress.claim_check();
    let work = move |tx: &mut Transaction<'_>| {
        check()?;
        let life = tx.life()?;
        let mut is_granted = false;
        let purpose = Purpose::Claim(&request);
        let submitted = tx.update_for(purpose, &request.name, Some(request.id), |excerpt, at, counter| {
            let mut state = kind.submit(&mut excerpt.queue, at, &request, counter, Some(life.clone()))?;
            excerpt.count_unread(&mut state);
            set_liveness(&mut excerpt.queue, &request, &life, lifetime);
            is_granted = matches!(state, State::Granted(_));
            Ok(queue_claim_status(&excerpt.queue, request.id, state, at))
        });
        // Waiters that synced would keep the database locked, and starve the holder.
        tx.needs_sync |= is_granted && WriteOptions::for_claims([&request]).durable;
        submitted
    };
    let options = WriteOptions::CLAIM;
    Operation { name: claim.name.clone(), options, needs_liveness: true, work: Box::new(work) }
}

pub(crate) async fn claim_all(client: &Client, claims: &[Claim], lifetime: Lifetime) -> Result<BatchResult> {
    let request = claims.to_vec();
    let check = client.worker.progress.claim_check();
    let result = client
        .run(Op::Claim, None, move |db, cancelled| {
            let life = db.liveness.register()?;
            db.write(WriteOptions::CLAIM, cancelled, |tx| {
                check()?;
                let result = tx.update_all(&request, |pairs, at, counter| {
                    let batch = Queue::claim_all(at, pairs, counter, Some(&life))?;
                    if let BatchState::All(_) = batch {
                        for (queue, claim) in pairs.iter_mut() {
                            set_liveness(queue, claim, &life, lifetime);
                        }
                    }
                    Ok(batch_result(pairs, batch, at))
                })?;
                let are_held = matches!(result, Ok(BatchResult::All(_)));
                tx.needs_sync |= are_held && WriteOptions::for_claims(&request).durable;
                Ok(result)
            })
        })
        .await?;
    result
        .map_err(|(index, rejection): (usize, Rejection)| rejection.into_error(&client.label, &claims[index]))
}

/// Ties a claim to the liveness of the client that last sent it. A detached claim is tied only while it
/// waits, because notifications are addressed by liveness id.
fn set_liveness(queue: &mut Queue, claim: &Claim, life: &Arc<str>, lifetime: Lifetime) {
    // An exported lease belongs to no process until its receiver takes it over.
    let is_detached = lifetime == Lifetime::Detached || claim.succeeds.is_some() && claim.owner.pid == 0;
    if let Some(entry) = queue.members.iter_mut().find(|entry| entry.id == claim.id) {
        let life = (!is_detached || entry.held.is_none()).then_some(life);
        if entry.liveness_id.as_ref() != life {
            entry.liveness_id = life.cloned();
        }
    }
}
