//! Releases: delete the claim's node, optionally start a cooldown, and write a tombstone for an unknown id.

use std::time::Duration;

use leasehold_core::store_support::encode_cooldown;
use leasehold_core::{
    ClaimId, LockName, Note, Owner, Release, ReleaseMode, StoreErrorKind, TOMBSTONE_TTL, Verdict, admit,
    fault,
};

use crate::conn::Session;
use crate::conn::protocol::{CreateMode, Error, MultiWriteError, Permission};
use crate::error::{Failure, Result};
use crate::ops::cooldown::delete_with_deferred;
use crate::ops::inspect::foreign_position;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::claims::LocalClaim;
use crate::state::cooldown::server_time;
use crate::state::leftovers::PendingWrite;
use crate::state::queue::{QueueView, read_queue, read_queue_after_write, read_queue_synced};

const MAX_ATTEMPTS: usize = 8;
/// How long beyond its TTL this client remembers a released id.
const ENDED_ID_TTL: Duration = Duration::from_secs(60);

pub(crate) async fn release_claim(
    cx: &Context,
    name: &LockName,
    id: ClaimId,
    release_mode: &ReleaseMode,
) -> Result<Release> {
    let local = cx.claims.get(id);
    // Prefer the claim's own session. It orders requests, so no earlier request of the claim can take
    // effect later.
    let own = local.as_ref().and_then(LocalClaim::live_session).cloned();
    let known = own.is_some() && local.as_ref().is_some_and(|local| local.node.is_some());
    let session = match own {
        Some(session) => session,
        None => cx.sessions.any().await?,
    };
    let ttl = session.lifetime.max(TOMBSTONE_TTL);
    cx.claims.end(id, cx.clock.now(), ttl + ENDED_ID_TTL);
    // The claim no longer expires, and the caller may give up on this release.
    let pending = local.as_ref().map(|local| PendingWrite::begin(cx, id, local, Duration::ZERO));
    let ended = match &local {
        Some(local) if known => {
            let held = local.granted.is_some();
            let deferred = local.has_deferred.then(|| cx.paths.deferred_cooldown(name, id));
            let mut deleted = false;
            for path in local.paths() {
                deleted = deleted
                    || release_node(cx, &session, name, path, deferred.as_deref(), held, release_mode)
                        .await?;
            }
            if held && !deleted {
                // Another process may have moved the node by renewing the lease.
                release_by_lookup(cx, &session, name, id, true, release_mode).await?
            } else {
                outcome_of(deleted, held)
            }
        }
        local => release_by_lookup(cx, &session, name, id, local.is_some(), release_mode).await?,
    };
    if let Some(pending) = pending {
        pending.settle();
    }
    cx.sessions.forget(id);
    Ok(ended)
}

