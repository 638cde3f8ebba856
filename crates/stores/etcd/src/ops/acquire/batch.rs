//! Claims several locks atomically, in one transaction that writes all keys or none.

use std::time::Duration;

use leasehold_core::store_support::{check_distinct_names, claim_status};
use leasehold_core::{
    BatchResult, Claim, Grant, Op, Rejection, Result as StoreResult, State, StoreErrorKind, Verdict, admit,
    fault,
};

use crate::conn::Connection;
use crate::conn::client::{EtcdLease, is_confirmed};
use crate::conn::proto::{Compare, TxnRequest};
use crate::conn::txn::{absent, created_at, none_created_after, put};
use crate::error::{Failure, Result};
use crate::ops::acquire::{ClaimRequest, record_grant};
use crate::ops::confirm::{confirmed_ttl, refresh_and_confirm};
use crate::ops::cooldown::{no_new_cooldown, prepare_deferred_cooldowns, revoke_deferred_leases};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::leases::tombstone_ttl;
use crate::state::queue::{QueueView, active_cooldown, read_queue_ops, token_from_revision};
use crate::state::waiters::Waiter;

const MAX_ATTEMPTS: usize = 8;
/// The maximum number of locks. Each needs two reads, two conditions and two writes, and by default etcd
/// allows 128 of each.
const MAX_LOCKS: usize = 64;

/// The state of one claim before the write.
enum Plan {
    /// The claim already holds the lock.
    Held { created: i64, left: Duration },
    /// The claim is queued and can be admitted.
    Queued { created: i64 },
    /// The claim is not queued and can be admitted.
    Free,
}

pub(crate) async fn submit_batch(cx: &Context, claims: &[Claim]) -> StoreResult<BatchResult> {
    check_distinct_names(claims)?;
    if claims.is_empty() {
        return Ok(BatchResult::All(Vec::new()));
    }
    if claims.len() > MAX_LOCKS {
        let feature = format!("claiming more than {MAX_LOCKS} names in one step");
        return Err(leasehold_core::Unsupported::new(feature).help("claim fewer names at once").into());
    }
    let to_error = cx.error_for(Op::Claim, None);
    for _ in 0..MAX_ATTEMPTS {
        if let Some(result) = try_batch(cx, claims).await? {
            return Ok(result);
        }
    }
    Err(to_error(Failure::new(StoreErrorKind::Unavailable, "the queues changed on every attempt")))
}

/// Makes one attempt. Returns `None` if a queue changed concurrently.
async fn try_batch(cx: &Context, claims: &[Claim]) -> StoreResult<Option<BatchResult>> {
    let to_error = cx.error_for(Op::Claim, None);
    let requests: Vec<ClaimRequest<'_>> = claims.iter().map(|claim| ClaimRequest::new(cx, claim)).collect();
    let success =
        requests.iter().flat_map(|request| read_queue_ops(&request.keys, &request.own.tombstone)).collect();
    let read = cx.conn.txn(TxnRequest { success, ..TxnRequest::default() }).await;
    let mut result = read.map_err(&to_error)?;
    let mut plans = Vec::new();
    let mut guards = Vec::new();
    for (index, request) in requests.iter().enumerate() {
        let view = QueueView::parse(&request.keys, &mut result).map_err(&to_error)?;
        match plan_claim(cx, request, &view).await.map_err(&to_error)? {
            Ok(Ok(plan)) => {
                guards.push(no_new_cooldown(&request.keys, &view));
                plans.push((plan, view.revision));
            }
            Ok(Err(state)) => {
                let claim = request.claim;
                let ahead = view.entries.len();
                cx.waiters.register(
                    &request.keys.queue,
                    claim.id,
                    Waiter::new(&view, None, ahead, claim.lock_mode),
                );
                return Ok(Some(BatchResult::None { index, status: claim_status(claim.id, state) }));
            }
            Err(rejection) => return Err(rejection.into_error(&cx.settings.label, request.claim)),
        }
    }
    commit_batch(cx, &requests, &plans, &guards).await.map_err(&to_error)
}

/// Returns the state of one claim, or the reason why it cannot be granted now.
async fn plan_claim(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
) -> Result<Result<Result<Plan, State>, Rejection>> {
    let ClaimRequest { claim, own, .. } = request;
    let (ahead, plan) = match view.find_claim(own, claim.id)? {
        Some((_, entry, value)) if value.is_granted() && value.mode == claim.lock_mode => {
            let known = cx.claims.granted(claim.id).map(|granted| granted.until.since(request.started));
            let left = match known.filter(|left| !left.is_zero()) {
                None => confirmed_ttl(&cx.conn, own, entry.lease, entry.created).await?,
                left => left,
            };
            let Some(left) = left else { return Ok(Ok(Err(State::Spent))) };
            return Ok(Ok(Ok(Plan::Held { created: entry.created, left })));
        }
        Some((index, entry, value)) => {
            if value.mode != claim.lock_mode {
                return Ok(Err(Rejection::OtherShare { stands: value.mode }));
            }
            (index, Plan::Queued { created: entry.created })
        }
        None if view.has_tombstone => return Ok(Ok(Err(State::Spent))),
        None => (view.entries.len(), Plan::Free),
    };
    if let Some(cooldown) = active_cooldown(&cx.conn, view).await? {
        return Ok(Ok(Err(State::Closed(cooldown))));
    }
    if admit(&view.modes(ahead), claim.lock_mode) != Verdict::Admit {
        let ahead = u32::try_from(ahead).ok();
        return Ok(Ok(Err(State::Waiting { ahead, retry_after: None })));
    }
    Ok(Ok(Ok(plan)))
}

