//! First attempts: one transaction takes every free lock of a batch and joins the queues of the others. The keys
//! use shared leases, and a grant leaves no tombstone.

use std::collections::HashSet;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use leasehold_core::store_support::claim_status;
use leasehold_core::{Claim, ClaimKind, ClaimStatus, LockDelay, LockMode, OnResult, QueuePolicy, State};

use crate::conn::client::{EtcdLease, TxnResult};
use crate::conn::proto::{Compare, RequestOp, TxnRequest};
use crate::conn::txn::{absent, independent, nested, none_created_after, put};
use crate::error::{Category, Failure, Result};
use crate::ops::acquire::{ClaimRequest, Outcome, enqueue_txn, evaluate, record_grant, submit_claim};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::leases::WAITER_WINDOW;
use crate::state::queue::{QueueView, read_queue_ops};

/// A claim and its index in the caller's batch.
type Indexed<'a> = (usize, &'a Claim);

pub(crate) async fn submit_fresh(cx: &Context, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
    let limit = cx.batch_limit.get();
    let contended = cx.contention.is_likely();
    let mut names = HashSet::new();
    let (together, alone): (Vec<Indexed<'_>>, Vec<_>) = claims.iter().enumerate().partition(|(_, claim)| {
        // A read is the cheaper way to find a lock busy. etcd evaluates all conditions before any write, so it
        // would grant two claims for one name.
        limit > 0
            && claim.lock_delay == LockDelay::NONE
            && (!contended || queues_blindly(claim))
            && names.insert(&claim.name)
    });
    let batches = together.chunks(limit.max(1)).map(|batch| submit_together(cx, batch, contended, on_result));
    tokio::join!(join_all(batches), submit_each(cx, &alone, on_result));
}

/// Returns whether a claim waits behind any other, so that it can join a queue without reading it.
fn queues_blindly(claim: &Claim) -> bool {
    claim.lock_mode == LockMode::EXCLUSIVE && claim.queue_policy != QueuePolicy::Now
}

