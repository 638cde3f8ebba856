//! Removes expired claims whose session is still alive.
//!
//! The client keeps a session alive whether or not its claims are in use. An unrenewed lease, or the queue
//! entry of a future that is no longer polled, would therefore last as long as the process. A background task
//! deletes them when they expire.

use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{ClaimId, TOMBSTONE_TTL, fault};
use tokio::time::sleep;

use crate::conn::Session;
use crate::error::Result;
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
            remove_expired(&cx).await;
        }
    };
    cx.expiry_task.get_or_init(|| tokio::spawn(task(Arc::downgrade(cx))).abort_handle());
}

async fn remove_expired(cx: &Context) {
    if fault!("zookeeper_nothing_lapses") {
        return;
    }
    for (id, local) in cx.claims.expired(cx.clock.now()) {
        // A failed deletion is retried in the next round.
        drop(remove_claim(cx, id, local).await);
    }
}

async fn remove_claim(cx: &Context, id: ClaimId, local: LocalClaim) -> Result<()> {
    let LocalClaim { session: last, from, node, granted, sent, queue, .. } = local;
    let lifetime = last.lifetime;
    let is_alive = |session: &Arc<Session>| !session.has_ended();
    // If the outcome of a move is unknown, the node may still belong to the previous session.
    if let Some(session) = Some(last).filter(is_alive).or(from.filter(is_alive)) {
        if let Some(node) = &node {
            session.delete(&node.path).await?;
        } else if sent {
            // The response was lost. Find the node by id, after a write that ensures the server is up to
            // date.
            session.quorum_exists(cx.paths.root()).await?;
            for node in session.children(&queue).await? {
                if is_node_of(&node, id) {
                    session.delete(&format!("{queue}/{node}")).await?;
                }
            }
        }
    }
    if cx.claims.expiring(id).is_none() {
        // The lease lived on in another process, and this client has taken it back.
        return Ok(());
    }
    if granted.is_some() {
        cx.claims.end(id, cx.clock.now(), lifetime + TOMBSTONE_TTL);
    }
    cx.claims.finish_expiry(id);
    cx.sessions.forget(id);
    Ok(())
}