async fn commit_batch(
    cx: &Context,
    requests: &[ClaimRequest<'_>],
    plans: &[(Plan, i64)],
    guards: &[Vec<Compare>],
) -> Result<Option<BatchResult>> {
    let Context { conn, claims, leases, .. } = cx;
    let is_new = |plan: &Plan| !matches!(plan, Plan::Held { .. });
    let grants = requests.iter().zip(plans).map(|(request, (plan, _))| async move {
        if !is_new(plan) {
            return Ok(None);
        }
        claims.update(request.claim.id, |local| local.has_lease = true);
        conn.grant(request.own.lease, request.claim.ttl).await.map(Some)
    });
    let grants = futures_util::future::join_all(grants).await.into_iter().collect::<Result<Vec<_>>>()?;
    let longest = requests.iter().map(|request| request.claim.ttl).max().unwrap_or_default();
    let tombstone_leases = requests.iter().map(|_| leases.for_tombstone(tombstone_ttl(longest)));
    let tombstone_leases = futures_util::future::try_join_all(tombstone_leases).await?;
    let mut compare = Vec::new();
    let mut success = Vec::new();
    for ((((request, (plan, revision)), granted), guards), tombstone_lease) in
        requests.iter().zip(plans).zip(&grants).zip(guards).zip(tombstone_leases)
    {
        let ClaimRequest { claim, keys, own, .. } = request;
        match plan {
            Plan::Held { created, .. } => {
                compare.push(created_at(&own.key, *created));
                continue;
            }
            Plan::Queued { created } => {
                compare.extend([created_at(&own.key, *created), absent(&own.tombstone)]);
                compare.extend(guards.clone());
            }
            // The view had neither this claim's key nor a cooldown, and no key has been created since.
            Plan::Free => {
                compare
                    .extend([absent(&own.tombstone), none_created_after(&keys.queue, &keys.end, *revision)]);
                // The condition above already covers the first one in `guards`.
                compare.extend(guards.iter().skip(1).cloned());
            }
        }
        let value = ClaimValue::waiting(claim).granted().to_bytes();
        success.extend([put(&own.key, value, own.lease), put(&own.tombstone, Vec::new(), tombstone_lease)]);
        let ttl = granted.map_or(claim.ttl, |etcd_lease: EtcdLease| etcd_lease.ttl);
        success.extend(prepare_deferred_cooldowns(cx, claim, keys, own, own.lease, ttl).await?.puts);
    }
    let txn = TxnRequest { compare, success, ..TxnRequest::default() };
    let Some(result) = leases.txn(txn).await? else { return Ok(None) };
    if !result.succeeded {
        for (request, (plan, _)) in requests.iter().zip(plans) {
            if is_new(plan) && !fault!("etcd_leaks_lease") {
                conn.revoke(request.own.lease).await?;
                revoke_deferred_leases(cx, &request.own, request.claim.id).await?;
            }
        }
        return Ok(None);
    }
    let mut statuses = Vec::new();
    for ((request, (plan, _)), granted) in requests.iter().zip(plans).zip(grants) {
        let claim = request.claim;
        let grant = match (plan, granted) {
            (Plan::Held { created, left }, _) => {
                let Some(token) = token_from_revision(*created) else {
                    return Err(Failure::malformed("a revision is not a valid token"));
                };
                Grant { token, tokens: 1, ttl: *left }
            }
            (Plan::Queued { created }, Some(etcd_lease)) => {
                let Some(ttl) = granted_ttl(conn, request, etcd_lease, *created, result.term).await? else {
                    return Ok(None);
                };
                conn.revoke(request.own.waiter_lease).await?;
                record_grant(cx, request, *created, ttl, true, etcd_lease.id)?
            }
            (_, Some(etcd_lease)) => {
                let confirmed = granted_ttl(conn, request, etcd_lease, result.revision, result.term).await?;
                let Some(ttl) = confirmed else { return Ok(None) };
                record_grant(cx, request, result.revision, ttl, false, etcd_lease.id)?
            }
            (_, None) => return Err(Failure::malformed("a lease was not granted")),
        };
        statuses.push(claim_status(claim.id, State::Granted(grant)));
    }
    Ok(Some(BatchResult::All(statuses)))
}

/// Returns the TTL of a new grant, confirming its lease first if necessary.
async fn granted_ttl(
    conn: &Connection,
    request: &ClaimRequest<'_>,
    etcd_lease: EtcdLease,
    created: i64,
    term: u64,
) -> Result<Option<Duration>> {
    if is_confirmed(etcd_lease.term, term) {
        return Ok(Some(etcd_lease.ttl));
    }
    refresh_and_confirm(conn, &request.own, request.own.lease, created).await
}
