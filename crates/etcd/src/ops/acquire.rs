//! Claims: read the queue, apply the admission rule, and write on the condition that what was read is still
//! true.

pub(crate) mod batch;
mod optimistic;

use std::time::Duration;

use leasehold_core::store_support::{claim_status, mode_conflict};
use leasehold_core::{
    BootTime, Claim, ClaimStatus, Grant, QueuePolicy, Rejection, SHORT_GRANT, State, StoreErrorKind, Verdict,
    WAITER_TTL, admit, fault,
};

use crate::conn::client::{EtcdLease, is_confirmed};
use crate::conn::proto::{Compare, TxnRequest};
use crate::conn::txn::{absent, created_at, none_created_after, put};
use crate::error::{Category, Failure, Result};
use crate::ops::acquire::optimistic::{count_empty_queue, try_optimistic};
use crate::ops::confirm::{confirmed_ttl, refresh_and_confirm};
use crate::ops::cooldown::{no_new_cooldown, prepare_deferred_cooldowns, revoke_deferred_leases};
use crate::schema::keys::{ClaimKeys, LockKeys};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::{LocalGrant, Position};
use crate::state::queue::{
    QueueView, active_cooldown, read_queue_for_claim, read_queue_ops, token_from_revision,
};
use crate::state::tombstones::tombstone_ttl;
use crate::state::waiters::Waiter;
use crate::watch::stream::start_watch;

/// How many times a claim is evaluated again after concurrent changes to the queue. Queued claims cannot be
/// overtaken, so only a non-waiting claim under heavy contention can reach this limit.
const MAX_ATTEMPTS: usize = 16;

/// The context of a claim request in progress.
pub(crate) struct ClaimRequest<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) keys: LockKeys,
    pub(crate) own: ClaimKeys,
    /// The time just before the first request was sent.
    pub(crate) started: BootTime,
    /// The highest revision seen at that time.
    pub(crate) highest_seen: i64,
    /// The lifetime that a waiter on a slow link asks for its queue entry; zero on a fast link.
    pub(crate) allowance: Duration,
}

impl<'a> ClaimRequest<'a> {
    pub(crate) fn new(cx: &Context, claim: &'a Claim) -> Self {
        let keys = cx.keys(&claim.name);
        let own = keys.for_claim(claim.id);
        let Context { clock, conn, .. } = cx;
        Self {
            claim,
            keys,
            own,
            started: clock.now(),
            highest_seen: conn.highest(),
            allowance: Duration::ZERO,
        }
    }
}

