//! Claims: read the queue, apply the admission rule, and write on the condition that what was read is still
//! true.

pub(crate) mod batch;
mod cold;
pub(crate) mod fresh;

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::store_support::claim_status;
use leasehold_core::{
    BootTime, Claim, ClaimKind, ClaimStatus, Grant, LockDelay, Op, QueuePolicy, Rejection,
    Result as StoreResult, SHORT_GRANT, State, StoreErrorKind, Verdict, WAITER_TTL, admit, fault,
};

use crate::conn::client::{EtcdLease, is_confirmed};
use crate::conn::proto::{Compare, TxnRequest};
use crate::conn::txn::{absent, created_at, modified_at, none_created_after, none_created_before, put};
use crate::error::{Failure, Result};
use crate::ops::confirm::{confirmed_ttl, refresh_and_confirm};
use crate::ops::cooldown::{no_new_cooldown, prepare_deferred_cooldowns, revoke_deferred_leases};
use crate::schema::keys::{ClaimKeys, LockKeys};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::{EntryLease, LocalGrant, Position};
use crate::state::leases::{WAITER_WINDOW, tombstone_ttl};
use crate::state::queue::{
    QueueView, active_cooldown, read_queue_for_claim, read_queue_ops, token_from_revision,
};
use crate::state::waiters::{Waiter, WaiterState};
use crate::watch::stream::start_watch;

/// How many times a claim is evaluated again after concurrent changes to the queue. Queued claims cannot be
/// overtaken, so only a non-waiting claim under heavy contention can reach this limit.
const MAX_ATTEMPTS: usize = 16;

/// A claim's status, or the reason why it is not accepted.
pub(crate) type Outcome = Result<ClaimStatus, Rejection>;

/// The context of a claim request in progress.
#[derive(Clone)]
pub(crate) struct ClaimRequest<'a> {
    pub(crate) claim: &'a Claim,
    pub(crate) keys: LockKeys,
    pub(crate) own: ClaimKeys,
    /// The time just before the first request was sent.
    pub(crate) started: BootTime,
    /// The highest revision seen at that time.
    pub(crate) highest_seen: i64,
    pub(crate) kind: ClaimKind,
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
            kind: ClaimKind::Ordinary,
        }
    }

    /// Converts the request's result to the one that the caller gets.
    pub(crate) fn public_result(&self, cx: &Context, outcome: Result<Outcome>) -> StoreResult<ClaimStatus> {
        let outcome = outcome.map_err(cx.error_for(Op::Claim, Some(&self.claim.name)))?;
        outcome.map_err(|rejection| rejection.into_error(&cx.settings.label, self.claim))
    }
}

/// Submits or resubmits a claim and returns its status.
pub(crate) async fn submit_claim(cx: &Context, request: &ClaimRequest<'_>) -> Result<Outcome> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, .. } = cx;
    let known = claims.get(claim.id);
    let waiting = known.as_ref().filter(|local| local.granted.is_none());
    // Resubmitting a claim refreshes its queue entry.
    let mut refreshed_lease = None;
    let step = match waiting.and_then(|local| local.position) {
        Some(position) => resume_at(cx, request, position, &mut refreshed_lease).await?,
        None if claim.anchored && !cx.has_claimed.swap(true, Ordering::Relaxed) && known.is_none() => {
            Box::pin(cold::read_and_acquire(cx, request)).await?
        }
        None => Step::Retry(None),
    };
    let view = match step {
        Step::Done(status) => return Ok(Ok(status)),
        Step::Retry(Some(view)) => view,
        Step::Retry(None) if waiting.is_some_and(|local| local.has_waiter_lease) => {
            let (refreshed, view) =
                tokio::join!(conn.keep_alive(own.waiter_lease), read_queue_for_claim(conn, keys, own));
            refreshed_lease = refreshed?;
            view?
        }
        Step::Retry(None) => read_queue_for_claim(conn, keys, own).await?,
    };
    if known.is_none() {
        cx.contention.record(!view.entries.is_empty() || !view.no_cooldown());
    }
    evaluate(cx, request, view, refreshed_lease).await
}

