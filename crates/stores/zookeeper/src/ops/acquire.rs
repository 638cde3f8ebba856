//! Claims: create a node at the end of the queue, then apply the admission rule to the nodes ahead of it.

mod new_lock;
mod no_wait;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, TryFutureExt as _, join};
use leasehold_core::store_support::claim_status;
use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimKind, ClaimStatus, Grant, LockName, QueuePolicy, Rejection, State,
    StoreErrorKind, TOMBSTONE_TTL, Verdict, admit, fault,
};

use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, Stat};
use crate::error::{Failure, Result};
use crate::ops::acquire::new_lock::create_with_directory;
use crate::ops::acquire::no_wait::{
    MAX_SEQUENCE_RACES, create_with_number, next_number, read_queue_and_next_number,
};
use crate::ops::confirm::plan_confirmation;
use crate::ops::cooldown::write_deferred_cooldown;
use crate::ops::expire::{delete_own_nodes, start_expiry_task};
use crate::ops::release::delete_claim_nodes;
use crate::ops::short_grant::short_grant_end;
use crate::schema::node::{MAX_QUEUE_LENGTH, node_prefix};
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::{LocalClaim, LocalGrant, Node};
use crate::state::queue::{
    QueueView, active_cooldown, read_queue, read_queue_after_write, read_queue_and_tombstone,
    token_from_zxid, token_of,
};
use crate::state::relocate::{move_claim, move_to_waiter_session};
use crate::state::size::{Outline, check_size};

/// How many times a claim is retried after its directory or its queue entry disappeared.
const MAX_ATTEMPTS: usize = MAX_SEQUENCE_RACES + 8;
/// After this many consecutive claims had to wait, the next one is expected to wait too.
const MIN_WAIT_STREAK: usize = 2;

/// The result of one step of a claim.
enum Step {
    Done(ClaimStatus),
    Rejected(Rejection),
    /// The claim must be evaluated again, usually because its queue entry is gone.
    Retry,
}

/// Where a claim's node is to be created.
#[derive(Clone, Copy)]
enum Placement {
    /// In a new directory.
    First,
    /// With this sequence number or not at all, for a non-waiting claim.
    Numbered(u32),
    Last,
}

/// A claim's new node, and what was read after its creation.
struct Created {
    stat: Stat,
    view: QueueView,
    has_tombstone: bool,
}

/// Submits or resubmits a claim and returns its status.
pub(crate) async fn submit_claim(
    cx: &Arc<Context>,
    claim: &Claim,
    kind: ClaimKind,
) -> Result<Result<ClaimStatus, Rejection>> {
    cx.slow_link.store(!kind.allowance().is_zero(), Ordering::Relaxed);
    if cx.multi_read.count_claim() {
        let cx = cx.clone();
        tokio::spawn(async move { cx.multi_read.probe(&cx.sessions.connector).await });
    }
    let outcome = evaluate(cx, claim, kind).await;
    // Restart the queue entry's timer, so that a slow request does not use up the caller's time to
    // resubmit.
    cx.claims.refresh(claim.id, cx.clock.now());
    cx.claims.set_allowance(claim.id, kind.allowance());
    outcome
}

