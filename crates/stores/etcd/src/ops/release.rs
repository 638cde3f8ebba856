//! Releases: write the tombstone, revoke the claim's etcd leases, and optionally start a cooldown. A settled
//! first attempt has neither a tombstone nor a lease, so its release only deletes the key.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::store_support::encode_cooldown;
use leasehold_core::{
    ClaimId, LockName, MAX_DURATION, Note, OnResult, Op, Owner, Release, ReleaseMode, StoreErrorKind,
    TOMBSTONE_TTL, fault, margin,
};

use crate::conn::proto::{KeyValue, TxnRequest};
use crate::conn::txn::{absent, delete, delete_range, discard, modified_at, present, put};
use crate::error::{Category, Failure, Result};
use crate::schema::keys::{ClaimKeys, LockKeys};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::queue::{QueueEntry, read_queue, read_queue_for_claim};

const MAX_ATTEMPTS: usize = 8;
/// A lease's TTL is rounded up to whole seconds, and etcd looks for expired leases twice a second.
const MAX_OVERRUN: Duration = Duration::from_millis(1500);

pub(crate) async fn release_claim(
    cx: &Context,
    name: &LockName,
    id: ClaimId,
    release_mode: &ReleaseMode,
) -> Result<Release> {
    let keys = cx.keys(name);
    let own = keys.for_claim(id);
    cx.waiters.unregister(&keys.queue, &own.key, id);
    let outcome = match release_mode {
        ReleaseMode::Closed { lasting, note } if !lasting.is_zero() => {
            release_with_cooldown(cx, &keys, &own, id, (*lasting).min(MAX_DURATION), note).await?
        }
        ReleaseMode::Open | ReleaseMode::Closed { .. } => None,
    };
    let outcome = match outcome {
        Some(outcome) => outcome,
        None => release_without_cooldown(cx, &keys, &own, id).await?,
    };
    // The key is gone and the id is spent, so nothing uses these leases again.
    cx.revoke_later(take_claim_leases(cx, &own, id));
    Ok(outcome)
}

/// A lease and its index in the caller's batch.
type Indexed<'a> = (usize, &'a (LockName, ClaimId));

