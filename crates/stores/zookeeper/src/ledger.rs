//! Markers and run history. Markers and records are persistent nodes whose age depends only on the
//! servers' clock.

mod read;
pub(crate) mod sweep;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{OptionFuture, join, join3, try_join_all};
use leasehold_core::store_support::retention::{MAX_RECORDS, TRIM_EVERY, excess_with_headroom};
use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, StoreErrorKind};

use crate::conn::Session;
use crate::conn::client::{MAX_CHILDREN, check_children, check_data};
use crate::conn::protocol::{CreateMode, Error, Permission, Stat};
use crate::error::{Failure, Result};
use crate::ledger::read::{Barrier, last, read_directory, survey_ahead};
use crate::schema::paths::lock_name;
use crate::state::Context;
use crate::state::cooldown::server_time;

const MAX_ATTEMPTS: usize = 8;
/// The concurrent requests for one directory, which a caller is waiting for. Two such batches stay below the 1,000
/// outstanding requests at which a server throttles all its clients.
const LARGE_BATCH: usize = 400;
/// The concurrent requests for each directory, if many are read together.
const SMALL_BATCH: usize = 64;
/// The maximum number of locks whose history is read concurrently.
const MAX_CONCURRENT_LOCKS: usize = 16;

/// A node's name, data and stat.
type NodeData = (String, Vec<u8>, Stat);

