//! Removes expired claims whose session is still alive.
//!
//! The client keeps a session alive whether or not its claims are in use. An unrenewed lease, or the queue
//! entry of a future that is no longer polled, would therefore last as long as the process. A background task
//! deletes them when they expire. It also deletes [leftovers](crate::state::leftovers), and
//! [confirms](crate::ops::confirm) grants.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{ClaimId, TOMBSTONE_TTL, fault};
use tokio::time::sleep;

use crate::error::Result;
use crate::ops::confirm::confirm_due;
use crate::schema::node::is_node_of;
use crate::state::Context;
use crate::state::claims::LocalClaim;

/// The interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Starts the background task, unless it is already running.
pub(crate) fn start_expiry_task(cx: &Arc<Context>) {
    let task = |weak: Weak<Context>| async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            let Some(cx) = weak.upgrade() else { return };
            tokio::join!(remove_expired(&cx), remove_leftovers(&cx), confirm_due(&cx, cx.clock.now()));
        }
    };
    cx.expiry_task.get_or_init(|| tokio::spawn(task(Arc::downgrade(cx))).abort_handle());
}

async fn remove_expired(cx: &Context) {
    if fault!("zookeeper_claims_never_expire") {
        return;
    }
    for (id, local) in cx.claims.expired(cx.clock.now()) {
        // A failed deletion is retried in the next round.
        drop(remove_claim(cx, id, local).await);
    }
}

async fn remove_leftovers(cx: &Context) {
    for leftover in cx.leftovers.take_due(cx.clock.now()) {
        if delete_own_nodes(cx, leftover.id, &leftover.local).await.is_err() {
            cx.leftovers.push(leftover);
        }
    }
}

/// Deletes the node of a claim, unless it ends with its session anyway.
pub(crate) async fn delete_own_nodes(cx: &Context, id: ClaimId, local: &LocalClaim) -> Result<()> {
    let Some(session) = local.live_session() else { return Ok(()) };
    for path in local.paths() {
        session.delete(path).await?;
    }
    if local.node.is_none() && local.sent {
        // The response was lost. Find the node by id, after a write that ensures the server is up to date.
        session.quorum_exists(cx.paths.root()).await?;
        for node in session.children(&local.queue).await? {
            if is_node_of(&node, id) {
                session.delete(&format!("{}/{node}", local.queue)).await?;
            }
        }
    }
    Ok(())
}

async fn remove_claim(cx: &Context, id: ClaimId, local: LocalClaim) -> Result<()> {
    delete_own_nodes(cx, id, &local).await?;
    if cx.claims.expiring(id).is_none() {
        // The lease lived on in another process, and this client has taken it back.
        return Ok(());
    }
    if local.granted.is_some() {
        cx.claims.end(id, cx.clock.now(), local.session.lifetime + TOMBSTONE_TTL);
    }
    cx.claims.finish_expiry(id);
    cx.sessions.forget(id);
    Ok(())
}
