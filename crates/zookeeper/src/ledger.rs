//! Markers and run history. Markers and records are persistent nodes whose age depends only on the
//! servers' clock.

pub(crate) mod sweep;

use std::time::Duration;

use leasehold_core::store_support::retention::{MAX_RECORDS, TRIM_EVERY, excess_with_headroom};
use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, StoreErrorKind};

use crate::conn::Session;
use crate::conn::client::{MAX_CHILDREN, check_children, check_data};
use crate::conn::protocol::{CreateMode, Error, Permission, Stat};
use crate::error::{Failure, Result};
use crate::schema::paths::{lock_name, parent};
use crate::state::Context;
use crate::state::cooldown::server_time;

const MAX_ATTEMPTS: usize = 8;
/// The maximum number of concurrent reads.
const MAX_CONCURRENT: usize = 64;
/// The maximum number of locks whose history is read concurrently.
const MAX_CONCURRENT_LOCKS: usize = 16;

/// A node's name, data and stat.
type NodeData = (String, Vec<u8>, Stat);

pub(crate) async fn create_marker(cx: &Context, marker: &Marker) -> Result<MarkerOutcome> {
    let Marker { kind, name, key, .. } = marker;
    let session = cx.sessions.any().await?;
    let path = cx.paths.marker(*kind, name, key);
    let data = marker.to_words();
    for _ in 0..MAX_ATTEMPTS {
        let directory = session.ensure_container(parent(&path), Permission::NONE);
        match session.try_create(&path, &data, CreateMode::Persistent, directory).await? {
            Ok(_) => return Ok(MarkerOutcome::Made),
            Err(Error::NodeExists) => {}
            // The parent directory was removed concurrently.
            Err(Error::NoNode) => continue,
            Err(error) => return Err(error.into()),
        }
        let Some((data, stat)) = session.read(&path).await? else { continue };
        check_data(&path, &stat)?;
        let now = server_time(cx, &session).await?;
        if let Some(existing) = parse_marker(*kind, name, &data, &stat, now)? {
            return Ok(MarkerOutcome::Already(Box::new(existing)));
        }
        // The marker has expired. Another client may delete it first.
        let (directory, node) = path.rsplit_once('/').unwrap_or_default();
        let is_expired = |data: &[u8], stat: &Stat| is_expired_marker(*kind, name, data, stat, now);
        session.delete_if(directory, &[node.to_owned()], is_expired).await?;
    }
    Err(Failure::new(StoreErrorKind::Unavailable, "the marker changed on every attempt"))
}

pub(crate) async fn read_markers(cx: &Context, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
    let session = cx.sessions.any().await?;
    let all = cx.paths.markers(kind, name);
    let nodes = list_or_remove(&session, &all).await?;
    if nodes.is_empty() {
        return Ok(Vec::new());
    }
    let now = server_time(cx, &session).await?;
    let mut found = read_all(&session, &all, nodes).await?;
    // Newest first.
    found.sort_by_key(|(_, _, stat)| std::cmp::Reverse(stat.czxid));
    let (mut markers, mut expired) = (Vec::new(), Vec::new());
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
    session.delete_if(&all, &expired, |data, stat| is_expired_marker(kind, name, data, stat, now)).await?;
    Ok(markers)
}

pub(crate) async fn delete_marker(
    cx: &Context,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let session = cx.sessions.any().await?;
    let path = cx.paths.marker(kind, name, key);
    let Some((data, stat)) = session.read(&path).await? else { return Ok(false) };
    let marker = parse_marker(kind, name, &data, &stat, server_time(cx, &session).await?);
    // A marker that cannot be read can still be removed by its key.
    let was_active = !matches!(marker, Ok(None));
    match session.delete_reusable(&path, None).await? {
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
    let mut created = Err(Error::NoNode);
    for _ in 0..MAX_ATTEMPTS {
        // Under an open root, any client may lock a name and start its history.
        let make = session.ensure_container(&directory, Permission::CREATE | Permission::READ);
        created = session.try_create(&path, &data, CreateMode::PersistentSequential, make).await?;
        // The directory may have been removed again because it was empty.
        if !matches!(created, Err(Error::NoNode)) {
            break;
        }
    }
    let (stat, number) = created?;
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
    for batch in nodes.chunks(MAX_CONCURRENT) {
        records.extend(read_all(session, directory, batch.to_vec()).await?.into_iter().map(
            |(node, data, _)| {
                (
                    format!("{directory}/{node}"),
                    Record::from_words(&data, Duration::ZERO).map(|record| record.kind),
                )
            },
        ));
    }
    for batch in excess_with_headroom(&records, |(_, kind)| *kind).chunks(MAX_CONCURRENT) {
        let removals: Vec<_> = batch.iter().map(|(path, _)| session.delete(path)).collect();
        futures_util::future::try_join_all(removals).await?;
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
    let directories = match name {
        Some(name) => vec![cx.paths.records(name)],
        None => {
            let all = cx.paths.all_records();
            let nodes = session.directory(&all).await?;
            nodes
                .iter()
                .filter(|node| lock_name(node).is_some())
                .map(|node| format!("{all}/{node}"))
                .collect()
        }
    };
    let mut found = Vec::new();
    for batch in directories.chunks(MAX_CONCURRENT_LOCKS) {
        let reads = batch.iter().map(|directory| read_newest(&session, directory, max));
        found.extend(futures_util::future::try_join_all(reads).await?.into_iter().flatten());
        found.sort_by_key(|(_, _, stat)| stat.czxid);
        found.drain(..found.len().saturating_sub(max));
    }
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let now = server_time(cx, &session).await?;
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
    let mut nodes = list_or_remove(session, directory).await?;
    nodes.sort_unstable();
    let nodes = nodes.split_off(nodes.len().saturating_sub(max));
    read_all(session, directory, nodes).await
}

/// Reads the given children of a directory, skipping any that have been deleted.
async fn read_all(session: &Session, directory: &str, nodes: Vec<String>) -> Result<Vec<NodeData>> {
    let mut found = Vec::new();
    for batch in nodes.chunks(MAX_CONCURRENT) {
        let paths: Vec<String> = batch.iter().map(|node| format!("{directory}/{node}")).collect();
        let read = futures_util::future::join_all(paths.iter().map(|path| session.read(path))).await;
        for (node, read) in batch.iter().zip(read) {
            found.extend(read?.map(|(data, stat)| (node.clone(), data, stat)));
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