/// Takes a waiter's next step without reading the queue first, if the watch shows what that step is. A wrong
/// guess only costs time, because the write is conditional and reads the queue.
async fn resume_at(
    cx: &Context,
    request: &ClaimRequest<'_>,
    position: Position,
    refreshed_lease: &mut Option<EtcdLease>,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, started, kind, .. } = request;
    if position.mode != claim.lock_mode || claim.lock_delay != LockDelay::NONE {
        return Ok(Step::Retry(None));
    }
    match (cx.waiters.state(&keys.queue, claim.id), position.lease) {
        // A short grant stays on the entry's lease, which must outlive it. A woken waiter's grant leaves that lease.
        (_, EntryLease::Own { refreshed, .. })
            if *kind != ClaimKind::Woken
                && started.since(refreshed) > WAITER_WINDOW
                && !fault!("etcd_grants_on_stale_entry") =>
        {
            Ok(Step::Retry(None))
        }
        (Some(WaiterState::Ready { first: true }), _) => {
            let first = none_created_before(&keys.queue, &keys.end, position.created);
            let conditions = vec![absent(&own.tombstone), first];
            acquire_queued(cx, request, &QueueView::default(), conditions, position).await
        }
        (Some(WaiterState::Ready { .. }), _) | (_, EntryLease::Own { .. }) => Ok(Step::Retry(None)),
        (_, EntryLease::Shared) => enqueue(cx, request, Some(position.created), refreshed_lease).await,
    }
}