async fn evaluate(
    cx: &Arc<Context>,
    claim: &Claim,
    kind: ClaimKind,
) -> Result<Result<ClaimStatus, Rejection>> {
    let started = cx.clock.now();
    start_expiry_task(cx);
    for attempt in 0..MAX_ATTEMPTS {
        cx.claims.refresh(claim.id, cx.clock.now());
        match cx.claims.expiring(claim.id) {
            None => {}
            Some(Some(_)) => return Ok(Ok(claim_status(claim.id, State::Spent))),
            Some(None) => {
                let message = "the waiter's queue position expired and is being removed";
                return Err(Failure::new(StoreErrorKind::Unavailable, message));
            }
        }
        if cx.claims.has_ended(claim.id) {
            return Ok(Ok(claim_status(claim.id, State::Spent)));
        }
        // Keep the queue entry from expiring while a slow request is in flight.
        let _position_guard = cx.claims.keep_position(claim.id);
        let next = match cx.claims.get(claim.id) {
            None => submit_new(cx, claim, attempt, started).await?,
            Some(local) if local.session.has_ended() => {
                // The node is removed with its session, so a granted lease is lost.
                if local.granted.is_some() {
                    delete_own_nodes(cx, claim.id, &local).await?;
                    mark_spent(cx, claim);
                } else {
                    delete_orphans(cx, &claim.name, claim.id).await?;
                }
                Step::Retry
            }
            Some(local) => resubmit(cx, claim, kind, &local, started).await?,
        };
        match next {
            Step::Done(status) => return Ok(Ok(status)),
            Step::Rejected(rejection) => return Ok(Err(rejection)),
            Step::Retry => {}
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
}

/// Marks the claim's id as spent, so that this client never grants it again.
fn mark_spent(cx: &Context, claim: &Claim) {
    cx.claims.end(claim.id, cx.clock.now(), claim.ttl + TOMBSTONE_TTL);
    cx.sessions.forget(claim.id);
}

/// Submits a claim that has no known node.
async fn submit_new(cx: &Arc<Context>, claim: &Claim, attempt: usize, started: BootTime) -> Result<Step> {
    let session = initial_session(cx, claim).await?;
    let is_try = claim.queue_policy == QueuePolicy::Now;
    // A non-waiting claim checks first, so that it never appears in the queue if it cannot succeed.
    let guesses = attempt == 0 && !is_try && cx.checked.is_likely_new(&claim.name, started);
    let outline = if guesses { Outline::New } else { check_size(cx, &session, &claim.name).await? };
    let numbered = |number| {
        let insists = attempt < MAX_SEQUENCE_RACES && !fault!("zookeeper_try_joins_queue");
        if insists { Placement::Numbered(number) } else { Placement::Last }
    };
    let placement = match outline {
        Outline::New if attempt == 0 => Placement::First,
        Outline::Free(queue) if is_try => numbered(next_number(&queue)),
        Outline::New | Outline::Unknown if is_try => {
            let (view, number) = read_queue_and_next_number(cx, &session, &claim.name).await?;
            if view.position_of(claim.id).is_none()
                && let Some(next) = blocked_by(cx, &session, claim, &view, view.entries.len()).await?
            {
                let local = LocalClaim::new(session, cx.paths.queue(&claim.name), claim.lock_mode, started);
                cx.claims.insert(claim.id, local);
                return Ok(next);
            }
            numbered(number)
        }
        Outline::New | Outline::Free(_) | Outline::Unknown => Placement::Last,
    };
    // Record the node before creating it, so that cleanup looks for it even if the caller is cancelled.
    let queue = cx.paths.queue(&claim.name);
    let value = Some(session.claim_value(claim));
    let local =
        LocalClaim { sent: true, value, ..LocalClaim::new(session.clone(), queue, claim.lock_mode, started) };
    let _position_guard = local.position_guard.clone();
    cx.claims.insert(claim.id, local);
    enqueue(cx, claim, &session, placement, started).await
}

/// Creates the claim's node and reads the queue in one round trip. A non-waiting claim passes the
/// sequence `number` that the node must get. Returns `None` if there is no node.
async fn create_in_queue(
    cx: &Context,
    session: &Session,
    claim: &Claim,
    number: Option<u32>,
) -> Result<Option<Created>> {
    let queue = cx.paths.queue(&claim.name);
    let path = format!("{queue}/{}", node_prefix(claim.id, claim.lock_mode));
    let create_mode = CreateMode::EphemeralSequential.with_acls(session.acls());
    let client = session.client();
    let data = session.first_value(claim).to_bytes();
    // A release of an unknown id writes a tombstone and then reads the queue. A claim does the opposite,
    // so at least one sees the other.
    let created = match number {
        Some(number) => Either::Left(create_with_number(session, &path, number, &data)),
        None => Either::Right(client.create(&path, &data, &create_mode).map_ok(|(stat, _)| Some(stat))),
    };
    let read = read_queue_and_tombstone(cx, session, &claim.name, Some(claim.id));
    let (created, read) = join(session.try_call(created), read).await;
    match created? {
        Ok(Some(stat)) => read.map(|(view, has_tombstone)| Some(Created { stat, view, has_tombstone })),
        Ok(None) => Ok(None),
        Err(Error::NoNode) => {
            let container = CreateMode::Container.with_acls(session.acls());
            session.call(client.mkdir(&queue, &container)).await.map(|()| None)
        }
        Err(error) => Err(error.into()),
    }
}

/// Creates the claim's node, and evaluates the claim at that position.
async fn enqueue(
    cx: &Arc<Context>,
    claim: &Claim,
    session: &Arc<Session>,
    placement: Placement,
    started: BootTime,
) -> Result<Step> {
    let queue = cx.paths.queue(&claim.name);
    let sent = cx.clock.now();
    let created = match placement {
        Placement::First => create_with_directory(cx, session, claim).await?,
        Placement::Numbered(number) => create_in_queue(cx, session, claim, Some(number)).await?,
        Placement::Last => create_in_queue(cx, session, claim, None).await?,
    };
    let Some(Created { stat, view, has_tombstone }) = created else { return start_over(cx, claim) };
    session.record_write(sent);
    // If an earlier attempt with a lost response created a node, that node comes first and is the claim's
    // position.
    let Some(ahead) = view.position_of(claim.id) else {
        // Another client has already deleted the node.
        return start_over(cx, claim);
    };
    let path = format!("{queue}/{}", view.entries[ahead].node);
    if has_tombstone && !fault!("zookeeper_no_tombstone") {
        return withdraw_spent(cx, claim, session, &view).await;
    }
    if view.positions_of(claim.id).count() > 1 {
        return adopt(cx, claim, session, None, &view).await;
    }
    let node = Node { path, token: token_from_zxid(stat.czxid)? };
    if let Some(next) = blocked_by(cx, session, claim, &view, ahead).await? {
        if claim.queue_policy == QueuePolicy::Now {
            session.delete(&node.path).await?;
            cx.claims.insert(claim.id, without_node(cx, claim)?);
            return Ok(next);
        }
        record_node(cx, claim, node.clone());
        cx.wait_streak.fetch_add(1, Ordering::Relaxed);
        return Ok(next);
    }
    cx.wait_streak.store(0, Ordering::Relaxed);
    if claim.seen.is_some_and(|seen| node.token <= seen) {
        session.delete(&node.path).await?;
        return Err(Failure::tokens_went_back(node.token));
    }
    record_node(cx, claim, node.clone());
    if session.waiters_only {
        return acquire_by_move(cx, claim, session, &node, started).await;
    }
    let step = record_grant(cx, claim, session, node, sent, started).await?;
    plan_confirmation(cx, claim);
    Ok(step)
}

/// Deletes the nodes of a claim that was released before they were created.
async fn withdraw_spent(cx: &Context, claim: &Claim, session: &Session, view: &QueueView) -> Result<Step> {
    delete_claim_nodes(cx, session, &claim.name, view, claim.id).await?;
    mark_spent(cx, claim);
    Ok(Step::Done(claim_status(claim.id, State::Spent)))
}

/// Forgets the claim's local state, so that the next attempt starts afresh.
fn start_over(cx: &Context, claim: &Claim) -> Result<Step> {
    cx.claims.forget(claim.id);
    Ok(Step::Retry)
}

fn without_node(cx: &Context, claim: &Claim) -> Result<LocalClaim> {
    let local = cx
        .claims
        .get(claim.id)
        .ok_or_else(|| Failure::new(StoreErrorKind::Unavailable, "the claim was released"))?;
    Ok(LocalClaim { node: None, sent: false, ..local })
}

/// Records the claim's node, unless the claim has been released.
fn record_node(cx: &Context, claim: &Claim, node: Node) {
    let _ = cx.claims.update(claim.id, |local| local.node = Some(node));
}

/// Evaluates a known claim again.
async fn resubmit(
    cx: &Context,
    claim: &Claim,
    kind: ClaimKind,
    local: &LocalClaim,
    started: BootTime,
) -> Result<Step> {
    let session = &local.session;
    let Some(node) = &local.node else {
        // The response was lost, or this was a non-waiting claim.
        let view = read_queue_after_write(cx, session, &claim.name).await?;
        if view.position_of(claim.id).is_none() {
            return start_over(cx, claim);
        }
        // The read of the tombstone was lost with the response.
        if session.stat(&cx.paths.tombstone(claim.id)).await?.is_some() && !fault!("zookeeper_no_tombstone") {
            return withdraw_spent(cx, claim, session, &view).await;
        }
        return adopt(cx, claim, session, local.from.as_ref(), &view).await;
    };
    if local.mode != claim.lock_mode {
        return Ok(Step::Rejected(Rejection::OtherShare { stands: local.mode }));
    }
    if local.granted.is_some() {
        return repeat_grant(cx, claim, local, node, started).await;
    }
    if local.first == Some(node.token) {
        return acquire_queued(cx, claim, kind, session, node, started).await;
    }
    let view = read_queue(cx, session, &claim.name).await?;
    let Some(ahead) = view.position_of(claim.id) else {
        return start_over(cx, claim);
    };
    if let Some(next) = blocked_by(cx, session, claim, &view, ahead).await? {
        if claim.queue_policy == QueuePolicy::Now {
            session.delete(&node.path).await?;
            cx.claims.insert(claim.id, without_node(cx, claim)?);
            return Ok(next);
        }
        return Ok(if move_to_waiter_session(cx, claim.id).await? { next } else { start_over(cx, claim)? });
    }
    acquire_queued(cx, claim, kind, session, node, started).await
}

/// Grants the lock to a waiter that a listing has shown to be unblocked.
async fn acquire_queued(
    cx: &Context,
    claim: &Claim,
    kind: ClaimKind,
    session: &Arc<Session>,
    node: &Node,
    started: BootTime,
) -> Result<Step> {
    if let Some(until) = short_grant_end(cx, claim, kind, session, started) {
        return Ok(grant_until(cx, claim, node, until, started));
    }
    if session.waiters_only && !fault!("zookeeper_grant_not_confirmed") {
        return acquire_by_move(cx, claim, session, node, started).await;
    }
    // This server may lag: the node may be gone and the next waiter may hold the lock. Confirm with a
    // write.
    let sent = cx.clock.now();
    if !fault!("zookeeper_grant_not_confirmed") && !confirm_turn(claim, session, node).await? {
        return start_over(cx, claim);
    }
    record_grant(cx, claim, session, node.clone(), sent, started).await
}

/// Gives a waiter's node the value of a holder. Returns whether the node exists.
async fn confirm_turn(claim: &Claim, session: &Session, node: &Node) -> Result<bool> {
    let value = ClaimValue { token: Some(node.token), ..session.claim_value(claim) };
    session.write(&node.path, &value.to_bytes()).await
}

/// Adopts a claim's node after a lost response, if it belongs to this session or to the one it was being
/// moved from.
async fn adopt(
    cx: &Context,
    claim: &Claim,
    session: &Arc<Session>,
    from: Option<&Arc<Session>>,
    view: &QueueView,
) -> Result<Step> {
    let queue = cx.paths.queue(&claim.name);
    let mut adopted: Option<(&Arc<Session>, Node)> = None;
    let mut other: Option<(usize, Node)> = None;
    for (position, entry) in view.entries.iter().enumerate().filter(|(_, entry)| entry.belongs_to(claim.id)) {
        let path = format!("{queue}/{}", entry.node);
        let Some((data, stat)) = session.read(&path).await? else { continue };
        let node = Node { path, token: token_of(ClaimValue::parse(&data).as_ref(), &stat)? };
        let ours = |session: &&Arc<Session>| session.owns(&stat) || fault!("zookeeper_ignores_node_owner");
        match [Some(session), from].into_iter().flatten().find(ours) {
            None => {
                other.get_or_insert((position, node));
            }
            Some(owner) if adopted.is_none() && other.is_none() && entry.mode == claim.lock_mode => {
                adopted = Some((owner, node));
            }
            // Delete the duplicate.
            Some(_) => drop(session.delete(&node.path).await?),
        }
    }
    if let Some((owner, node)) = adopted {
        let _ = cx.claims.update(claim.id, |local| {
            *local = LocalClaim { session: owner.clone(), from: None, node: Some(node), ..local.clone() };
        });
        return Ok(Step::Retry);
    }
    cx.claims.forget(claim.id);
    match other {
        Some((position, node)) => status_in_other_session(cx, claim, session, view, position, node).await,
        None => Ok(Step::Retry),
    }
}

/// Returns the status of a claim that another client submitted. Only that client knows how long its
/// session lasts, so a grant is reported with a TTL of zero.
async fn status_in_other_session(
    cx: &Context,
    claim: &Claim,
    session: &Session,
    view: &QueueView,
    position: usize,
    node: Node,
) -> Result<Step> {
    let queued_mode = view.entries[position].mode;
    if queued_mode != claim.lock_mode {
        return Ok(Step::Rejected(Rejection::OtherShare { stands: queued_mode }));
    }
    if let Some(next) = blocked_by(cx, session, claim, view, position).await? {
        return Ok(next);
    }
    let grant = Grant { token: node.token, tokens: 1, ttl: Duration::ZERO };
    Ok(Step::Done(claim_status(claim.id, State::Granted(grant))))
}

/// Returns what blocks a claim with `ahead` entries before it, or `None` if it can be admitted. Records the node to
/// watch.
async fn blocked_by(
    cx: &Context,
    session: &Session,
    claim: &Claim,
    view: &QueueView,
    ahead: usize,
) -> Result<Option<Step>> {
    if ahead >= MAX_QUEUE_LENGTH {
        return Err(Failure::new(
            StoreErrorKind::Full,
            format!("the queue is full: it already has {ahead} entries"),
        )
        .help("reduce the number of waiters: a longer queue would exceed the server's response size limit"));
    }
    let waiting = State::Waiting { ahead: u32::try_from(ahead).ok(), retry_after: None };
    let verdict = admit(&view.modes(ahead), claim.lock_mode);
    let (state, blocker) = match (active_cooldown(cx, session, view).await?, verdict) {
        (Some((cooldown, _)), _) => (State::Closed(cooldown), None),
        (None, Verdict::Admit) => return Ok(None),
        (None, Verdict::Behind(at)) => (waiting, Some(view.entries[at].node.clone())),
        (None, Verdict::Crowded) => (waiting, None),
    };
    let reserved = (ahead <= 1).then(|| cx.sessions.for_claim_if_connected(claim.id, claim.ttl)).flatten();
    let _ = cx.claims.update(claim.id, |local| {
        local.blocker = blocker;
        local.reserved = reserved;
    });
    Ok(Some(Step::Done(claim_status(claim.id, state))))
}

/// Records a grant that was confirmed by a write sent at `sent`.
async fn record_grant(
    cx: &Context,
    claim: &Claim,
    session: &Session,
    node: Node,
    sent: BootTime,
    started: BootTime,
) -> Result<Step> {
    write_deferred_cooldown(cx, session, claim).await?;
    let ttl = session.remaining_after_write(sent, started, claim.ttl);
    if ttl.is_zero() {
        return Err(Failure::session_may_have_expired());
    }
    Ok(grant_until(cx, claim, &node, started.after(ttl), started))
}

fn grant_until(cx: &Context, claim: &Claim, node: &Node, until: BootTime, started: BootTime) -> Step {
    if !cx.claims.grant(claim.id, LocalGrant { until, tenure: 1, note: Some(claim.note.clone()) }) {
        return Step::Retry;
    }
    let grant = Grant { token: node.token, tokens: 1, ttl: until.since(started) };
    Step::Done(claim_status(claim.id, State::Granted(grant)))
}

/// Repeats an existing grant with its remaining TTL.
async fn repeat_grant(
    cx: &Context,
    claim: &Claim,
    local: &LocalClaim,
    node: &Node,
    started: BootTime,
) -> Result<Step> {
    let left = local.granted.as_ref().map(|granted| granted.until.since(started)).unwrap_or_default();
    for path in local.paths() {
        if !left.is_zero() && local.session.quorum_exists(path).await? {
            let grant = Grant { token: node.token, tokens: 1, ttl: left };
            return Ok(Step::Done(claim_status(claim.id, State::Granted(grant))));
        }
    }
    // A renewal has begun to move the node meanwhile.
    if cx.claims.get(claim.id).is_some_and(|now| !now.paths().eq(local.paths())) {
        return Ok(Step::Retry);
    }
    if left.is_zero() {
        // The lease has expired but its session is alive, so nothing else would remove the node.
        delete_own_nodes(cx, claim.id, local).await?;
    }
    mark_spent(cx, claim);
    Ok(Step::Retry)
}

/// Deletes any nodes that a waiter's expired session left behind. They must never be adopted.
async fn delete_orphans(cx: &Context, name: &LockName, id: ClaimId) -> Result<()> {
    let session = cx.sessions.any().await?;
    let view = read_queue_after_write(cx, &session, name).await?;
    if !fault!("zookeeper_ignores_node_owner") {
        delete_claim_nodes(cx, &session, name, &view, id).await?;
    }
    cx.claims.forget(id);
    cx.sessions.forget(id);
    Ok(())
}

/// Returns the session in which to create a claim's node. A claim that is expected to wait starts in the
/// waiter session, which saves a write if it does wait and costs one if it does not.
async fn initial_session(cx: &Context, claim: &Claim) -> Result<Arc<Session>> {
    let lease_session = cx.sessions.for_claim(claim.id, claim.ttl).await?;
    let expects_wait =
        claim.queue_policy != QueuePolicy::Now && cx.wait_streak.load(Ordering::Relaxed) >= MIN_WAIT_STREAK;
    let slow = cx.slow_link.load(Ordering::Relaxed);
    let waiter_session = (expects_wait && !slow).then(|| cx.sessions.waiter_session_if_connected()).flatten();
    Ok(waiter_session.filter(|session| session.lifetime < lease_session.lifetime).unwrap_or(lease_session))
}

/// Grants the lock to a waiter by moving its node to the session for its TTL. The move is a write, so a
/// lagging server cannot grant the lock after the node is gone and the next waiter holds it.
async fn acquire_by_move(
    cx: &Context,
    claim: &Claim,
    from: &Arc<Session>,
    node: &Node,
    started: BootTime,
) -> Result<Step> {
    let to = cx.sessions.for_claim(claim.id, claim.ttl).await?;
    match move_claim(cx, claim.id, to.claim_value(claim), from, node, &to).await? {
        Some((node, sent)) => record_grant(cx, claim, &to, node, sent, started).await,
        None => start_over(cx, claim),
    }
}
