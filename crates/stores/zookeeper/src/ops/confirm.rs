//! Confirms the grants of claims that did not have to wait.
//!
//! A claim creates its node before it knows whether it holds the lock, so the node's value is provisional. A waiter
//! replaces it with a waiter's. A holder replaces it here, in the background, so that a lock which is held briefly needs
//! no further write. Inspection takes a value that nobody has replaced in time for that of a dead waiter.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{BootTime, Claim, ClaimId};

use crate::conn::protocol::{Error, SessionState};
use crate::state::Context;
use crate::state::claims::LocalClaim;

/// How long a lease is held before its grant is confirmed. Inspection allows four times as long.
const DELAY: Duration = Duration::from_millis(500);

/// Plans the confirmation of a grant. That of an anchored claim is sent at once, because it is for a job.
pub(crate) fn plan_confirmation(cx: &Arc<Context>, claim: &Claim) {
    let now = cx.clock.now();
    let at = if claim.anchored { now } else { now.after(DELAY) };
    if cx.claims.update(claim.id, |local| local.confirm_at = Some(at)) && claim.anchored {
        let cx = cx.clone();
        tokio::spawn(async move { confirm_due(&cx, now).await });
    }
}

/// Confirms the grants that are due by this time. Those that fail stay due.
pub(crate) async fn confirm_due(cx: &Context, by: BootTime) {
    join_all(cx.claims.to_confirm(by).into_iter().map(|(id, local)| confirm(cx, id, local))).await;
}

/// Confirms all grants before the store closes, because their leases may live on in another process.
pub(crate) async fn confirm_all(cx: &Context) {
    let _ = tokio::time::timeout(DELAY, confirm_due(cx, cx.clock.now().after(DELAY))).await;
}

async fn confirm(cx: &Context, id: ClaimId, local: LocalClaim) {
    let LocalClaim { session, node: Some(node), value: Some(value), .. } = local else { return };
    // Requests would pile up until the next connection.
    if session.client().state() != SessionState::Connected {
        return;
    }
    // The version keeps this from overwriting what a renewal has written.
    let written = session.try_call(session.client().set_data(&node.path, &value.to_bytes(), Some(0))).await;
    if matches!(written, Ok(Ok(_) | Err(Error::BadVersion | Error::NoNode))) {
        let _ = cx.claims.update(id, |local| local.confirm_at = None);
    }
}