pub(crate) async fn create_marker(cx: &Context, marker: &Marker) -> Result<MarkerOutcome> {
    let Marker { kind, name, key, .. } = marker;
    let session = cx.sessions.any().await?;
    let path = cx.paths.marker(*kind, name, key);
    let data = marker.to_words();
    let (directory, node) = path.rsplit_once('/').unwrap_or_default();
    let may_be_missing = cx.surveys.with(directory, cx.clock.now(), |nodes| {
        let was_empty = nodes.is_empty();
        nodes.insert(node.to_owned());
        was_empty
    });
    for _ in 0..MAX_ATTEMPTS {
        let new = (&*path, &*data, CreateMode::Persistent);
        match session.create_in_container(new, Permission::NONE, may_be_missing == Some(true)).await? {
            Ok(_) => return Ok(MarkerOutcome::Made),
            Err(Error::NodeExists) => {}
            Err(error) => return Err(error.into()),
        }
        let (now, found) = join(server_time(cx, &session), session.read(&path)).await;
        let Some((data, stat)) = found? else { continue };
        check_data(&path, &stat).inspect_err(|_| {
            cx.surveys.with(directory, cx.clock.now(), |nodes| nodes.remove(node));
        })?;
        let now = now?;
        if let Some(existing) = parse_marker(*kind, name, &data, &stat, now)? {
            return Ok(MarkerOutcome::Already(Box::new(existing)));
        }
        // The marker has expired. Another client may delete it first.
        let is_expired = |data: &[u8], stat: &Stat| is_expired_marker(*kind, name, data, stat, now);
        session.delete_if(directory, &[node.to_owned()], is_expired).await?;
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the marker changed on every attempt"))
}

pub(crate) async fn read_markers(cx: &Context, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
    let session = cx.sessions.any().await?;
    let all = cx.paths.markers(kind, name);
    let barrier = prepare_read(cx, &session, kind, name);
    let Some((mut found, now)) = read_directory(cx, &session, &all, usize::MAX, barrier).await? else {
        return Ok(Vec::new());
    };
    // Newest first.
    found.sort_by_key(|(_, _, stat)| std::cmp::Reverse(stat.czxid));
    let mut markers = Vec::new();
    let mut expired = Vec::new();
    for (order, (node, data, stat)) in found.into_iter().enumerate() {
        let path = format!("{all}/{node}");
        check_data(&path, &stat)?;
        match parse_marker(kind, name, &data, &stat, now)? {
            // Server times are whole milliseconds, so break ties to keep newer markers younger.
            Some(marker) => {
                let tie_break = Duration::from_nanos(u64::try_from(order).unwrap_or(0));
                markers.push(Marker { age: marker.age + tie_break, ..marker });
            }
            None => expired.push(node),
        }
    }
    if !expired.is_empty() {
        let name = name.clone();
        // The result does not depend on this, and a later read or sweep removes what it leaves.
        tokio::spawn(async move {
            let is_expired = |data: &[u8], stat: &Stat| is_expired_marker(kind, &name, data, stat, now);
            drop(session.delete_if(&all, &expired, is_expired).await);
        });
    }
    Ok(markers)
}

/// Returns the marker with this key, if there is one. An expired node is left to the next write or sweep.
pub(crate) async fn read_marker(
    cx: &Context,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Vec<Marker>> {
    let session = cx.sessions.any().await?;
    let path = cx.paths.marker(kind, name, key);
    let barrier = prepare_read(cx, &session, kind, name);
    let (passed, stat) = join(barrier.pass(&session, &path), session.stat(&path)).await;
    let Some(stat) = passed.and(stat)? else { return Ok(Vec::new()) };
    check_data(&path, &stat)?;
    let (now, found) = join(server_time(cx, &session), session.read_unchecked(&path)).await;
    let Some((data, stat)) = found? else { return Ok(Vec::new()) };
    Ok(Vec::from_iter(parse_marker(kind, name, &data, &stat, now?)?))
}

/// Returns the barrier that a read of markers needs, and starts the surveys for the reads that usually follow.
fn prepare_read(cx: &Context, session: &Arc<Session>, kind: MarkerKind, name: &LockName) -> Barrier {
    if kind != MarkerKind::Once {
        return Barrier::Sync;
    }
    survey_ahead(cx, session, name);
    Barrier::Quorum
}

pub(crate) async fn delete_marker(
    cx: &Context,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let session = cx.sessions.any().await?;
    let path = cx.paths.marker(kind, name, key);
    let (directory, node) = path.rsplit_once('/').unwrap_or_default();
    let mut is_small = cx.surveys.with(directory, cx.clock.now(), |nodes| nodes.remove(node)) == Some(true);
    if !is_small {
        let Some(stat) = session.stat_synced(&path).await? else { return Ok(false) };
        is_small = check_data(&path, &stat).is_ok();
    }
    let read = OptionFuture::from(is_small.then(|| session.read_unchecked(&path)));
    let (now, found, deleted) =
        join3(server_time(cx, &session), read, session.delete_reusable(&path, None)).await;
    // A marker that cannot be read can still be removed by its key.
    let was_active = match (found, now) {
        (Some(Ok(Some((data, stat)))), Ok(now)) => !is_expired_marker(kind, name, &data, &stat, now),
        _ => true,
    };
    match deleted? {
        Ok(()) => Ok(was_active),
        Err(Error::NoNode) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

pub(crate) async fn append_record(cx: &Context, record: &Record) -> Result<RecordId> {
    let session = cx.sessions.any().await?;
    let directory = cx.paths.records(&record.name);
    let path = format!("{directory}/r-");
    let data = record.to_words();
    let may_be_missing = cx.surveys.with(&directory, cx.clock.now(), |nodes| nodes.is_empty()) == Some(true);
    // Under an open root, any client may lock a name and start its history.
    let anyone = Permission::CREATE | Permission::READ;
    let new = (&*path, &*data, CreateMode::PersistentSequential);
    let (stat, number) = session.create_in_container(new, anyone, may_be_missing).await??;
    cx.surveys.with(&directory, cx.clock.now(), |nodes| nodes.insert(format!("r-{number:010}")));
    if usize::try_from(number).is_ok_and(|number| number % TRIM_EVERY == TRIM_EVERY - 1) {
        trim_records(&session, &directory).await?;
    }
    record_id(&stat)
}

/// Removes the excess of one lock's records.
async fn trim_records(session: &Session, directory: &str) -> Result<()> {
    let mut nodes = session.directory(directory).await?;
    if nodes.len() <= MAX_RECORDS - TRIM_EVERY {
        return Ok(());
    }
    nodes.sort_unstable();
    let mut records = Vec::new();
    for (node, data, _) in read_all(session, directory, nodes, LARGE_BATCH).await? {
        let kind = Record::from_words(&data, Duration::ZERO).map(|record| record.kind);
        records.push((format!("{directory}/{node}"), kind));
    }
    for batch in excess_with_headroom(&records, |(_, kind)| *kind).chunks(LARGE_BATCH) {
        let removals: Vec<_> = batch.iter().map(|(path, _)| session.delete(path)).collect();
        try_join_all(removals).await?;
    }
    Ok(())
}

pub(crate) async fn read_records(
    cx: &Context,
    name: Option<&LockName>,
    after: RecordId,
    max: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let session = cx.sessions.any().await?;
    let read = match name {
        Some(name) => read_directory(cx, &session, &cx.paths.records(name), max, Barrier::Sync).await?,
        None => read_records_of_all_locks(cx, &session, max).await?,
    };
    let Some((mut found, now)) = read else { return Ok(Vec::new()) };
    found.sort_by_key(|(_, _, stat)| stat.czxid);
    let mut records = Vec::new();
    for (_, data, stat) in &found {
        let id = record_id(stat)?;
        if let Some(record) = Record::from_words(data, age_of(stat, now))
            && id > after
        {
            records.push((id, record));
        }
    }
    Ok(records)
}

/// Returns the newest `max` records and the server's time, or `None` if there are no records.
async fn read_records_of_all_locks(
    cx: &Context,
    session: &Session,
    max: usize,
) -> Result<Option<(Vec<NodeData>, i64)>> {
    let all = cx.paths.all_records();
    let nodes = session.directory(&all).await?.into_iter().filter(|node| lock_name(node).is_some());
    let directories: Vec<_> = nodes.map(|node| format!("{all}/{node}")).collect();
    let mut found = Vec::new();
    for batch in directories.chunks(MAX_CONCURRENT_LOCKS) {
        let reads = batch.iter().map(|directory| read_newest(session, directory, max));
        found.extend(try_join_all(reads).await?.into_iter().flatten());
        found.sort_by_key(|(_, _, stat)| stat.czxid);
        found.drain(..found.len().saturating_sub(max));
    }
    if found.is_empty() {
        return Ok(None);
    }
    Ok(Some((found, server_time(cx, session).await?)))
}

/// Lists one lock's markers or records, and removes the directory if it is empty. Version 0.1.0 did not create
/// these directories as containers.
async fn list_or_remove(session: &Session, directory: &str) -> Result<Vec<String>> {
    let Some(stat) = session.stat(directory).await? else { return Ok(Vec::new()) };
    check_children(directory, &stat, MAX_CHILDREN)?;
    if stat.num_children == 0 {
        // The server refuses if a child has been added since, or if this login may only read.
        let _ = session.try_call(session.client().delete(directory, None)).await?;
    }
    session.children(directory).await
}

/// Reads the newest `max` records in a directory.
async fn read_newest(session: &Session, directory: &str, max: usize) -> Result<Vec<NodeData>> {
    read_all(session, directory, last(list_or_remove(session, directory).await?, max), SMALL_BATCH).await
}

/// Reads the given children of a directory, skipping any that have been deleted.
async fn read_all(
    session: &Session,
    directory: &str,
    nodes: Vec<String>,
    batch_size: usize,
) -> Result<Vec<NodeData>> {
    let mut found = Vec::new();
    for batch in nodes.chunks(batch_size) {
        let paths: Vec<String> = batch.iter().map(|node| format!("{directory}/{node}")).collect();
        let stats = try_join_all(paths.iter().map(|path| session.stat(path))).await?;
        let reads = paths.iter().zip(stats).map(|(path, stat)| session.read_after_stat(path, stat));
        for (node, read) in batch.iter().zip(try_join_all(reads).await?) {
            found.extend(read.map(|(data, stat)| (node.clone(), data, stat)));
        }
    }
    Ok(found)
}

fn record_id(stat: &Stat) -> Result<RecordId> {
    u64::try_from(stat.czxid).map(RecordId).map_err(|_| Failure::malformed("invalid zxid"))
}

fn age_of(stat: &Stat, now: i64) -> Duration {
    Duration::from_millis(u64::try_from(now.saturating_sub(stat.mtime)).unwrap_or(0))
}

fn is_expired_marker(kind: MarkerKind, name: &LockName, data: &[u8], stat: &Stat, now: i64) -> bool {
    matches!(parse_marker(kind, name, data, stat, now), Ok(None))
}

/// Parses a stored marker. Returns `None` if it has expired.
fn parse_marker(
    kind: MarkerKind,
    name: &LockName,
    data: &[u8],
    stat: &Stat,
    now: i64,
) -> Result<Option<Marker>> {
    let marker = Marker::from_words(kind, name, data).ok_or_else(Failure::unreadable_marker)?;
    let age = age_of(stat, now);
    let left = marker.lasting.checked_sub(age).filter(|left| !left.is_zero());
    Ok(left.map(|left| Marker { lasting: left, age, ..marker }))
}