/// Submits or resubmits a claim and returns its status.
pub(crate) async fn submit_claim(
    cx: &Context,
    claim: &Claim,
    allowance: Duration,
) -> Result<Result<ClaimStatus, Rejection>> {
    let request = ClaimRequest { allowance, ..ClaimRequest::new(cx, claim) };
    let Context { conn, claims, .. } = cx;
    let known = claims.get(claim.id);
    // Resubmitting a claim refreshes its queue entry.
    let mut refreshed_lease: Option<EtcdLease> = None;
    let mut view = match try_optimistic(cx, &request, known.as_ref()).await? {
        Some(Step::Done(status)) => return Ok(Ok(status)),
        Some(Step::Retry(Some(view))) => view,
        _ if known.as_ref().is_some_and(|local| local.has_waiter_lease && local.granted.is_none()) => {
            let (refreshed, view) = tokio::join!(
                conn.keep_alive(request.own.waiter_lease),
                read_queue_for_claim(conn, &request.keys, &request.own)
            );
            refreshed_lease = refreshed?;
            view?
        }
        _ => read_queue_for_claim(conn, &request.keys, &request.own).await?,
    };
    if known.is_none() {
        count_empty_queue(cx, &view);
    }
    for _ in 0..MAX_ATTEMPTS {
        let found = view.find_claim(&request.own, claim.id)?;
        let (ahead, queued_at) = match found {
            Some((_, entry, value)) if value.is_granted() && value.mode == claim.share => {
                return Ok(Ok(repeat_grant(cx, &request, entry.lease, entry.created).await?));
            }
            Some((index, entry, value)) => {
                if value.mode != claim.share {
                    return Ok(Err(Rejection::OtherShare { stands: value.mode }));
                }
                if refreshed_lease.is_none() {
                    refreshed_lease = conn.keep_alive(request.own.waiter_lease).await?;
                    if refreshed_lease.is_none() {
                        view = read_queue_for_claim(conn, &request.keys, &request.own).await?;
                        continue;
                    }
                }
                (index, Some(entry.created))
            }
            None if view.has_tombstone => return Ok(Ok(claim_status(claim.id, State::Spent))),
            None => (view.entries.len(), None),
        };
        let modes = view.modes(ahead);
        if let Some(rejection) = mode_conflict(&modes, claim.share) {
            if queued_at.is_some() {
                // The conflicting claim arrived just before this one. A rejected claim must not stay in
                // the queue.
                withdraw(cx, &request).await?;
            }
            return Ok(Err(rejection));
        }
        let admitted = admit(&modes, claim.share) == Verdict::Admit;
        let next = match queued_at {
            Some(created) if admitted && view.no_cooldown() => {
                let term = refreshed_lease.and_then(|lease| lease.term);
                acquire_queued(cx, &request, &view, None, created, term).await?
            }
            None if admitted && view.no_cooldown() => acquire_free(cx, &request, &view).await?,
            None if claim.turn != QueuePolicy::Now => enqueue(cx, &request, &mut refreshed_lease).await?,
            _ => {
                if let Some((created, EtcdLease { term, .. })) = queued_at.zip(refreshed_lease) {
                    claims.set_position(
                        claim.id,
                        Position { mode: claim.share, created, refreshed: request.started, term },
                    );
                }
                return Ok(Ok(register_waiter(cx, &request, &view, queued_at.is_some(), ahead).await?));
            }
        };
        match next {
            Step::Done(status) => return Ok(Ok(status)),
            Step::Retry(Some(next)) => view = next,
            Step::Retry(None) => {
                refreshed_lease = None;
                view = read_queue_for_claim(conn, &request.keys, &request.own).await?;
            }
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
}

/// Registers a waiter and returns its status: waiting or in cooldown.
async fn register_waiter(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
    is_queued: bool,
    ahead: usize,
) -> Result<ClaimStatus> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let key = is_queued.then(|| own.key.clone());
    cx.waiters.register(&keys.queue, claim.id, Waiter::new(view, key, ahead, claim.share));
    let state = match active_cooldown(&cx.conn, view).await? {
        Some(cooldown) => State::Closed(cooldown),
        None => State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after: None },
    };
    Ok(claim_status(claim.id, state))
}

/// Adds the claim to the queue and returns the resulting view.
async fn enqueue(
    cx: &Context,
    request: &ClaimRequest<'_>,
    refreshed_lease: &mut Option<EtcdLease>,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, .. } = cx;
    // Record the lease before creating it, so that it is revoked even if the caller is cancelled.
    claims.update(claim.id, |local| local.has_waiter_lease = true);
    let etcd_lease = conn.grant(own.waiter_lease, WAITER_TTL.max(request.allowance)).await?;
    let read_ops = read_queue_ops(keys, &own.tombstone);
    let put_entry = put(&own.key, ClaimValue::waiting(claim).to_bytes(), etcd_lease.id);
    let txn = TxnRequest {
        compare: vec![absent(&own.key), absent(&own.tombstone)],
        success: std::iter::once(put_entry).chain(read_ops.clone()).collect(),
        failure: read_ops,
    };
    let mut result = match conn.txn(txn).await {
        Ok(result) => result,
        Err(failure) if failure.category() == Category::LeaseNotFound => return Ok(Step::Retry(None)),
        Err(failure) => return Err(failure),
    };
    if result.succeeded {
        result.skip();
    }
    *refreshed_lease = Some(etcd_lease);
    QueueView::parse(keys, &mut result).map(|view| Step::Retry(Some(view)))
}