/// Releases leases whose claims are not in flight, with one transaction for those that are only a key.
pub(crate) async fn release_settled(
    cx: &Context,
    leases: &[(LockName, ClaimId)],
    on_result: OnResult<'_, Release>,
) {
    let (together, alone): (Vec<Indexed<'_>>, Vec<_>) =
        leases.iter().enumerate().partition(|(_, (_, id))| cx.claims.is_only_a_key(*id));
    let batches = together.chunks(cx.batch_limit.get().max(1)).map(|batch| delete_keys(cx, batch, on_result));
    tokio::join!(join_all(batches), release_each(cx, &alone, on_result));
}

async fn release_each(cx: &Context, batch: &[Indexed<'_>], on_result: OnResult<'_, Release>) {
    join_all(batch.iter().map(|&(index, (name, id))| async move {
        let released = release_claim(cx, name, *id, &ReleaseMode::Open).await;
        on_result(index, released.map_err(cx.error_for(Op::Release, Some(name))));
    }))
    .await;
}

async fn delete_keys(cx: &Context, batch: &[Indexed<'_>], on_result: OnResult<'_, Release>) {
    let deletes = batch.iter().map(|(_, (name, id))| {
        let keys = cx.keys(name);
        let own = keys.for_claim(*id);
        cx.waiters.unregister(&keys.queue, &own.key, *id);
        discard(own.key)
    });
    let txn = TxnRequest { success: deletes.collect(), ..TxnRequest::default() };
    let mut result = cx.conn.txn(txn).await;
    if let Some(refusal) = result.as_ref().err().filter(|failure| failure.is_refusal()) {
        if refusal.category() == Category::TooManyOperations {
            cx.batch_limit.refused(batch.len());
        }
        release_each(cx, batch, on_result).await;
        return;
    }
    for &(index, (name, id)) in batch {
        let released = result.as_mut().map_err(|failure| failure.clone()).and_then(|result| {
            let deleted = result.discarded()?;
            if !deleted && result.retried {
                return Err(Failure::lost_reply());
            }
            if let Some(lease) = cx.claims.shared_lease(*id).filter(|_| deleted) {
                cx.leases.vacate(lease);
            }
            cx.claims.forget(*id);
            Ok(if deleted { Release::Released } else { Release::NotHeld })
        });
        on_result(index, released.map_err(cx.error_for(Op::Release, Some(name))));
    }
}

/// Deletes the cooldown keys that `by` started. Waiters see that through their watch.
pub(crate) async fn end_cooldowns(cx: &Context, name: &LockName, by: &Owner) -> Result<bool> {
    let conn = &cx.conn;
    let view = read_queue(conn, &cx.keys(name)).await?;
    let mut ended = false;
    for cooldown in view.cooldowns.iter().filter(|cooldown| cooldown.by.id() == by.id()) {
        let txn = TxnRequest {
            compare: vec![modified_at(&cooldown.key, cooldown.modified)],
            success: vec![delete(&cooldown.key)],
            ..TxnRequest::default()
        };
        let result = conn.txn(txn).await?;
        if result.succeeded || result.retried {
            ended = true;
            // No other cooldown uses this lease, and it expires by itself if this fails.
            drop(conn.revoke(cooldown.lease).await);
        }
    }
    Ok(ended)
}

async fn release_without_cooldown(
    cx: &Context,
    keys: &LockKeys,
    own: &ClaimKeys,
    id: ClaimId,
) -> Result<Release> {
    let Context { conn, leases, .. } = cx;
    let mut full = false;
    for _ in 0..MAX_ATTEMPTS {
        let tombstone_lease = match leases.for_tombstone(TOMBSTONE_TTL).await {
            _ if full => None,
            Ok(lease) => Some(lease),
            // A full cluster rejects new keys but accepts deletions, so release without a tombstone.
            Err(failure) if failure.is_full() => None,
            Err(failure) => return Err(failure),
        };
        let tombstone = tombstone_lease.map(|lease| put(&own.tombstone, Vec::new(), lease));
        let tombstone = tombstone.filter(|_| !fault!("etcd_no_tombstone"));
        let (first, end) = keys.deferred_range(own);
        // Delete the deferred cooldowns only if the claim's key exists. If it has already expired, they
        // must stay in effect.
        let deletes = [delete_range(&first, &end), delete(&own.key)].into_iter();
        let txn = TxnRequest {
            compare: vec![present(&own.key)],
            success: deletes.chain(tombstone.clone()).collect(),
            failure: tombstone.into_iter().collect(),
        };
        match conn.txn(txn).await {
            Ok(result) if !result.succeeded && result.retried => return Err(Failure::lost_reply()),
            Ok(result) if !result.succeeded => return Ok(Release::NotHeld),
            Ok(mut result) => {
                for deferred in result.deleted()? {
                    conn.revoke(deferred.lease).await?;
                }
                return Ok(outcome_of(&result.deleted()?.into_iter().next(), id));
            }
            Err(failure) if failure.category() == Category::LeaseNotFound => leases.forget(),
            Err(failure) if failure.is_full() && !full => full = true,
            Err(failure) => return Err(failure),
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "new etcd leases expired before they could be used"))
}

/// Releases a lease and starts a cooldown atomically. Returns `None` if the claim does not hold the lock.
async fn release_with_cooldown(
    cx: &Context,
    keys: &LockKeys,
    own: &ClaimKeys,
    id: ClaimId,
    lasting: Duration,
    note: &Note,
) -> Result<Option<Release>> {
    let Context { conn, leases, .. } = cx;
    for _ in 0..MAX_ATTEMPTS {
        let view = read_queue_for_claim(conn, keys, own).await?;
        let Some((_, QueueEntry { modified, .. }, value)) = view.find_claim(own, id)? else {
            return Ok(None);
        };
        if !value.is_granted() {
            return Ok(None);
        }
        let mut compare = vec![modified_at(&own.key, *modified)];
        let tombstone = leases.for_tombstone(TOMBSTONE_TTL).await?;
        let (first, end) = keys.deferred_range(own);
        let mut success =
            vec![delete_range(&first, &end), delete(&own.key), put(&own.tombstone, Vec::new(), tombstone)];
        let existing = view.cooldowns.iter().find(|existing| existing.key == keys.cooldown_key);
        let current = match existing {
            Some(existing) => {
                conn.time_to_live(existing.lease).await?.map(|left| existing.remaining(Some(left)).left)
            }
            None => None,
        };
        // A shorter cooldown must not replace a longer one.
        let longer = current.is_none_or(|current| lasting > current);
        let mut lease = None;
        if longer {
            let id = conn.grant(0, lasting).await?.id;
            lease = Some(id);
            success.push(put(&keys.cooldown_key, encode_cooldown(lasting, &value.owner, note), id));
            if existing.is_none() {
                compare.push(absent(&keys.cooldown_key));
            }
        }
        match conn.txn(TxnRequest { compare, success, ..TxnRequest::default() }).await {
            Ok(mut result) if result.succeeded => {
                lease.into_iter().for_each(|lease| end_on_time(cx, lease, lasting));
                for deferred in result.deleted()? {
                    conn.revoke(deferred.lease).await?;
                }
                return Ok(Some(Release::Released));
            }
            // The cooldown may have been written under the new lease, which must not be revoked.
            Ok(result) if result.retried => return Err(Failure::lost_reply()),
            Ok(_) => {}
            Err(failure) if failure.category() == Category::LeaseNotFound => leases.forget(),
            Err(failure) => return Err(failure),
        }
        if let Some(lease) = lease {
            conn.revoke(lease).await?;
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the queue changed on every attempt"))
}

/// Revokes the lease of a cooldown that has just begun, once it is over. By itself, the lease would last up to
/// [`MAX_OVERRUN`] longer, which skips the next run of a job whose cooldown is almost its period.
fn end_on_time(cx: &Context, lease: i64, lasting: Duration) {
    if margin(lasting) >= MAX_OVERRUN {
        return;
    }
    let conn = Arc::downgrade(&cx.conn);
    let clock = cx.clock.clone();
    let end = clock.now().after(lasting + margin(lasting));
    tokio::spawn(async move {
        clock.sleep_until(end).await;
        if let Some(conn) = conn.upgrade() {
            // The lease expires by itself if this fails.
            drop(conn.revoke(lease).await);
        }
    });
}

fn outcome_of(deleted: &Option<KeyValue>, id: ClaimId) -> Release {
    match deleted.as_ref().and_then(|kv| ClaimValue::parse(&kv.value)) {
        Some(value) if value.id == id && value.is_granted() => Release::Released,
        Some(value) if value.id == id => Release::Withdrawn,
        _ => Release::NotHeld,
    }
}

/// Forgets a claim, and returns the holding and waiting leases that it may have created.
fn take_claim_leases(cx: &Context, own: &ClaimKeys, id: ClaimId) -> Vec<i64> {
    let (lease, waiter_lease) =
        cx.claims.get(id).map_or((true, true), |local| (local.has_lease, local.has_waiter_lease));
    cx.claims.forget(id);
    let leases = lease.then_some(own.lease).into_iter().chain(waiter_lease.then_some(own.waiter_lease));
    leases.filter(|_| !fault!("etcd_leaks_lease")).collect()
}

/// Revokes the holding and waiting leases that a claim may have created.
pub(crate) async fn revoke_claim_leases(cx: &Context, own: &ClaimKeys, id: ClaimId) {
    // Errors can be ignored: the leases have no keys that could block a waiter, and they expire anyway.
    join_all(take_claim_leases(cx, own, id).into_iter().map(|lease| cx.conn.revoke(lease))).await;
}
