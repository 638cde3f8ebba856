//! Renewals: a keep-alive for the etcd lease, then a write transaction that checks that the claim's key
//! exists.
//!
//! Neither is sufficient alone. etcd before 3.4.38, 3.5.23 and 3.6.5 may acknowledge a keep-alive for a
//! revoked lease, and the transaction extends nothing. The two must also complete in the same Raft term.

mod batch;

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{LockDelay, Op, Renew, Renewal, Result as StoreResult, Tenure, WAITER_TTL, fault};

use crate::conn::Connection;
use crate::conn::client::{TxnResult, is_confirmed};
use crate::conn::proto::{RequestOp, TxnRequest};
use crate::conn::txn::{created_at, put};
use crate::error::{Category, Failure, Result};
use crate::ops::confirm::{MAX_CONFIRM_ATTEMPTS, noop_write, unstable_leader};
use crate::ops::cooldown::extend_deferred_cooldowns;
use crate::ops::release::revoke_claim_leases;
use crate::ops::renew::batch::{Batch, Slot};
use crate::schema::keys::ClaimKeys;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::LocalGrant;
use crate::state::leases::tombstone_ttl;
use crate::state::queue::{read_queue_for_claim, token_from_revision};

/// Renews leases concurrently. Their transactions share requests.
pub(crate) async fn renew_leases(cx: &Context, renews: &[Renew]) -> Vec<StoreResult<Renewal>> {
    let batch = Batch::new();
    let renewals = join_all(renews.iter().map(|renew| renew_lease(cx, renew, batch.slot())));
    tokio::join!(renewals, batch.send(cx)).0
}

async fn renew_lease(cx: &Context, renew: &Renew, slot: Slot) -> StoreResult<Renewal> {
    let Renew { claim, tenure, .. } = renew;
    let to_error = cx.error_for(Op::Renew, Some(&claim.name));
    let keys = cx.keys(&claim.name);
    let own = keys.for_claim(claim.id);
    let renewed = extend_lease(cx, renew, &own, slot).await.map_err(to_error)?;
    let Some(ttl) = renewed else {
        let held = cx.claims.granted(claim.id).is_some_and(|granted| matches_tenure(&granted, tenure));
        if held {
            cx.waiters.unregister(&keys.queue, &own.key, claim.id);
            // The key may have been deleted while its lease still exists.
            revoke_claim_leases(cx, &own, claim.id).await;
        }
        return Ok(Renewal::Lost);
    };
    Ok(Renewal::Kept { ttl, server_time: None })
}

/// Renews a lease and returns its new TTL, or `None` if it is lost.
async fn extend_lease(cx: &Context, renew: &Renew, own: &ClaimKeys, slot: Slot) -> Result<Option<Duration>> {
    let Renew { claim, tenure, .. } = renew;
    let Context { conn, claims, clock, .. } = cx;
    let sent = clock.now();
    let known = match claims.granted(claim.id) {
        Some(known) => known,
        // Another process acquired this lease.
        None => match read_grant(cx, renew, own).await? {
            Some(found) => found,
            None => return Ok(None),
        },
    };
    if !matches_tenure(&known, tenure) {
        return Ok(None);
    }
    let held = sent.since(known.since);
    let value = known.value.clone().renewed(tenure, held);
    let moves = known.must_move;
    let had_waiter_lease = moves && claims.get(claim.id).is_none_or(|local| local.has_waiter_lease);
    let Some(ttl) = keep_alive_and_confirm(cx, renew, own, moves, &value, slot).await? else {
        return Ok(None);
    };
    let granted = LocalGrant { until: sent.after(ttl), must_move: false, value, ..known };
    claims.update(claim.id, |local| local.granted = Some(granted));
    if had_waiter_lease {
        // The key has moved to the full lease and kept its create revision, so the old lease has no keys.
        conn.revoke(own.waiter_lease).await?;
        if claim.lock_delay != LockDelay::NONE {
            conn.revoke(own.short_delay_lease).await?;
        }
        claims.update(claim.id, |local| local.has_waiter_lease = false);
    }
    Ok(Some(ttl))
}

