//! History records. Each write replaces a document, so a lock's newest records have a small one, and move to its archive
//! in batches. A record is written there before it is removed here, and readers read in the opposite order.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::store_support::{retention, row_limits};
use leasehold_core::{BootTime, LockName, Record, RecordId, RecordKind, ServerTime};

use crate::backend::{Backend, Key, Kind, Write};
use crate::conn::Lane;
use crate::error::{Failure, Result};
use crate::schema::ledger::{History, StoredRecord};
use crate::schema::{self, micros};
use crate::state::{Client, Loaded, Step};

/// The newest records, which stay out of the archive. Each run of a job reads this many.
const NEWEST: usize = 32;
/// How many further records are moved to the archive at once.
const BATCH: usize = 16;
const MAX_ARCHIVE_BYTES: usize = 2 << 20;

pub(super) fn load<V>(loaded: &Loaded<V>) -> Result<History> {
    Ok(schema::decode(loaded.text())?.0)
}

/// Changes a document. `change` returns a result, and whether it has changed anything.
async fn edit<B: Backend, T>(
    client: &Client<B>,
    key: Key,
    mut change: impl FnMut(&mut History, BootTime) -> (T, bool),
) -> Result<(T, Option<ServerTime>)> {
    let updated = client.update(&key, Lane::Ordinary, |loaded| {
        let mut history = load(loaded)?;
        Ok(match change(&mut history, loaded.now) {
            (result, false) => Step::Keep(result),
            (result, true) if history.records.is_empty() && history.archived_from.is_none() => {
                Step::Delete(result)
            }
            (result, true) => Step::Write(Write::of(schema::encode(&history, loaded.now)), result),
        })
    });
    let (result, written) = updated.await?;
    Ok((result, written.map(|written| written.value)))
}

pub(crate) async fn append<B: Backend>(client: &Client<B>, record: &Record) -> Result<RecordId> {
    let max_bytes = client.link.profile.max_bytes;
    let size = StoredRecord::new(record, 0).size();
    let limit = row_limits::MAX_RECORD_BYTES.min(max_bytes / 8);
    if size > limit {
        return Err(Failure::too_large("the history record", size, limit).help("write a shorter one"));
    }
    let ((id, overflow), written) = edit(client, Key::of(Kind::History, &record.name), |history, now| {
        let last =
            history.records.last().map_or(0, |last| last.id).max(client.last_record.load(Ordering::Relaxed));
        let id = micros(now).max(last + 1);
        history.records.push(StoredRecord::new(record, id));
        let excess = excess(&history.records, max_bytes / 4);
        ((id, (excess > 0).then(|| (history.records.clone(), excess))), true)
    })
    .await?;
    client.last_record.fetch_max(id, Ordering::Relaxed);
    // The next record, of any client, must see a later time. Some clocks count milliseconds.
    if written.is_some_and(|now| now.as_micros() <= id) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    if let Some((records, excess)) = overflow {
        // The record is stored. After a failure, the next one tries again.
        drop(archive(client, &record.name, records.split_at(excess)).await);
    }
    Ok(RecordId(id))
}

/// Returns how many of the oldest records are due for the archive.
fn excess(records: &[StoredRecord], max_bytes: usize) -> usize {
    let mut bytes = 0;
    let fits = |record: &&StoredRecord| {
        bytes += record.size();
        bytes <= max_bytes
    };
    let fitting = records.iter().rev().take_while(fits).count();
    let is_due = fitting < records.len() || records.len() >= NEWEST + BATCH;
    if is_due { records.len() - fitting.min(NEWEST) } else { 0 }
}

async fn archive<B: Backend>(
    client: &Client<B>,
    name: &LockName,
    (moved, newer): (&[StoredRecord], &[StoredRecord]),
) -> Result<()> {
    let limit = MAX_ARCHIVE_BYTES.min(client.link.profile.max_bytes / 2);
    let last = moved.last().map_or(0, |last| last.id);
    let (oldest, _) = edit(client, Key::of(Kind::Archive, name), |archive, _| {
        let last = archive.records.last().map_or(last, |archived| archived.id.max(last));
        let mut all = merge([std::mem::take(&mut archive.records), moved.to_vec(), newer.to_vec()].concat());
        shrink(&mut all, last, limit);
        archive.records = all.into_iter().filter(|record| record.id <= last).collect();
        (archive.records.first().map(|oldest| oldest.id), true)
    })
    .await?;
    edit(client, Key::of(Kind::History, name), |history, _| {
        history.records.retain(|record| record.id > last);
        history.archived_from = oldest;
        ((), true)
    })
    .await
    .map(drop)
}