/// Acquires a free lock, on the condition that no key has been added since `view` was read. Removed keys
/// do not matter, because they cannot make the lock unavailable.
async fn acquire_free(cx: &Context, request: &ClaimRequest<'_>, view: &QueueView) -> Result<Step> {
    let ClaimRequest { claim, own, .. } = request;
    let Context { conn, claims, tombstones, clock, .. } = cx;
    claims.update(claim.id, |local| local.has_lease = true);
    // The tombstone lease is cached for later claims. A client's first claim requests both leases
    // concurrently.
    let (etcd_lease, tombstone_lease) = tokio::join!(
        conn.grant(own.lease, claim.ttl),
        tombstones.lease(conn, clock, tombstone_ttl(claim.ttl))
    );
    let (etcd_lease, _) = (etcd_lease?, tombstone_lease?);
    acquire_with_lease(cx, request, view, etcd_lease).await
}

/// Like `acquire_free`, with the etcd lease already granted.
pub(crate) async fn acquire_with_lease(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
    etcd_lease: EtcdLease,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, tombstones, clock, .. } = cx;
    let EtcdLease { id: lease, mut ttl, term, .. } = etcd_lease;
    let tombstone_lease = tombstones.lease(conn, clock, tombstone_ttl(claim.ttl)).await?;
    let deferred = prepare_deferred_cooldowns(cx, claim, keys, own, lease, ttl).await?;
    let value = ClaimValue::waiting(claim).granted();
    let txn = TxnRequest {
        compare: [
            // The view had neither this claim's key nor a cooldown, and no key has been created since.
            none_created_after(&keys.queue, &keys.end, view.revision),
            absent(&own.tombstone),
        ]
        .into_iter()
        .chain(view.deferred_claims_exist())
        .collect(),
        success: [put(&own.key, value.to_bytes(), lease), put(&own.tombstone, Vec::new(), tombstone_lease)]
            .into_iter()
            .chain(deferred.puts)
            .collect(),
        failure: read_queue_ops(keys, &own.tombstone),
    };
    let Some(mut result) = tombstones.txn(conn, txn).await? else { return Ok(Step::Retry(None)) };
    if result.succeeded {
        if !is_confirmed(term, result.term) {
            let Some(confirmed) = refresh_and_confirm(conn, own, own.lease, result.revision).await? else {
                return Ok(Step::Retry(None));
            };
            ttl = confirmed;
        }
        let granted = record_grant(cx, request, result.revision, ttl, false, value)?;
        return Ok(Step::Done(claim_status(claim.id, State::Granted(granted))));
    }
    let view = QueueView::parse(keys, &mut result)?;
    if view.find_claim(own, claim.id)?.is_none() {
        // The lease is unused: a non-waiting claim ends here, and a queue entry uses a different lease.
        conn.revoke(own.lease).await?;
        revoke_deferred_leases(cx, own, claim.id).await?;
        claims.update(claim.id, |local| local.has_lease = false);
    }
    Ok(Step::Retry(Some(view)))
}

/// Acquires the lock for a waiter whose turn has come, on the condition that its queue entry still
/// exists. Having no claim ahead is not enough, because its own key may have expired. `assumed` is an
/// extra condition for state that was assumed instead of read.
pub(crate) async fn acquire_queued(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
    assumed: Option<Compare>,
    created: i64,
    term: Option<u64>,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, tombstones, clock, .. } = cx;
    let value = ClaimValue::waiting(claim).granted();
    if fault!("etcd_turn_not_confirmed") {
        let granted = record_grant(cx, request, created, SHORT_GRANT, true, value)?;
        return Ok(Step::Done(claim_status(claim.id, State::Granted(granted))));
    }
    // The waiter may die right after its grant, so it keeps the short lease until its first renewal. On a
    // slow link that lease would expire before the renewal, so the grant gets the full TTL at once.
    let short = request.allowance.is_zero();
    let full = async {
        if short {
            return Ok(None);
        }
        claims.update(claim.id, |local| local.has_lease = true);
        conn.grant(own.lease, claim.ttl).await.map(Some)
    };
    let (tombstone_lease, full) = tokio::join!(tombstones.lease(conn, clock, tombstone_ttl(claim.ttl)), full);
    let tombstone_lease = tombstone_lease?;
    let (lease, ttl, term) =
        full?.map_or((own.waiter_lease, WAITER_TTL, term), |full| (full.id, full.ttl, full.term));
    let deferred = prepare_deferred_cooldowns(cx, claim, keys, own, lease, ttl).await?;
    let mut compare = vec![created_at(&own.key, created), absent(&own.tombstone)];
    compare.extend(no_new_cooldown(keys, view).into_iter().chain(assumed));
    let mut success =
        vec![put(&own.key, value.to_bytes(), lease), put(&own.tombstone, Vec::new(), tombstone_lease)];
    success.extend(deferred.puts);
    let txn = TxnRequest { compare, success, failure: read_queue_ops(keys, &own.tombstone) };
    let Some(mut result) = tombstones.txn(conn, txn).await? else { return Ok(Step::Retry(None)) };
    if result.succeeded {
        // The lease was refreshed after the request started, so the TTL can count from that start.
        if !is_confirmed(term, result.term) && refresh_and_confirm(conn, own, lease, created).await?.is_none()
        {
            return Ok(Step::Retry(None));
        }
        let ttl = if short { SHORT_GRANT.min(claim.ttl.max(Duration::from_millis(1))) } else { ttl };
        let granted = record_grant(cx, request, created, ttl, true, value)?;
        claims.update(claim.id, |local| local.granted.iter_mut().for_each(|granted| granted.short = short));
        return Ok(Step::Done(claim_status(claim.id, State::Granted(granted))));
    }
    QueueView::parse(keys, &mut result).map(|view| Step::Retry(Some(view)))
}