async fn submit_each(cx: &Context, batch: &[Indexed<'_>], on_result: OnResult<'_, ClaimStatus>) {
    join_all(batch.iter().map(|&(index, claim)| async move {
        let request = ClaimRequest::new(cx, claim);
        on_result(index, request.public_result(cx, submit_claim(cx, &request).await));
    }))
    .await;
}

async fn submit_together(
    cx: &Context,
    batch: &[Indexed<'_>],
    contended: bool,
    on_result: OnResult<'_, ClaimStatus>,
) {
    let requests: Vec<_> = batch.iter().map(|(_, claim)| ClaimRequest::new(cx, claim)).collect();
    let each = batch.iter().map(|(index, _)| *index).zip(&requests);
    match write(cx, &requests, contended).await {
        Ok(Some(attempts)) => {
            join_all(each.zip(attempts).map(|((index, request), attempt)| async move {
                on_result(index, request.public_result(cx, finish(cx, request, attempt).await));
            }))
            .await;
        }
        Ok(None) => Box::pin(submit_each(cx, batch, on_result)).await,
        Err(failure) => {
            each.for_each(|(index, request)| {
                on_result(index, request.public_result(cx, Err(failure.clone())))
            });
        }
    }
}

/// One claim's part of the transaction.
struct Attempt {
    result: TxnResult,
    /// Set if the claim was to take a free lock.
    holder_lease: Option<EtcdLease>,
    /// Set if the claim was to join the queue of a busy lock.
    waiter_lease: Option<EtcdLease>,
}

/// Runs the transaction. Returns `None` if the cluster refused it, which may be due to one claim or to their
/// number.
async fn write(cx: &Context, requests: &[ClaimRequest<'_>], contended: bool) -> Result<Option<Vec<Attempt>>> {
    let leases = &cx.leases;
    // A claim that waits briefly will need the holders' lease at its turn, when a request for it would delay the queue.
    let brief_wait = if contended { WAITER_WINDOW } else { Duration::ZERO };
    let key_leases = try_join_all(requests.iter().map(|ClaimRequest { claim, .. }| async {
        let (holder, waiter) = tokio::try_join!(leases.for_holder(claim.ttl, brief_wait), async {
            if contended { leases.for_waiter().await.map(Some) } else { Ok(None) }
        })?;
        // The test for a free lock scans the queue, including its deleted keys, and so does the read.
        let only_joins = contended && cx.long_queue.is(&claim.name);
        Result::Ok(((!only_joins).then_some(holder), waiter))
    }))
    .await?;
    let each = requests.iter().zip(&key_leases);
    // One flat transaction costs etcd much less than a nested one for each lock.
    if !contended && cx.contention.is_rare() {
        let txn = TxnRequest {
            compare: requests.iter().flat_map(is_free).collect(),
            success: each
                .clone()
                .filter_map(|(request, (holder, _))| Some(take(request, (*holder)?)))
                .collect(),
            failure: Vec::new(),
        };
        let Some(result) = send(cx, txn, requests.len()).await? else { return Ok(None) };
        if result.succeeded {
            let attempt = |(holder_lease, waiter_lease)| Attempt {
                result: result.outcome(),
                holder_lease,
                waiter_lease,
            };
            return Ok(Some(key_leases.into_iter().map(attempt).collect()));
        }
    }
    let txn = independent(
        each.map(|(request, (holder, waiter))| (&request.own.key[..], claim_txn(request, *holder, *waiter))),
    );
    let Some(mut result) = send(cx, txn, requests.len()).await? else { return Ok(None) };
    let attempt =
        |(holder_lease, waiter_lease)| Ok(Attempt { result: result.nested()?, holder_lease, waiter_lease });
    key_leases.into_iter().map(attempt).collect::<Result<_>>().map(Some)
}

/// Sends a transaction for `count` claims. Returns `None` if the cluster refused it.
async fn send(cx: &Context, txn: TxnRequest, count: usize) -> Result<Option<TxnResult>> {
    match cx.conn.txn(txn).await {
        // The first copy may still be in flight, and only a tombstone stops it.
        Ok(result) if result.retried => Err(Failure::lost_reply()),
        Ok(result) => Ok(Some(result)),
        Err(failure) if failure.is_refusal() => {
            match failure.category() {
                Category::LeaseNotFound => cx.leases.forget(),
                Category::TooManyOperations => cx.batch_limit.refused(count),
                _ => {}
            }
            Ok(None)
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the conditions that the lock has no keys, and that the claim is not spent.
fn is_free(ClaimRequest { keys, own, .. }: &ClaimRequest<'_>) -> [Compare; 2] {
    [none_created_after(&keys.queue, &keys.end, 0), absent(&own.tombstone)]
}

/// Builds the operation that takes a free lock.
fn take(ClaimRequest { claim, own, .. }: &ClaimRequest<'_>, lease: EtcdLease) -> RequestOp {
    put(&own.key, ClaimValue::waiting(claim).granted().to_bytes(), lease.id)
}

/// Builds the transaction that takes a lock without keys. Otherwise it joins the queue or reads it.
fn claim_txn(
    request: &ClaimRequest<'_>,
    holder_lease: Option<EtcdLease>,
    waiter_lease: Option<EtcdLease>,
) -> TxnRequest {
    let ClaimRequest { keys, own, .. } = request;
    if let (None, Some(lease)) = (holder_lease, waiter_lease) {
        return enqueue_txn(request, None, lease.id);
    }
    TxnRequest {
        compare: is_free(request).into(),
        success: holder_lease.into_iter().map(|lease| take(request, lease)).collect(),
        failure: match waiter_lease {
            Some(lease) => vec![nested(enqueue_txn(request, None, lease.id))],
            None => read_queue_ops(keys, &own.tombstone),
        },
    }
}

/// Records a grant, or continues with the claim as an ordinary one.
async fn finish(cx: &Context, request: &ClaimRequest<'_>, attempt: Attempt) -> Result<Outcome> {
    let Attempt { mut result, holder_lease, waiter_lease } = attempt;
    let id = request.claim.id;
    let taken = holder_lease.filter(|_| result.succeeded);
    cx.contention.record(taken.is_none());
    if let Some(lease) = taken {
        let grant = record_grant(cx, request, result.revision, lease.ttl, false, lease.id)?;
        cx.claims.update(id, |local| local.shared_lease = Some(lease.id));
        return Ok(Ok(claim_status(id, State::Granted(grant))));
    }
    if holder_lease.and(waiter_lease).is_some() {
        result = result.nested()?;
    }
    let joined = result.succeeded;
    if joined {
        result.skip();
    }
    let view = QueueView::parse(&request.keys, &mut result)?;
    if joined {
        cx.long_queue.record(&request.claim.name, view.entries.len());
        // The claim is known from now on, and has no lease of its own to revoke.
        cx.claims.update(id, |_| ());
    }
    // A claim that finds itself first has not waited, so its grant has the full TTL, as after a wake-up.
    let kind = if joined && view.entries.len() == 1 { ClaimKind::Woken } else { request.kind };
    Box::pin(evaluate(cx, &ClaimRequest { kind, ..request.clone() }, view, waiter_lease)).await
}