/// Releases a claim whose node must be looked up, because another client submitted it or its response was
/// lost.
async fn release_by_lookup(
    cx: &Context,
    session: &Session,
    name: &LockName,
    id: ClaimId,
    ours: bool,
    release_mode: &ReleaseMode,
) -> Result<Release> {
    if !ours && !fault!("zookeeper_no_tombstone") {
        // Write the tombstone before reading, so that a claim in flight either sees it or is seen.
        write_tombstone(cx, session, id).await?;
    }
    for _ in 0..MAX_ATTEMPTS {
        let view = read_queue_after_write(cx, session, name).await?;
        let position = match view.position_of(id) {
            None if !ours => foreign_position(cx, session, name, &view, id).await?,
            position => position,
        };
        let Some(position) = position else { return Ok(Release::NotHeld) };
        let held = !view.has_cooldown_node()
            && admit(&view.modes(position), view.entries[position].mode) == Verdict::Admit;
        let path = format!("{}/{}", cx.paths.queue(name), view.entries[position].node);
        let deferred = cx.paths.deferred_cooldown(name, id);
        let deferred = session.stat(&deferred).await?.map(|_| &*deferred);
        // If the node is gone, it may have moved, so look again.
        if release_node(cx, session, name, &path, deferred, held, release_mode).await? {
            // Delete any duplicates created by retries after a lost response.
            let rest = QueueView { entries: view.entries[position + 1..].to_vec(), ..view };
            delete_claim_nodes(cx, session, name, &rest, id).await?;
            return Ok(outcome_of(true, held));
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the queue changed on every attempt").unknown())
}

/// Deletes a node and its deferred cooldown. If a holder asks for a cooldown, starts it in the same
/// operation.
async fn release_node(
    cx: &Context,
    session: &Session,
    name: &LockName,
    path: &str,
    deferred: Option<&str>,
    held: bool,
    release_mode: &ReleaseMode,
) -> Result<bool> {
    match release_mode {
        ReleaseMode::Closed { lasting, note } if held && !lasting.is_zero() => {
            release_with_cooldown(cx, session, name, path, deferred, *lasting, note).await
        }
        ReleaseMode::Open | ReleaseMode::Closed { .. } => {
            release_without_cooldown(session, path, deferred).await
        }
    }
}

async fn release_without_cooldown(session: &Session, path: &str, deferred: Option<&str>) -> Result<bool> {
    match deferred {
        Some(deferred) => delete_with_deferred(session, path, deferred).await,
        None => session.delete(path).await,
    }
}

async fn release_with_cooldown(
    cx: &Context,
    session: &Session,
    name: &LockName,
    path: &str,
    deferred: Option<&str>,
    lasting: Duration,
    note: &Note,
) -> Result<bool> {
    let mut deferred = deferred;
    let cooldown_path = cx.paths.cooldown(name);
    for _ in 0..MAX_ATTEMPTS {
        let Some((data, _)) = session.read(path).await? else { return Ok(false) };
        let by = ClaimValue::parse(&data).map_or_else(Owner::default, |value| value.owner);
        let view = read_queue(cx, session, name).await?;
        let remaining = match &view.cooldown {
            Some(cooldown) => cooldown.remaining(server_time(cx, session).await?),
            None => None,
        };
        if remaining.is_some_and(|remaining| remaining.left >= lasting) {
            // A shorter cooldown must not replace a longer one.
            return release_without_cooldown(session, path, deferred).await;
        }
        let data = encode_cooldown(lasting, &by, note);
        let persistent = CreateMode::Persistent.with_acls(session.acls());
        let mut multi = session.client().new_multi_writer();
        match &view.cooldown {
            Some(cooldown) => multi.add_set_data(&cooldown_path, &data, Some(cooldown.version)),
            None => multi.add_create(&cooldown_path, &data, &persistent),
        }
        multi.add_delete(path, None);
        if let Some(deferred) = deferred {
            multi.add_delete(deferred, None);
        }
        match session.try_call(multi.commit()).await? {
            Ok(_) => return Ok(true),
            Err(MultiWriteError::OperationFailed { index: 0, source: Error::NoNode })
                if view.cooldown.is_none() =>
            {
                session.ensure_common(&cx.paths.cooldowns(), Permission::NONE).await?;
            }
            // The deferred cooldown node does not exist.
            Err(MultiWriteError::OperationFailed { index: 2, source: Error::NoNode }) => deferred = None,
            // Another client changed the cooldown or deleted the lease, so retry.
            Err(MultiWriteError::OperationFailed {
                source: Error::NoNode | Error::NodeExists | Error::BadVersion,
                ..
            }) => {}
            Err(
                MultiWriteError::OperationFailed { source, .. } | MultiWriteError::RequestFailed { source },
            ) => {
                return Err(source.into());
            }
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the cooldown changed on every attempt to set it"))
}

/// Deletes the cooldown nodes that `by` started. Waiters watch those nodes.
pub(crate) async fn end_cooldowns(cx: &Context, name: &LockName, by: &Owner) -> Result<bool> {
    let session = cx.sessions.any().await?;
    let mut ended = false;
    for _ in 0..MAX_ATTEMPTS {
        let view = read_queue_synced(cx, &session, name).await?;
        if !view.has_cooldown_node() {
            return Ok(ended);
        }
        let now = server_time(cx, &session).await?;
        let mut changed = false;
        for cooldown in view.cooldown.iter().chain(&view.deferred) {
            if cooldown.remaining(now).is_none_or(|remaining| remaining.by.id() != by.id()) {
                continue;
            }
            match session.try_call(session.client().delete(&cooldown.path, Some(cooldown.version))).await? {
                Ok(()) => ended = true,
                Err(Error::NoNode) => {}
                Err(Error::BadVersion) => changed = true,
                Err(error) => return Err(error.into()),
            }
        }
        if !changed {
            return Ok(ended);
        }
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the cooldown changed on every attempt to end it"))
}

/// Writes a tombstone for `id`.
async fn write_tombstone(cx: &Context, session: &Session, id: ClaimId) -> Result<()> {
    let path = cx.paths.tombstone(id);
    let persistent = CreateMode::Persistent.with_acls(session.acls());
    let create = || session.try_call(session.client().create(&path, b"", &persistent));
    let mut created = create().await?;
    if created == Err(Error::NoNode) {
        session.ensure_common(&cx.paths.tombstones(), Permission::NONE).await?;
        created = create().await?;
    }
    match created {
        Ok(_) | Err(Error::NodeExists) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Deletes all nodes of claim `id` in `view`. Returns whether any was deleted.
pub(crate) async fn delete_claim_nodes(
    cx: &Context,
    session: &Session,
    name: &LockName,
    view: &QueueView,
    id: ClaimId,
) -> Result<bool> {
    let queue = cx.paths.queue(name);
    let mut any = false;
    for entry in view.entries.iter().filter(|entry| entry.belongs_to(id)) {
        any |= session.delete(&format!("{queue}/{}", entry.node)).await?;
    }
    Ok(any)
}

fn outcome_of(deleted: bool, held: bool) -> Release {
    match (deleted, held) {
        (false, _) => Release::NotHeld,
        (true, true) => Release::Released,
        (true, false) => Release::Withdrawn,
    }
}
