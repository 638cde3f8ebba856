//! The ledger: markers and records, stored alongside claims.

pub(crate) mod combined;
mod parts;
mod trim;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::row_limits::{MAX_MARKER_BYTES, MAX_MARKERS};
use leasehold_core::store_support::{retention, trial_marker};
use leasehold_core::{
    BootTime, Clock, LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind, Removal,
};

use self::parts::Parts;
use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pipeline::Kind;
use crate::error::{Failure, Result};
use crate::schema::arrays::Part;
use crate::schema::rows::{micros, number};
use crate::schema::statement::{Row, Statement};
use crate::schema::sweep::PAGE;

/// The response to a transaction.
struct Written {
    /// The rows of each part.
    results: Vec<Vec<Row>>,
    /// When the first attempt began, if an earlier attempt than the last may have committed.
    repeated_since: Option<BootTime>,
}

impl Written {
    fn take_row(&mut self, part: usize) -> Option<Row> {
        self.results.get_mut(part)?.pop()
    }

    /// Returns the outcome of a [new marker](Parts::put_marker) whose result has this index.
    fn outcome(&mut self, index: usize, marker: &Marker) -> Result<MarkerOutcome> {
        let Some(existing) = self.take_row(index) else { return Ok(MarkerOutcome::Made) };
        let existing = decode_marker(existing, marker.kind, &marker.name)?;
        // An equal marker that this owner made less than a round trip before the call passes for this one.
        let is_own = (&existing.by, &existing.text) == (&marker.by, &marker.text)
            && self.repeated_since.is_some_and(|since| existing.age <= Clock::system().now().since(since));
        Ok(if is_own { MarkerOutcome::Made } else { MarkerOutcome::Already(Box::new(existing)) })
    }
}

/// Runs a transaction in one round trip, with retries. The rows of the `names` serialize changes to their markers.
async fn write<D: Database>(
    client: &Arc<Client<D>>,
    kind: Kind,
    names: &[LockName],
    parts: Vec<Part>,
) -> Result<Written> {
    let started = Clock::system().now();
    let deadline = client.retry_deadline().await?;
    let mut repeated_since = None;
    let mut response = client.send(kind, names, parts.clone()).await.flatten();
    loop {
        let failure = match response {
            Ok(results) => return Ok(Written { results, repeated_since }),
            Err(failure) => failure,
        };
        repeated_since = repeated_since.or(failure.is_unknown().then_some(started));
        let was_blocked = failure.is_row_lock();
        deadline.sleep_or_fail(if repeated_since.is_some() { failure.unknown() } else { failure }).await?;
        response = if was_blocked {
            client.send_apart(kind, names, parts.clone()).await.flatten()
        } else {
            client.send(kind, names, parts.clone()).await.flatten()
        };
    }
}

pub(crate) async fn put_marker<D: Database>(
    client: &Arc<Client<D>>,
    marker: &Marker,
) -> Result<MarkerOutcome> {
    let mut parts = Parts::new(client);
    let existing = parts.put_marker(marker)?;
    write(client, Kind::Write, slice::from_ref(&marker.name), parts.all).await?.outcome(existing, marker)
}

pub(crate) async fn change_markers<D: Database>(
    client: &Arc<Client<D>>,
    removals: &[Removal],
    markers: &[Marker],
) -> Result<Vec<MarkerOutcome>> {
    let mut parts = Parts::new(client);
    for removal in removals {
        parts.remove_marker(removal);
    }
    let indexes = markers.iter().map(|marker| parts.put_marker(marker)).collect::<Result<Vec<_>>>()?;
    if parts.all.is_empty() {
        return Ok(Vec::new());
    }
    let names = removals.iter().map(|removal| &removal.name).chain(markers.iter().map(|marker| &marker.name));
    let mut written = write(client, Kind::Write, &Vec::from_iter(names.cloned()), parts.all).await?;
    indexes.into_iter().zip(markers).map(|(index, marker)| written.outcome(index, marker)).collect()
}

/// Inserts a row of each marker's size, and rolls that back. No other request has their keys, so it waits for none.
pub(crate) async fn make_room<D: Database>(client: &Arc<Client<D>>, markers: &[Marker]) -> Result<()> {
    if markers.is_empty() {
        return Ok(());
    }
    let mut parts = Parts::new(client);
    for marker in markers {
        parts.insert_marker(&trial_marker(marker, fastrand::usize(..)))?;
    }
    write(client, Kind::Trial, &[], parts.all).await.map(drop)
}

pub(crate) async fn remove_marker<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let mut parts = Parts::new(client);
    let found = parts.take_marker(kind, name, key);
    Ok(write(client, Kind::Write, slice::from_ref(name), parts.all).await?.take_row(found).is_some())
}

