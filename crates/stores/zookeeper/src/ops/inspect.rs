//! Builds the snapshot of a lock.

use std::time::Duration;

use futures_util::future::{join, try_join_all};
use leasehold_core::store_support::foreign_owner;
use leasehold_core::{ClaimId, Entry, LockMode, LockName, Note, Snapshot, Verdict, WAITER_TTL, Watch, admit};

use crate::conn::Session;
use crate::conn::protocol::Stat;
use crate::error::Result;
use crate::schema::node::QueueEntry;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::cooldown::{CooldownEntry, server_time};
use crate::state::queue::{QueueView, read_queue, read_queue_synced, token_of};

/// How many times a snapshot is retried when the queue changes while it is being read.
const MAX_ATTEMPTS: usize = 8;

/// A snapshot reads the data of at most this many queue entries.
const MAX_ENTRIES_READ: usize = 64;

pub(crate) async fn read_snapshot(cx: &Context, name: &LockName) -> Result<Snapshot> {
    let session = cx.sessions.any().await?;
    let mut view = read_queue_synced(cx, &session, name).await?;
    let (mut read, mut now) = read_entries_and_time(cx, &session, name, &view).await?;
    for _ in 0..MAX_ATTEMPTS {
        if read.iter().all(Option::is_some) {
            break;
        }
        // A node was deleted or moved, and this view lacks its replacement or its deferred cooldown.
        view = read_queue(cx, &session, name).await?;
        (read, now) = read_entries_and_time(cx, &session, name, &view).await?;
    }
    let mut holders = Vec::new();
    let mut waiters = Vec::new();
    for (position, entry) in view.entries.iter().enumerate() {
        let (data, stat) = match read.get(position) {
            Some(Some((data, stat))) => (Some(data), Some(stat)),
            Some(None) => continue,
            None => (None, None),
        };
        let holds = is_holder(&view, position, stat);
        let list = if holds { &mut holders } else { &mut waiters };
        list.push(to_entry(entry, holds, data.and_then(|data| ClaimValue::parse(data)), stat, now)?);
    }
    let closed = now.and_then(|now| view.longest_cooldown(now));
    let cursor = Watch::Any(view.version()).cursor();
    Ok(Snapshot { name: name.clone(), holders, waiters, closed, cursor, server_time: None })
}

/// Reads the first `MAX_ENTRIES_READ` queue entries, with `None` for each one that is gone, and the server time in the
/// same round trip.
async fn read_entries_and_time(
    cx: &Context,
    session: &Session,
    name: &LockName,
    view: &QueueView,
) -> Result<(Vec<Option<(Vec<u8>, Stat)>>, Option<i64>)> {
    if view.entries.is_empty() && !view.has_cooldown_node() {
        return Ok((Vec::new(), None));
    }
    let queue = cx.paths.queue(name);
    let paths: Vec<String> =
        view.entries.iter().take(MAX_ENTRIES_READ).map(|entry| format!("{queue}/{}", entry.node)).collect();
    let entries = try_join_all(paths.iter().map(|path| session.read(path)));
    let (entries, now) = join(entries, server_time(cx, session)).await;
    // Reading the server time needs a write. If that fails, the snapshot has no ages.
    Ok((entries?, now.ok()))
}

/// Returns the position of a third-party node, given the id that a [snapshot](read_snapshot) reported
/// for it.
pub(crate) async fn foreign_position(
    cx: &Context,
    session: &Session,
    name: &LockName,
    view: &QueueView,
    id: ClaimId,
) -> Result<Option<usize>> {
    let queue = cx.paths.queue(name);
    for (position, entry) in view.entries.iter().enumerate() {
        if foreign_id(0, entry.number).to_bytes()[8..] != id.to_bytes()[8..] {
            continue;
        }
        let path = format!("{queue}/{}", entry.node);
        let stat = session.call(session.client().check_stat(&path)).await?;
        if stat.is_some_and(|stat| foreign_id(stat.ephemeral_owner, entry.number) == id) {
            return Ok(Some(position));
        }
    }
    Ok(None)
}

/// Builds an id for a third-party node, with which it can be released.
fn foreign_id(session: i64, number: i32) -> ClaimId {
    let mut id = [0; 16];
    id[..8].copy_from_slice(&session.to_be_bytes());
    id[8..12].copy_from_slice(&number.to_be_bytes());
    ClaimId::from_bytes(id)
}

/// Returns whether the entry at `position` holds the lock, or will on its next request.
fn is_holder(view: &QueueView, position: usize, stat: Option<&Stat>) -> bool {
    let mode = view.entries[position].mode;
    // Only a holder can start a cooldown, so any remaining holder is shared and older than the cooldown.
    let predates = |cooldown: &CooldownEntry| {
        mode != LockMode::EXCLUSIVE && stat.is_some_and(|stat| stat.czxid < cooldown.mzxid)
    };
    let open = view.cooldown.as_ref().is_none_or(predates)
        && (view.deferred.is_empty() || mode != LockMode::EXCLUSIVE);
    open && admit(&view.modes(position), mode) == Verdict::Admit
}

fn to_entry(
    entry: &QueueEntry,
    holds: bool,
    value: Option<ClaimValue>,
    stat: Option<&Stat>,
    now: Option<i64>,
) -> Result<Entry> {
    let since = |then: i64| now.map_or(0, |now| u64::try_from(now.saturating_sub(then)).unwrap_or(0));
    let age = Duration::from_millis(stat.map_or(0, |stat| since(stat.ctime)));
    let ours = value.is_some();
    let token = match stat {
        // Third-party entries have no token, which is how readers recognise them.
        Some(stat) if holds && ours => Some(token_of(value.as_ref(), stat)?),
        _ => None,
    };
    let session = stat.map_or(0, |stat| stat.ephemeral_owner);
    let foreign = ClaimValue {
        tenure: 0,
        is_provisional: false,
        token: None,
        // A persistent node stays until it is deleted.
        ttl: if stat.is_some_and(|stat| stat.ephemeral_owner == 0) { Duration::MAX } else { Duration::ZERO },
        note: Note::NONE,
        owner: foreign_owner(format!("session {session:#x}")),
    };
    let ClaimValue { tenure, is_provisional, token: _, ttl, note, owner } = value.unwrap_or(foreign);
    // A holder would have confirmed its grant by now, so this is a waiter that died before it could mark its node.
    let is_overdue = is_provisional && age >= WAITER_TTL;
    Ok(Entry {
        id: entry.id().filter(|_| ours).unwrap_or(foreign_id(session, entry.number)),
        owner,
        lock_mode: entry.mode,
        upgrade_to: None,
        mode_sequence: 0,
        note,
        token,
        tenure: if holds && !is_overdue { tenure } else { 0 },
        age,
        // Heartbeats are not recorded, so the time of the last renewal is unknown.
        renewed: age,
        renewals: 0,
        left: ttl,
        ttl: if ours { ttl } else { Duration::MAX },
    })
}