/// Sends the keep-alive and the confirming transaction, and retries until both complete in the same Raft
/// term.
async fn keep_alive_and_confirm(
    cx: &Context,
    renew: &Renew,
    own: &ClaimKeys,
    moves: bool,
    value: &ClaimValue,
    mut slot: Slot,
) -> Result<Option<Duration>> {
    let Renew { claim, .. } = renew;
    let Context { conn, claims, .. } = cx;
    let keys = cx.keys(&claim.name);
    // Moving the key must not shorten the grant, even if another process asks for a shorter TTL.
    let ttl = claim.ttl.max(value.ttl);
    for _ in 0..MAX_CONFIRM_ATTEMPTS {
        // Extend the lock delay first, so that it outlives the lease even if a later step fails.
        let deferred = extend_deferred_cooldowns(cx, claim, &keys, own, ttl.max(WAITER_TTL)).await?;
        let refreshed = if moves {
            // The first renewal replaces a waiting or shared lease with the claim's holding lease.
            claims.update(claim.id, |local| local.has_lease = true);
            Some(conn.grant(own.lease, ttl).await?)
        } else {
            conn.keep_alive(own.lease).await?
        };
        let Some(refreshed) = refreshed else {
            drop(slot);
            return confirm_lost(conn, renew, own).await;
        };
        if fault!("etcd_renewed_by_keep_alive") && !moves {
            return Ok(Some(refreshed.ttl));
        }
        let result =
            confirm_renewal(cx, renew, own, moves, value.to_bytes(), deferred.puts, &mut slot).await?;
        if !result.succeeded {
            conn.revoke(own.lease).await?;
            return Ok(None);
        }
        if deferred.terms.into_iter().chain([refreshed.term]).all(|term| is_confirmed(term, result.term)) {
            return Ok(Some(refreshed.ttl));
        }
    }
    Err(unstable_leader())
}

/// Reads the state of a grant that this client has no record of.
async fn read_grant(cx: &Context, renew: &Renew, own: &ClaimKeys) -> Result<Option<LocalGrant>> {
    let now = cx.clock.now();
    let view = read_queue_for_claim(&cx.conn, &cx.keys(&renew.claim.name), own).await?;
    let Some((_, entry, value)) = view.find_claim(own, renew.claim.id)? else { return Ok(None) };
    if !value.is_granted() {
        return Ok(None);
    }
    let must_move = entry.lease != own.lease;
    let since = now.before(value.held);
    Ok(Some(LocalGrant {
        created: entry.created,
        since,
        until: now,
        must_move,
        fresh: false,
        value: value.clone(),
    }))
}

/// Checks that this tenure's key exists and updates its value. Always writes, because old etcd versions
/// may serve stale reads.
async fn confirm_renewal(
    cx: &Context,
    renew: &Renew,
    own: &ClaimKeys,
    moves: bool,
    value: Vec<u8>,
    deferred: Vec<RequestOp>,
    slot: &mut Slot,
) -> Result<TxnResult> {
    let Context { conn, leases, .. } = cx;
    let Renew { claim, tenure, .. } = renew;
    let compare = vec![created_at(&own.key, tenure.token.as_i64())];
    let tombstone_lease = match leases.for_tombstone(tombstone_ttl(claim.ttl)).await {
        Ok(tombstone_lease) => Some(tombstone_lease),
        // A full cluster accepts no put, so it can renew only a key that is on the refreshed lease.
        Err(failure) if failure.is_full() && !moves => None,
        Err(failure) => return Err(failure),
    };
    let success = tombstone_lease.map(|tombstone_lease| {
        let own_puts = [put(&own.key, value, own.lease), put(&own.tombstone, Vec::new(), tombstone_lease)];
        own_puts.into_iter().chain(deferred).collect()
    });
    let full = success.is_none();
    let success = success.unwrap_or_else(|| noop_write(own));
    let txn = TxnRequest { compare: compare.clone(), success, failure: Vec::new() };
    match slot.txn(conn, &own.key, txn).await {
        Ok(result) => Ok(result),
        Err(failure)
            if (failure.is_full() && !full && !moves) || failure.category() == Category::LeaseNotFound =>
        {
            if failure.category() == Category::LeaseNotFound {
                leases.forget();
            }
            let success = noop_write(own);
            let result = conn.txn(TxnRequest { compare, success, ..TxnRequest::default() }).await?;
            // The key exists, but may not be attached to the lease that was refreshed.
            if result.succeeded && failure.category() == Category::LeaseNotFound {
                Err(failure.unknown())
            } else {
                Ok(result)
            }
        }
        Err(failure) => Err(failure),
    }
}

/// Confirms that the key is gone after its etcd lease was not found.
async fn confirm_lost(conn: &Connection, renew: &Renew, own: &ClaimKeys) -> Result<Option<Duration>> {
    let compare = vec![created_at(&own.key, renew.tenure.token.as_i64())];
    let txn = TxnRequest { compare, success: noop_write(own), ..TxnRequest::default() };
    if conn.txn(txn).await?.succeeded {
        return Err(Failure::malformed("a key still exists although its lease is gone"));
    }
    Ok(None)
}

/// Returns whether `tenure` belongs to this grant.
fn matches_tenure(granted: &LocalGrant, tenure: &Tenure) -> bool {
    token_from_revision(granted.created) == Some(tenure.token)
}
