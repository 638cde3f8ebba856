//! Optimistic claims that skip the initial read and make the expected state a condition of the write. A wrong
//! guess only costs time, because a failed transaction reads the queue.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::{LockDelay, SHORT_GRANT, WAITER_TTL, fault};

use crate::conn::txn::none_created_before;
use crate::error::Result;
use crate::ops::acquire::{ClaimRequest, Step, acquire_queued, acquire_with_lease};
use crate::state::Context;
use crate::state::claims::{LocalClaim, Position};
use crate::state::queue::QueueView;
use crate::state::waiters::WaiterState;

/// After this many consecutive claims found an empty queue, the next one assumes the same. A correct guess
/// saves a read, and a wrong one costs two writes.
const MIN_EMPTY_STREAK: usize = 8;
/// A queue entry refreshed within this time outlives a short grant without another refresh.
const MAX_POSITION_AGE: Duration = WAITER_TTL.saturating_sub(SHORT_GRANT).checked_div(2).unwrap();

/// Tries a claim without reading first. Returns `None` if there is no safe guess.
pub(crate) async fn try_optimistic(
    cx: &Context,
    request: &ClaimRequest<'_>,
    known: Option<&LocalClaim>,
) -> Result<Option<Step>> {
    if request.claim.aftermath != LockDelay::NONE {
        return Ok(None);
    }
    match known {
        None => assume_free(cx, request).await,
        Some(LocalClaim { position: Some(position), granted: None, .. }) => {
            assume_first(cx, request, *position).await
        }
        Some(_) => Ok(None),
    }
}

/// Updates the count of consecutive empty queues with what a new claim found.
pub(crate) fn count_empty_queue(cx: &Context, view: &QueueView) {
    if view.entries.is_empty() && view.no_cooldown() {
        cx.empty_streak.fetch_add(1, Ordering::Relaxed);
    } else {
        cx.empty_streak.store(0, Ordering::Relaxed);
    }
}

async fn assume_free(cx: &Context, request: &ClaimRequest<'_>) -> Result<Option<Step>> {
    let Context { conn, claims, empty_streak, .. } = cx;
    if empty_streak.load(Ordering::Relaxed) < MIN_EMPTY_STREAK {
        return Ok(None);
    }
    claims.update(request.claim.id, |local| local.has_lease = true);
    // If the lease already exists, another client submitted this claim, and its lease must not be
    // extended.
    let Some(etcd_lease) = conn.grant_new(request.own.lease, request.claim.ttl).await? else {
        return Ok(None);
    };
    acquire_with_lease(cx, request, &QueueView::default(), etcd_lease).await.map(Some)
}

/// Acquires the lock without reading, if the watch has reported that the waiter is first.
async fn assume_first(cx: &Context, request: &ClaimRequest<'_>, position: Position) -> Result<Option<Step>> {
    let ClaimRequest { claim, keys, started, .. } = request;
    let notified =
        matches!(cx.waiters.state(&keys.queue, claim.id), Some(WaiterState::Ready { first: true }));
    let fresh = started.since(position.refreshed) <= MAX_POSITION_AGE || fault!("etcd_turn_by_an_old_place");
    if !(notified && fresh && position.mode == claim.share) {
        return Ok(None);
    }
    let first = none_created_before(&keys.queue, &keys.end, position.created);
    acquire_queued(cx, request, &QueueView::default(), Some(first), position.created, position.term)
        .await
        .map(Some)
}
