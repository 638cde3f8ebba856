//! Short grants: a waiter takes the lock in the waiter session, without a write, and its first renewal moves the
//! node to the session for its TTL. A waiter that has just been woken moves its node at once instead.
//!
//! A listing that shows the node unblocked may be stale, but it shows only committed deletions, and no node can be
//! inserted ahead. The claim therefore holds the lock for as long as its node exists, and earlier writes prove how
//! long its session lives.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::{BootTime, Claim, ClaimKind, LockDelay, Renew, SHORT_GRANT, StoreErrorKind};

use crate::conn::Session;
use crate::error::{Failure, Result};
use crate::schema::node::moved_path;
use crate::state::Context;
use crate::state::claims::{LocalGrant, Node};
use crate::state::relocate::replace_node_with;

/// A shorter grant would leave too little time for its renewal.
const MIN_SHORT_GRANT: Duration = Duration::from_secs(1);

/// Returns when a grant without a write would end, or `None` if this waiter needs a write.
pub(crate) fn short_grant_end(
    cx: &Context,
    claim: &Claim,
    kind: ClaimKind,
    session: &Session,
    started: BootTime,
) -> Option<BootTime> {
    // A grant whose TTL the servers cap is renewed before it is used, so a move now would only add a write.
    if kind == ClaimKind::Woken && !cx.sessions.is_capped(claim.ttl) {
        return None;
    }
    // A lock delay needs a write anyway, and an anchored lease is renewed as soon as it is granted.
    let qualifies = session.waiters_only
        && !cx.sessions.dedicated
        && !cx.slow_link.load(Ordering::Relaxed)
        && claim.lock_delay == LockDelay::NONE
        && !claim.anchored;
    let proven = session.proven_until();
    (qualifies && proven.since(cx.clock.now()) >= MIN_SHORT_GRANT)
        .then(|| proven.min(started.after(claim.ttl.min(SHORT_GRANT))))
}

/// Renews a short grant that ends at `until`. Returns the new TTL, or `None` if the node is gone.
pub(crate) async fn move_short_grant(
    cx: &Context,
    renew: &Renew,
    node: &Node,
    until: BootTime,
    started: BootTime,
) -> Result<Option<Duration>> {
    let Renew { claim, tenure, .. } = renew;
    let to = cx.sessions.for_claim(claim.id, claim.ttl).await?;
    // If the response to the move is lost, the holder relies on the new session until the grant ends.
    if to.proven_until() < until {
        let sent = cx.clock.now();
        to.quorum_exists(cx.paths.root()).await?;
        to.record_write(sent);
        if to.proven_until() < until {
            return Err(Failure::session_may_have_expired());
        }
    }
    // Record the new path before sending, for a release. A retry uses the same path, so at most one move succeeds.
    let Some(mut next) = moved_path(&node.path) else { return Ok(None) };
    let mut is_current = false;
    let _ = cx.claims.update(claim.id, |local| {
        is_current = local.session.waiters_only;
        if is_current {
            if let Some((_, path)) = local.moving.as_ref().filter(|(earlier, _)| earlier.id() == to.id()) {
                next.clone_from(path);
            }
            local.moving = Some((to.clone(), next.clone()));
        }
    });
    if !is_current {
        return Err(overtaken());
    }
    let count = tenure.count;
    let note = Some(tenure.note.clone());
    let value = to.claim_value(claim).renewed(tenure);
    let sent = cx.clock.now();
    if !replace_node_with(&to, &node.path, &next, &value).await?
        && !to.write(&next, &value.to_bytes()).await?
    {
        return Ok(None);
    }
    let ttl = to.remaining_after_write(sent, started, claim.ttl);
    let recorded = cx.claims.update(claim.id, |local| {
        local.session = to.clone();
        local.moving = None;
        local.node = Some(Node { path: next, token: node.token });
        local.granted = Some(LocalGrant { until: until.max(started.after(ttl)), tenure: count, note });
    });
    if !recorded {
        return Err(overtaken());
    }
    if ttl.is_zero() {
        return Err(Failure::session_may_have_expired());
    }
    Ok(Some(ttl))
}

/// The error for a renewal that a release, the expiry or another renewal has overtaken. The lease need not be lost:
/// another process may have taken it over.
fn overtaken() -> Failure {
    Failure::new(StoreErrorKind::Unavailable, "the lease changed during its renewal").unknown()
}
