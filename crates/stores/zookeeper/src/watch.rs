//! Waits for a lock to change. A waiter watches only the node that blocks it where possible, so that a
//! release wakes just one waiter.

use std::time::Duration;

use leasehold_core::{ClaimId, LockMode, LockName, Verdict, admit, fault};

use crate::conn::Session;
use crate::conn::protocol::{Error, Watcher};
use crate::error::Result;
use crate::state::Context;
use crate::state::claims::LocalClaim;
use crate::state::queue::{active_cooldown, read_queue, read_queue_synced};
use crate::state::relocate::move_to_waiter_session;
use crate::state::size::check_size;

/// The poll interval, as a fallback for watches.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Waits until a claim may be admitted.
pub(crate) async fn wait_for_turn(cx: &Context, name: &LockName, id: ClaimId) -> Result<()> {
    let outcome = watch_blockers(cx, name, id).await;
    // Restart the queue entry's timer, as after a claim.
    cx.claims.refresh(id, cx.clock.now());
    outcome
}

async fn watch_blockers(cx: &Context, name: &LockName, id: ClaimId) -> Result<()> {
    // Keep the queue entry from expiring during the wait, and during the move, which may have to connect
    // first.
    let _position_guard = cx.claims.keep_position(id);
    if !move_to_waiter_session(cx, id).await? {
        return Ok(());
    }
    let Some(LocalClaim { session, mode, node, queue, blocker, .. }) = cx.claims.get(id) else {
        return Ok(());
    };
    // The claim has just read the queue.
    if let Some(blocker) = blocker.filter(|_| !fault!("zookeeper_watches_queue_head")) {
        wait_for_node(cx, &session, &format!("{queue}/{blocker}"), POLL_INTERVAL).await?;
    }
    loop {
        if session.has_ended() {
            return Ok(());
        }
        // A deleted node may only have moved, so an event never replaces this read.
        let view = read_queue(cx, &session, name).await?;
        let ahead = match view.position_of(id) {
            Some(ahead) => ahead,
            // The queue entry is gone.
            None if node.is_some() => return Ok(()),
            None => view.entries.len(),
        };
        if let Some((cooldown, path)) = active_cooldown(cx, &session, &view).await? {
            wait_for_node(cx, &session, &path, cooldown.left).await?;
            continue;
        }
        match admit(&view.modes(ahead), mode) {
            Verdict::Admit => {
                let first = node.filter(|_| ahead == 0 && mode == LockMode::EXCLUSIVE).map(|node| node.token);
                let _ = cx.claims.update(id, |local| local.first = first);
                return Ok(());
            }
            Verdict::Behind(at) => {
                let blocker = if fault!("zookeeper_watches_queue_head") { 0 } else { at };
                let path = format!("{queue}/{}", view.entries[blocker].node);
                wait_for_node(cx, &session, &path, POLL_INTERVAL).await?;
            }
            Verdict::Crowded => {
                let watched = session.client().list_and_watch_children(&queue);
                let (mut children, watcher) = match session.try_call(watched).await? {
                    Ok(watched) => watched,
                    Err(Error::NoNode) => continue,
                    Err(error) => return Err(error.into()),
                };
                children.sort_unstable();
                let seen = |node: &String| children.binary_search(node).is_ok();
                if view.entries[..ahead].iter().all(|entry| seen(&entry.node)) {
                    wait_for_event(cx, &session, watcher, POLL_INTERVAL).await;
                }
            }
        }
    }
}

/// Waits until a claim no longer holds the lock.
pub(crate) async fn wait_for_end(cx: &Context, name: &LockName, id: ClaimId) -> Result<()> {
    let own = |local: LocalClaim| Some((local.session.clone(), local.paths().last()?.clone()));
    let (mut session, mut path) = match cx.claims.get(id) {
        Some(LocalClaim { session, node: Some(node), .. }) => (session, node.path),
        _ => {
            let session = cx.sessions.any().await?;
            let view = read_queue_synced(cx, &session, name).await?;
            let Some(position) = view.position_of(id) else { return Ok(()) };
            let node = format!("{}/{}", cx.paths.queue(name), view.entries[position].node);
            (session, node)
        }
    };
    loop {
        while !session.has_ended() && wait_for_node(cx, &session, &path, POLL_INTERVAL).await? {}
        // Follow the node if a renewal has moved it.
        match cx.claims.get(id).and_then(own) {
            Some((to, next)) if next != path || to.id() != session.id() => {
                session = to;
                path = next;
            }
            _ => return Ok(()),
        }
    }
}

/// Waits until the lock's state differs from `version`.
pub(crate) async fn wait_for_change(cx: &Context, name: &LockName, version: u64) -> Result<()> {
    let session = cx.sessions.any().await?;
    let queue = cx.paths.queue(name);
    let cooldown = cx.paths.cooldown(name);
    while !session.has_ended() {
        check_size(cx, &session, name).await?;
        // Set the watches before reading, so that no change is missed.
        let children = session.client().list_and_watch_children(&queue);
        let stat = session.client().check_and_watch_stat(&queue);
        let cooldown = session.client().check_and_watch_stat(&cooldown);
        let all = async { Ok::<_, Error>(futures_util::future::join3(children, stat, cooldown).await) };
        let (children, stat, cooldown) = session.call(all).await?;
        let view = read_queue(cx, &session, name).await?;
        if view.version() != version {
            break;
        }
        let left = match active_cooldown(cx, &session, &view).await? {
            Some((remaining, _)) => remaining.left,
            None if view.has_cooldown_node() => break,
            None => POLL_INTERVAL,
        };
        let (_, queue) = stat?;
        let (_, cooldown) = cooldown?;
        let children = async {
            match children {
                Ok((_, watcher)) => watcher.changed().await,
                // The directory does not exist. The stat watch reports its creation.
                Err(_) => std::future::pending().await,
            }
        };
        let any = async {
            tokio::select! {
                () = children => {}
                () = queue.changed() => {}
                () = cooldown.changed() => {}
                () = session.closed() => {}
            }
        };
        let _ = cx.clock.within(left.min(POLL_INTERVAL), any).await;
    }
    Ok(())
}

/// Waits until a node changes, for at most `timeout`. Returns `false` at once if it does not exist.
async fn wait_for_node(cx: &Context, session: &Session, path: &str, timeout: Duration) -> Result<bool> {
    let (stat, watcher) = session.call(session.client().check_and_watch_stat(path)).await?;
    if stat.is_some() {
        wait_for_event(cx, session, watcher, timeout).await;
    }
    Ok(stat.is_some())
}

/// Waits until the watch fires, the session ends, or it is time to poll.
async fn wait_for_event(cx: &Context, session: &Session, watcher: Watcher, timeout: Duration) {
    let any = async {
        tokio::select! {
            () = watcher.changed() => {}
            () = session.closed() => {}
        }
    };
    let timeout =
        if fault!("zookeeper_waiter_never_polls") { Duration::MAX } else { timeout.min(POLL_INTERVAL) };
    let _ = cx.clock.within(timeout, any).await;
}