pub(crate) async fn append_record<D: Database>(client: &Arc<Client<D>>, record: &Record) -> Result<RecordId> {
    let mut parts = Parts::new(client);
    let added = parts.append_record(record)?;
    let row = write(client, Kind::Append, slice::from_ref(&record.name), parts.all).await?.take_row(added);
    let mut row = row.ok_or_else(|| Failure::invalid_data("a record has no id"))?;
    let id = RecordId(row.count()?);
    if retention::is_trim_due(row.int()?)
        && let Err(failure) = trim::remove_excess(client, &record.name).await
    {
        // The record is stored, and must not be sent again. The next trim removes more.
        let why = failure.message();
        tracing::debug!(target: "leasehold::store", name = %record.name, why, "old records were not removed");
    }
    Ok(id)
}

pub(crate) async fn markers<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
) -> Result<Vec<Marker>> {
    let mut parts = Parts::new(client);
    let found = parts.list_markers(kind, name);
    let rows = client.read_all(parts.all).await?.swap_remove(found);
    Failure::check_limit(rows.len(), MAX_MARKERS, "markers of one lock")?;
    rows.into_iter().map(|row| decode_marker(row, kind, name)).collect()
}

/// Returns the marker with this key, if there is one.
pub(crate) async fn marker<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Vec<Marker>> {
    let mut parts = Parts::new(client);
    let found = parts.read_marker(kind, name, key);
    let rows = client.read_all(parts.all).await?.swap_remove(found);
    rows.into_iter().map(|row| decode_marker(row, kind, name)).collect()
}

pub(crate) async fn records<D: Database>(
    client: &Arc<Client<D>>,
    name: Option<&LockName>,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let queries = &client.queries;
    let after = number(after.0);
    let limit = i64::try_from(limit).unwrap_or(i64::MAX).into();
    let query = match name {
        Some(name) => Statement::new(&queries.records_by_name, vec![name.as_str().into(), after, limit]),
        None => Statement::new(&queries.records, vec![after, limit]),
    };
    let rows = client.read(query).await?;
    rows.into_iter().rev().filter_map(|row| decode_record(row).transpose()).collect()
}

/// A position is the id of a record. The pass ends with a page of young records.
pub(crate) async fn old_records<D: Database>(
    client: &Arc<Client<D>>,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let values = vec![micros(age), number(from.parse().unwrap_or(0))];
    let rows = client.read(Statement::new(&client.sweeps.oldest_records, values)).await?;
    let is_full = rows.len() == PAGE;
    let mut names = Vec::new();
    let mut last = 0;
    let mut has_old = false;
    for mut row in rows {
        let id = row.int()?;
        let name = row.text()?;
        let is_old = row.int()? == 1;
        names.extend(LockName::parse(&name).ok().filter(|_| is_old));
        last = id;
        has_old = has_old || is_old;
    }
    Ok((names, (is_full && has_old).then(|| last.to_string())))
}

pub(crate) async fn remove_records<D: Database>(
    client: &Arc<Client<D>>,
    locks: &[(LockName, Duration)],
    dry_run: bool,
) -> Result<u64> {
    let of_each = |text| -> Vec<_> {
        locks
            .iter()
            .map(|(name, age)| Statement::new(text, vec![name.as_str().into(), micros(*age)]))
            .collect()
    };
    let counts = client.read_all(of_each(&client.sweeps.count_records)).await?;
    if !dry_run {
        client.write(of_each(&client.sweeps.delete_records)).await?;
    }
    counts.into_iter().flatten().map(|mut row| row.count::<u64>()).sum()
}

fn decode_marker(mut row: Row, kind: MarkerKind, name: &LockName) -> Result<Marker> {
    let key = row.text()?;
    let by = row.text()?;
    let text = row.maybe_text()?;
    // The query leaves out a text that is too long.
    Failure::check_limit(
        text.as_ref().map_or(usize::MAX, String::len),
        MAX_MARKER_BYTES,
        "bytes in a marker",
    )?;
    let text = text.unwrap_or_default();
    let made: u64 = row.count()?;
    let until: u64 = row.count()?;
    let now: u64 = row.count()?;
    let lasting = until.saturating_sub(now);
    let age = now.saturating_sub(made);
    Ok(Marker {
        kind,
        name: name.clone(),
        key,
        by,
        text,
        lasting: Duration::from_micros(lasting),
        age: Duration::from_micros(age),
    })
}

/// Converts a row to a record. Returns `None` for a record kind from a later version.
fn decode_record(mut row: Row) -> Result<Option<(RecordId, Record)>> {
    let id = row.count()?;
    let kind = row.text()?;
    let name = row.text()?;
    let by = row.text()?;
    let text = row.text()?;
    let made: u64 = row.count()?;
    let now: u64 = row.count()?;
    let Some(kind) = RecordKind::parse(&kind) else { return Ok(None) };
    let name = LockName::parse(&name).map_err(|error| Failure::invalid_data(&error.to_string()))?;
    let age = Duration::from_micros(now.saturating_sub(made));
    Ok(Some((RecordId(id), Record { kind, name, by, text, age })))
}
