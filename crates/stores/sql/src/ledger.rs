//! The ledger: markers and records, stored alongside claims.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::row_limits::{MAX_MARKER_BYTES, MAX_MARKERS, MAX_RECORD_BYTES};
use leasehold_core::{Clock, LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pipeline::Kind;
use crate::error::{Failure, Result};
use crate::schema::rows::{micros, number};
use crate::schema::statement::{Row, Statement, Value};
use crate::schema::sweep::PAGE;

/// Runs a transaction in one round trip, with retries. Returns the row of its last statement but one, and whether an
/// earlier attempt may have committed.
async fn write<D: Database>(
    client: &Arc<Client<D>>,
    kind: Kind,
    name: &LockName,
    statements: Vec<Statement>,
) -> Result<(Option<Row>, bool)> {
    let deadline = client.retry_deadline().await?;
    let mut is_repeat = false;
    loop {
        match client.send(kind, Some(name), statements.clone()).await.flatten() {
            Ok(results) => {
                return Ok((results.into_iter().nth_back(1).and_then(|mut rows| rows.pop()), is_repeat));
            }
            Err(failure) => {
                is_repeat |= failure.is_unknown();
                deadline.sleep_or_fail(if is_repeat { failure.unknown() } else { failure }).await?;
            }
        }
    }
}

/// The row of the lock name serializes changes to its markers.
pub(crate) async fn put_marker<D: Database>(
    client: &Arc<Client<D>>,
    marker: &Marker,
) -> Result<MarkerOutcome> {
    let Marker { kind, name, key, by, text, lasting, age: _ } = marker;
    Failure::check_limit(text.len(), MAX_MARKER_BYTES, "bytes in a marker")?;
    let queries = &client.queries;
    let started = Clock::system().now();
    let id: Vec<Value> = vec![kind.word().into(), name.as_str().into(), key.into()];
    let values = [&id[..], &[by.into(), text.into(), micros(*lasting)], &id[..]].concat();
    let statements = client.lock_name_row(name).chain([
        Statement::new(&queries.delete_expired_marker, id.clone()),
        Statement::new(&queries.lock_marker, id),
        Statement::new(&queries.put_marker, values),
    ]);
    let statements = statements.collect();
    let (existing, is_repeat) = write(client, Kind::Write, name, statements).await?;
    let Some(existing) = existing else { return Ok(MarkerOutcome::Made) };
    let existing = decode_marker(existing, *kind, name)?;
    // An equal marker that this owner made less than a round trip before the call passes for this one.
    let is_own = is_repeat
        && (&existing.by, &existing.text) == (by, text)
        && existing.age <= Clock::system().now().since(started);
    Ok(if is_own { MarkerOutcome::Made } else { MarkerOutcome::Already(Box::new(existing)) })
}

pub(crate) async fn remove_marker<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let id: Vec<Value> = vec![kind.word().into(), name.as_str().into(), key.into()];
    let texts = [&client.queries.has_marker, &client.queries.delete_marker];
    let statements =
        client.lock_name_row(name).chain(texts.map(|text| Statement::new(text, id.clone()))).collect();
    Ok(write(client, Kind::Write, name, statements).await?.0.is_some())
}

pub(crate) async fn append_record<D: Database>(client: &Arc<Client<D>>, record: &Record) -> Result<RecordId> {
    let Record { kind, name, by, text, age: _ } = record;
    Failure::check_limit(text.len(), MAX_RECORD_BYTES, "bytes in a record")?;
    let queries = &client.queries;
    let statements = vec![
        Statement::new(&queries.lock_records, Vec::new()),
        Statement::new(
            &queries.put_record,
            vec![kind.word().into(), name.as_str().into(), by.into(), text.into()],
        ),
        Statement::new(&queries.last_record_id, Vec::new()),
        Statement::new(&queries.trim_records, vec![name.as_str().into(); 2]),
    ];
    let (row, _) = write(client, Kind::Append, name, statements).await?;
    Ok(RecordId(row.ok_or_else(|| Failure::invalid_data("a record has no id"))?.count()?))
}

pub(crate) async fn markers<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
) -> Result<Vec<Marker>> {
    let values = vec![kind.word().into(), name.as_str().into()];
    let rows = client.read(Statement::new(&client.queries.list_markers, values)).await?;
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
    let values = vec![kind.word().into(), name.as_str().into(), key.into()];
    let rows = client.read(Statement::new(&client.queries.read_marker, values)).await?;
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
        Some(name) => Statement::new(&queries.records_by_name, vec![after, name.as_str().into(), limit]),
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
    let counts = client.read_all(&of_each(&client.sweeps.count_records)).await?;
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
    let Some(kind) = RecordKind::of_word(&kind) else { return Ok(None) };
    let name = LockName::parse(&name).map_err(|error| Failure::invalid_data(&error.to_string()))?;
    let age = Duration::from_micros(now.saturating_sub(made));
    Ok(Some((RecordId(id), Record { kind, name, by, text, age })))
}