/// Records a grant. Fails if the cluster's revision has gone backwards.
pub(crate) fn record_grant(
    cx: &Context,
    request: &ClaimRequest<'_>,
    created: i64,
    ttl: Duration,
    short: bool,
    value: ClaimValue,
) -> Result<Grant> {
    let ClaimRequest { claim, keys, own, started, highest_seen, .. } = request;
    let Context { conn, claims, waiters, .. } = cx;
    // A waiter's token can legitimately be older than revisions seen since, so check the cluster's
    // revision instead.
    let rolled_back = if short { conn.revision() < conn.highest() } else { created <= *highest_seen };
    let Some(token) = token_from_revision(created).filter(|_| !rolled_back) else {
        return Err(Failure::new(
            StoreErrorKind::Protocol,
            format!(
                "the cluster revision went back from {highest_seen} to {created}: it was restored from a snapshot"
            ),
        )
        .help("tokens would decrease: stop the clients that use them, or restore with --bump-revision")
        .unknown());
    };
    let until = started.after(ttl);
    let granted = LocalGrant { created, since: *started, until, short, value };
    claims.update(claim.id, |local| local.granted = Some(granted));
    waiters.unregister(&keys.queue, &own.key, claim.id);
    waiters.track_held(&own.key);
    start_watch(cx);
    Ok(Grant { token, tokens: 1, ttl })
}

/// Repeats an existing grant with its remaining TTL.
async fn repeat_grant(
    cx: &Context,
    request: &ClaimRequest<'_>,
    lease: i64,
    created: i64,
) -> Result<ClaimStatus> {
    let ClaimRequest { claim, own, started, .. } = request;
    let known = cx.claims.granted(claim.id).map(|granted| (granted.created, granted.until.since(*started)));
    let (created, ttl) = match known {
        // If the locally known deadline has passed, only another process can have renewed the lease, so
        // ask the cluster.
        Some((created, left)) if !left.is_zero() => (created, left),
        _ => match confirmed_ttl(&cx.conn, own, lease, created).await? {
            Some(left) => (created, if lease == own.waiter_lease { left.min(SHORT_GRANT) } else { left }),
            None => return Ok(claim_status(claim.id, State::Spent)),
        },
    };
    let Some(token) = token_from_revision(created) else {
        return Err(Failure::malformed("a revision is not a valid token"));
    };
    let grant = Grant { token, tokens: 1, ttl };
    Ok(claim_status(claim.id, State::Granted(grant)))
}

/// Removes the queue entry of a rejected claim.
async fn withdraw(cx: &Context, request: &ClaimRequest<'_>) -> Result<()> {
    cx.conn.revoke(request.own.waiter_lease).await?;
    cx.claims.forget(request.claim.id);
    Ok(())
}

/// The result of one step of a claim.
pub(crate) enum Step {
    /// The claim's status is known.
    Done(ClaimStatus),
    /// Evaluate the claim again, with this view or a newly read one.
    Retry(Option<QueueView>),
}