/// Sorts a lock's records, and removes duplicates and those that exceed the limit of every store.
fn merge(mut records: Vec<StoredRecord>) -> Vec<StoredRecord> {
    records.sort_by_key(|record| record.id);
    records.dedup_by_key(|record| record.id);
    let excess: BTreeSet<_> =
        retention::excess(&records, StoredRecord::kind).into_iter().map(|it| it.id).collect();
    records.retain(|record| !excess.contains(&record.id));
    records
}

/// Removes records until those up to the id `last` fit in `limit` bytes: first the old skips, then the oldest.
fn shrink(records: &mut Vec<StoredRecord>, last: u64, limit: usize) {
    let archived = records.iter().filter(|record| record.id <= last);
    let mut excess = archived.map(StoredRecord::size).sum::<usize>().saturating_sub(limit);
    let newest = records.iter().rev().nth(retention::NEWEST_RECORDS - 1).map_or(0, |record| record.id);
    for only_skips in [true, false] {
        records.retain(|record| {
            let is_old_skip = record.id < newest && record.kind() == Some(RecordKind::Skip);
            let goes = excess > 0 && record.id <= last && (is_old_skip || !only_skips);
            excess = if goes { excess.saturating_sub(record.size()) } else { excess };
            !goes
        });
    }
}

/// The newest records of a lock, as one request has found them.
pub(super) struct Newest {
    pub(super) name: LockName,
    history: History,
    now: BootTime,
}

impl Newest {
    /// Returns `None` for a document that cannot be read, so that it does not hide the others.
    pub(super) fn of<V>(name: &str, loaded: &Loaded<V>) -> Option<Self> {
        Some(Self { name: LockName::parse(name).ok()?, history: load(loaded).ok()?, now: loaded.now })
    }

    pub(super) fn last_id(&self) -> u64 {
        self.history.records.last().map_or(0, |last| last.id)
    }
}

pub(crate) async fn read<B: Backend>(
    client: &Client<B>,
    name: &LockName,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let loaded = client.read(&Key::of(Kind::History, name), Lane::Ordinary, false).await?;
    let newest = Newest { name: name.clone(), history: load(&loaded)?, now: loaded.now };
    select(client, vec![newest], after, limit).await
}

/// Returns the newest `limit` records after `after` of these locks, oldest first. It reads their archives if necessary.
pub(super) async fn select<B: Backend>(
    client: &Client<B>,
    locks: Vec<Newest>,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    // No record up to this id can be among the results.
    let mut ids: Vec<_> =
        locks.iter().flat_map(|lock| &lock.history.records).map(|record| record.id).collect();
    ids.sort_unstable_by(|one, other| other.cmp(one));
    let floor = limit.checked_sub(1).and_then(|last| ids.get(last)).map_or(after.0, |id| after.0.max(id - 1));
    let mut reads = Vec::new();
    for Newest { name, history: History { mut records, archived_from }, now } in locks {
        reads.push(async move {
            if archived_from.is_some() && records.first().is_none_or(|oldest| oldest.id - 1 > floor) {
                records.extend(
                    load(&client.read(&Key::of(Kind::Archive, &name), Lane::Ordinary, false).await?)?.records,
                );
            }
            let wanted = merge(records).into_iter().filter(|record| record.id > floor);
            Ok::<Vec<_>, Failure>(wanted.filter_map(|record| record.into_record(&name, now)).collect())
        });
    }
    let mut records = try_join_all(reads).await?.concat();
    records.sort_by(|(id, one), (other_id, other)| (id, &one.name).cmp(&(other_id, &other.name)));
    Ok(records.split_off(records.len().saturating_sub(limit)))
}

/// Removes a lock's records of at least this age, and returns their number.
pub(crate) async fn prune<B: Backend>(
    client: &Client<B>,
    name: &LockName,
    age: Duration,
    dry_run: bool,
) -> Result<u64> {
    let remove = |history: &mut History, now: BootTime| {
        let old = history.records.extract_if(.., |record| now.since(schema::time(record.id)) >= age);
        old.map(|record| record.id).collect::<BTreeSet<_>>()
    };
    let ((mut removed, oldest), _) = edit(client, Key::of(Kind::Archive, name), |archive, now| {
        let removed = remove(archive, now);
        let is_changed = !removed.is_empty() && !dry_run;
        ((removed, archive.records.first().map(|oldest| oldest.id)), is_changed)
    })
    .await?;
    let (newer, _) = edit(client, Key::of(Kind::History, name), |history, now| {
        let newer = remove(history, now);
        // The archive may have got records since it was read, unless this document agrees on what it had.
        let is_outdated =
            history.archived_from.is_some_and(|from| removed.contains(&from) || oldest > Some(from));
        history.archived_from = if is_outdated { oldest } else { history.archived_from };
        let is_changed = (is_outdated || !newer.is_empty()) && !dry_run;
        (newer, is_changed)
    })
    .await?;
    removed.extend(newer);
    Ok(removed.len() as u64)
}
