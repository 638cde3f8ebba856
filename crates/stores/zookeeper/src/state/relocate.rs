//! Moves a node to another session atomically, keeping its queue position and token.
//!
//! A session's timeout is fixed at creation, and an ephemeral node lives as long as its session. A lease
//! needs its full TTL, but a dead waiter with that timeout would block the queue for just as long. Waiters
//! therefore use a separate, short session, and move to the session for their TTL in the operation that
//! grants the lock, or in the first renewal of a short grant.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_core::{BootTime, ClaimId, WAITER_TTL, fault};

use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, MultiWriteError};
use crate::error::Result;
use crate::schema::node::moved_path;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::{LocalClaim, Node};

/// Atomically replaces a node with one in `session` at the same position. Returns the new path, or `None`
/// if the node is gone.
async fn replace_node(session: &Session, path: &str, value: &ClaimValue) -> Result<Option<String>> {
    let Some(next) = moved_path(path) else { return Ok(None) };
    Ok(replace_node_with(session, path, &next, value).await?.then_some(next))
}

/// Like `replace_node`, with the new path given. Returns `false` if the old node is gone.
pub(crate) async fn replace_node_with(
    session: &Session,
    path: &str,
    next: &str,
    value: &ClaimValue,
) -> Result<bool> {
    let mut multi = session.client().new_multi_writer();
    if fault!("zookeeper_takeover_not_atomic") {
        session.delete(path).await?;
    } else {
        multi.add_delete(path, None);
    }
    let ephemeral = CreateMode::Ephemeral.with_acls(session.acls());
    multi.add_create(next, &value.to_bytes(), &ephemeral);
    match session.try_call(multi.commit()).await? {
        Ok(_) => Ok(true),
        Err(MultiWriteError::OperationFailed { source: Error::NoNode, .. }) => Ok(false),
        Err(MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source }) => {
            Err(source.into())
        }
    }
}

/// Moves a waiter to the waiter session if that helps, and marks its node as a waiter's. Returns whether it is still
/// in the queue.
///
/// This is not part of the first claim request, whose response would otherwise depend on opening a second
/// connection. A 50 ms wait could then time out before the caller learned that the lock is busy.
pub(crate) async fn move_to_waiter_session(cx: &Context, id: ClaimId) -> Result<bool> {
    let Some(LocalClaim { session: from, node: Some(node), value: Some(value), granted: None, .. }) =
        cx.claims.get(id)
    else {
        return Ok(true);
    };
    if from.waiters_only {
        return Ok(true);
    }
    match shorter_session(cx, &from).await {
        Some(to) => Ok(move_claim(cx, id, value.waiting(), &from, &node, &to).await?.is_some()),
        None if value.is_waiting() => Ok(true),
        None => mark_as_waiting(cx, id, value, &from, &node).await,
    }
}

/// Returns the waiter session, or `None` if a waiter should stay in `current`.
async fn shorter_session(cx: &Context, current: &Session) -> Option<Arc<Session>> {
    // A short session would time out between two round trips of a slow link.
    let is_server_slow = cx.sessions.connector.pace.patience.response_time() >= WAITER_TTL / 2;
    let slow = is_server_slow || cx.slow_link.load(Ordering::Relaxed);
    if slow || current.lifetime <= WAITER_TTL || fault!("zookeeper_waiter_uses_lease_ttl") {
        return None;
    }
    // Another connection may be refused, and the servers' minimum session timeout may make it no shorter.
    cx.sessions.for_waiters().await.ok().filter(|session| session.lifetime < current.lifetime)
}

/// Marks a node that stays in the session for its TTL as a waiter's. Returns whether it is still in the queue.
async fn mark_as_waiting(
    cx: &Context,
    id: ClaimId,
    value: ClaimValue,
    session: &Session,
    node: &Node,
) -> Result<bool> {
    let value = ClaimValue { token: Some(node.token), ..value.waiting() };
    let mut is_waiting = false;
    let _ = cx.claims.update(id, |local| {
        is_waiting = local.granted.is_none();
        local.value = Some(value.clone());
    });
    Ok(!is_waiting || session.write(&node.path, &value.to_bytes()).await?)
}

/// Moves a claim's node. Returns the new node and the time the request was sent, or `None` if the node is
/// gone or the claim was abandoned.
pub(crate) async fn move_claim(
    cx: &Context,
    id: ClaimId,
    value: ClaimValue,
    from: &Arc<Session>,
    node: &Node,
    to: &Arc<Session>,
) -> Result<Option<(Node, BootTime)>> {
    // Record the move before sending it. After a lost response, the node is looked up through the target
    // session, which processes requests in order.
    let tracked = cx.claims.update(id, |local| {
        local.session = to.clone();
        local.from = Some(from.clone());
        local.node = None;
        local.sent = true;
    });
    if !tracked {
        return Ok(None);
    }
    let value = ClaimValue { token: Some(node.token), ..value };
    let sent = cx.clock.now();
    let Some(path) = replace_node(to, &node.path, &value).await? else { return Ok(None) };
    to.record_write(sent);
    let node = Node { path, token: node.token };
    let still_tracked = cx.claims.update(id, |local| {
        local.node = Some(node.clone());
        local.from = None;
    });
    Ok(still_tracked.then_some((node, sent)))
}