/// Applies the admission rule to `view` and acts on the result, until the claim's status is known.
/// `refreshed_lease` is a waiting lease that this request has already obtained or refreshed.
async fn evaluate(
    cx: &Context,
    request: &ClaimRequest<'_>,
    mut view: QueueView,
    mut refreshed_lease: Option<EtcdLease>,
) -> Result<Outcome> {
    let ClaimRequest { claim, keys, own, started, .. } = request;
    let Context { conn, claims, .. } = cx;
    let is_try = claim.queue_policy == QueuePolicy::Now;
    let mut try_guard = None;
    let mut has_lost_race = false;
    for attempt in 0..MAX_ATTEMPTS {
        let (ahead, position) = match view.find_claim(own, claim.id)? {
            Some((_, entry, value)) if value.is_granted() && value.mode == claim.lock_mode => {
                // A key that is on a holders' lease has its full TTL, which a move could shorten.
                let waiting = claims
                    .get(claim.id)
                    .filter(|local| local.granted.is_none() && local.shared_lease != Some(entry.lease));
                let position = waiting.and_then(|local| local.position).filter(|position| {
                    matches!(position.lease, EntryLease::Shared) && !own.owns_lease(entry.lease)
                });
                let Some(position) = position else {
                    return Ok(Ok(repeat_grant(cx, request, entry.lease, entry.created).await?));
                };
                // The release of an older client may have granted the lock, on a lease that is about to expire.
                let unchanged = vec![modified_at(&own.key, entry.modified)];
                view = match acquire_queued(cx, request, &view, unchanged, position).await? {
                    Step::Done(status) => return Ok(Ok(status)),
                    Step::Retry(Some(next)) => next,
                    Step::Retry(None) => read_queue_for_claim(conn, keys, own).await?,
                };
                continue;
            }
            Some((_, _, value)) if value.mode != claim.lock_mode => {
                return Ok(Err(Rejection::OtherShare { stands: value.mode }));
            }
            Some((index, entry, _)) => {
                refreshed_lease = refreshed_lease.filter(|lease| lease.id == entry.lease);
                let mut lease = EntryLease::Shared;
                if entry.lease == own.waiter_lease {
                    if refreshed_lease.is_none() {
                        refreshed_lease = conn.keep_alive(own.waiter_lease).await?;
                    }
                    let Some(EtcdLease { term, .. }) = refreshed_lease else {
                        view = read_queue_for_claim(conn, keys, own).await?;
                        continue;
                    };
                    lease = EntryLease::Own { refreshed: *started, term };
                }
                (index, Some(Position { mode: claim.lock_mode, created: entry.created, lease }))
            }
            None if view.has_tombstone => return Ok(Ok(claim_status(claim.id, State::Spent))),
            None => (view.entries.len(), None),
        };
        let admitted = admit(&view.modes(ahead), claim.lock_mode) == Verdict::Admit && view.no_cooldown();
        if admitted && is_try && position.is_none() && try_guard.is_none() {
            let mutex = cx.tries.mutex(&claim.name);
            try_guard = mutex.clone().try_lock_owned().ok();
            if try_guard.is_none() {
                // Once the lock is busy, the remaining tries can read that concurrently.
                try_guard = Some(mutex.lock_owned().await).filter(|was_busy| !**was_busy || attempt > 0);
                view = read_queue_for_claim(conn, keys, own).await?;
                continue;
            }
        }
        try_guard.iter_mut().for_each(|was_busy| **was_busy = !admitted);
        let next = match position {
            Some(position) if admitted => {
                acquire_queued(cx, request, &view, vec![absent(&own.tombstone)], position).await?
            }
            None if admitted && (is_try || !has_lost_race) => {
                let step = acquire_free(cx, request, &view, None).await?;
                // Concurrent readers would keep failing each other's condition. Joining the queue has none.
                has_lost_race = matches!(step, Step::Retry(Some(_)));
                step
            }
            None if !is_try => enqueue(cx, request, None, &mut refreshed_lease).await?,
            Some(Position { created, .. }) if refreshed_lease.is_none() => {
                enqueue(cx, request, Some(created), &mut refreshed_lease).await?
            }
            _ => {
                if let Some(position) = position {
                    claims.set_position(claim.id, position);
                }
                return Ok(Ok(register_waiter(cx, request, &view, position.is_some(), ahead).await?));
            }
        };
        match next {
            Step::Done(status) => return Ok(Ok(status)),
            Step::Retry(Some(next)) => view = next,
            Step::Retry(None) => {
                refreshed_lease = None;
                view = read_queue_for_claim(conn, keys, own).await?;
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
    cx.waiters.register(&keys.queue, claim.id, Waiter::new(view, key, ahead, claim.lock_mode));
    let state = match active_cooldown(&cx.conn, view).await? {
        Some(cooldown) => State::Closed(cooldown),
        None => State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after: None },
    };
    Ok(claim_status(claim.id, state))
}

/// Adds the claim to the queue on its own waiting lease, or moves the entry that was `created` at that revision
/// to this lease. Returns the resulting view.
async fn enqueue(
    cx: &Context,
    request: &ClaimRequest<'_>,
    created: Option<i64>,
    refreshed_lease: &mut Option<EtcdLease>,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, leases, .. } = cx;
    // Record the lease before creating it, so that it is revoked even if the caller is cancelled.
    claims.update(claim.id, |local| local.has_waiter_lease = true);
    let etcd_lease = conn.grant(own.waiter_lease, WAITER_TTL.max(request.kind.allowance())).await?;
    let Some(mut result) = leases.txn(enqueue_txn(request, created, etcd_lease.id)).await? else {
        return Ok(Step::Retry(None));
    };
    if result.succeeded {
        result.skip();
    }
    *refreshed_lease = Some(etcd_lease);
    QueueView::parse(keys, &mut result).map(|view| Step::Retry(Some(view)))
}

/// Builds the transaction that writes a queue entry and reads the queue. Every grant to a waiter writes the
/// tombstone, so a late copy cannot overwrite one.
fn enqueue_txn(request: &ClaimRequest<'_>, created: Option<i64>, lease: i64) -> TxnRequest {
    let ClaimRequest { claim, keys, own, .. } = request;
    let read_ops = read_queue_ops(keys, &own.tombstone);
    let put_entry = put(&own.key, ClaimValue::waiting(claim).to_bytes(), lease);
    TxnRequest {
        compare: vec![created_at(&own.key, created.unwrap_or(0)), absent(&own.tombstone)],
        success: std::iter::once(put_entry).chain(read_ops.clone()).collect(),
        failure: read_ops,
    }
}

/// Acquires a free lock, on the condition that no key has been added since `view` was read. Removed keys
/// do not matter, because they cannot make the lock unavailable. `granted` is the claim's lease, if this request has
/// just created it.
async fn acquire_free(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
    granted: Option<EtcdLease>,
) -> Result<Step> {
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, leases, .. } = cx;
    claims.update(claim.id, |local| local.has_lease = true);
    // The tombstone lease is cached for later claims. A client's first claim requests both leases
    // concurrently.
    let grant =
        async { if let Some(lease) = granted { Ok(lease) } else { conn.grant(own.lease, claim.ttl).await } };
    let (etcd_lease, tombstone_lease) = tokio::join!(grant, leases.for_tombstone(tombstone_ttl(claim.ttl)));
    let EtcdLease { id: lease, mut ttl, term, .. } = etcd_lease?;
    let tombstone_lease = tombstone_lease?;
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
    let Some(mut result) = leases.txn(txn).await? else { return Ok(Step::Retry(None)) };
    if result.succeeded {
        if !is_confirmed(term, result.term) {
            let Some(confirmed) = refresh_and_confirm(conn, own, own.lease, result.revision).await? else {
                return Ok(Step::Retry(None));
            };
            ttl = confirmed;
        }
        let granted = record_grant(cx, request, result.revision, ttl, false, lease)?;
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
/// exists. Having no claim ahead is not enough, because its own key may have expired. `conditions` must
/// stop a late copy of the request, and cover any state that was assumed instead of read.
async fn acquire_queued(
    cx: &Context,
    request: &ClaimRequest<'_>,
    view: &QueueView,
    conditions: Vec<Compare>,
    position: Position,
) -> Result<Step> {
    let created = position.created;
    let ClaimRequest { claim, keys, own, .. } = request;
    let Context { conn, claims, leases, .. } = cx;
    let value = ClaimValue::waiting(claim).granted();
    if fault!("etcd_grant_not_confirmed") {
        let granted = record_grant(cx, request, created, SHORT_GRANT, true, own.waiter_lease)?;
        return Ok(Step::Done(claim_status(claim.id, State::Granted(granted))));
    }
    // The waiter may be about to die, so it keeps a short lease until its first renewal. One that has just been woken
    // gets the full TTL at once, and so does one on a slow link, where the short lease would expire too soon.
    let is_woken = request.kind == ClaimKind::Woken;
    let short = !is_woken && request.kind.allowance().is_zero();
    let lease = async {
        let EtcdLease { id, ttl, term, .. } = match position.lease {
            _ if is_woken && claim.lock_delay == LockDelay::NONE && !claim.anchored => {
                let shared = leases.for_holder(claim.ttl, Duration::ZERO).await?;
                claims.update(claim.id, |local| local.shared_lease = Some(shared.id));
                shared
            }
            _ if !short => {
                claims.update(claim.id, |local| local.has_lease = true);
                conn.grant(own.lease, claim.ttl).await?
            }
            // The entry's lease may be about to expire, so the key moves to the current one.
            EntryLease::Shared => leases.for_waiter().await?,
            EntryLease::Own { term, .. } => return Ok((own.waiter_lease, WAITER_TTL, term)),
        };
        Result::Ok((id, ttl, term))
    };
    let (tombstone_lease, lease) = tokio::join!(leases.for_tombstone(tombstone_ttl(claim.ttl)), lease);
    let tombstone_lease = tombstone_lease?;
    let (lease, ttl, term) = lease?;
    let deferred = prepare_deferred_cooldowns(cx, claim, keys, own, lease, ttl).await?;
    let mut compare = vec![created_at(&own.key, created)];
    compare.extend(no_new_cooldown(keys, view).into_iter().chain(conditions));
    let mut success =
        vec![put(&own.key, value.to_bytes(), lease), put(&own.tombstone, Vec::new(), tombstone_lease)];
    success.extend(deferred.puts);
    let txn = TxnRequest { compare, success, failure: read_queue_ops(keys, &own.tombstone) };
    let Some(mut result) = leases.txn(txn).await? else { return Ok(Step::Retry(None)) };
    if result.succeeded {
        // The lease was refreshed after the request started, so the TTL can count from that start.
        if !is_confirmed(term, result.term) && refresh_and_confirm(conn, own, lease, created).await?.is_none()
        {
            return Ok(Step::Retry(None));
        }
        let ttl = if short { claim.ttl.clamp(Duration::from_millis(1), SHORT_GRANT) } else { ttl };
        let granted = record_grant(cx, request, created, ttl, true, lease)?;
        return Ok(Step::Done(claim_status(claim.id, State::Granted(granted))));
    }
    QueueView::parse(keys, &mut result).map(|view| Step::Retry(Some(view)))
}

/// Records a grant whose key is on the etcd lease `lease`. Fails if the cluster's revision has gone backwards.
fn record_grant(
    cx: &Context,
    request: &ClaimRequest<'_>,
    created: i64,
    ttl: Duration,
    was_queued: bool,
    lease: i64,
) -> Result<Grant> {
    let ClaimRequest { claim, keys, own, started, highest_seen, .. } = request;
    let Context { conn, claims, waiters, .. } = cx;
    // A waiter's token can legitimately be older than revisions seen since, so check the cluster's
    // revision instead.
    let rolled_back = if was_queued { conn.revision() < conn.highest() } else { created <= *highest_seen };
    let Some(token) = token_from_revision(created).filter(|_| !rolled_back) else {
        return Err(Failure::new(
            StoreErrorKind::Protocol,
            format!(
                "the cluster revision went back from {highest_seen} to {created}: it was rebuilt or restored from a snapshot"
            ),
        )
        .help("restore with --bump-revision; or reset the highest token at each resource that checks them, and restart this program")
        .unknown());
    };
    let must_move = lease != own.lease;
    let granted = LocalGrant {
        created,
        since: *started,
        until: started.after(ttl),
        must_move,
        fresh: must_move && !was_queued,
        value: ClaimValue::waiting(claim).granted(),
    };
    claims.update(claim.id, |local| local.granted = Some(granted));
    waiters.unregister(&keys.queue, &own.key, claim.id);
    waiters.track_held(&own.key, conn.revision());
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
            Some(left) => (created, if lease == own.lease { left } else { left.min(SHORT_GRANT) }),
            None => return Ok(claim_status(claim.id, State::Spent)),
        },
    };
    let Some(token) = token_from_revision(created) else {
        return Err(Failure::malformed("a revision is not a valid token"));
    };
    let grant = Grant { token, tokens: 1, ttl };
    Ok(claim_status(claim.id, State::Granted(grant)))
}

/// The result of one step of a claim.
enum Step {
    /// The claim's status is known.
    Done(ClaimStatus),
    /// Evaluate the claim again, with this view or a newly read one.
    Retry(Option<QueueView>),
}
