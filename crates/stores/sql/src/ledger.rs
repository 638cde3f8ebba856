//! The ledger: markers and records, stored alongside claims.

pub(crate) mod combined;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::row_limits::{MAX_MARKER_BYTES, MAX_MARKERS, MAX_RECORD_BYTES};
use leasehold_core::store_support::trial_marker;
use leasehold_core::{
    BootTime, Clock, LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind, Removal,
};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pipeline::Kind;
use crate::error::{Failure, Result};
use crate::schema::queries::Queries;
use crate::schema::rows::{micros, number};
use crate::schema::statement::{Row, Statement, Value};
use crate::schema::sweep::PAGE;

/// The number of statements that create a marker. The second returns the one that was there.
const PUT_STATEMENTS: usize = 3;

/// The response to a transaction.
struct Written {
    /// The rows of each statement.
    results: Vec<Vec<Row>>,
    /// When the first attempt began, if an earlier attempt than the last may have committed.
    repeated_since: Option<BootTime>,
}

impl Written {
    fn take_row(&mut self, statement: usize) -> Option<Row> {
        self.results.get_mut(statement)?.pop()
    }

    /// Returns the outcome of a marker whose [statements](put_statements) began at this index.
    fn outcome(&mut self, index: usize, marker: &Marker) -> Result<MarkerOutcome> {
        let Some(existing) = self.take_row(index + 1) else { return Ok(MarkerOutcome::Made) };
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
    statements: Vec<Statement>,
) -> Result<Written> {
    let started = Clock::system().now();
    let deadline = client.retry_deadline().await?;
    let mut repeated_since = None;
    let mut response = client.send(kind, names, statements.clone()).await.flatten();
    loop {
        let failure = match response {
            Ok(results) => return Ok(Written { results, repeated_since }),
            Err(failure) => failure,
        };
        repeated_since = repeated_since.or(failure.is_unknown().then_some(started));
        let was_blocked = failure.is_row_lock();
        deadline.sleep_or_fail(if repeated_since.is_some() { failure.unknown() } else { failure }).await?;
        response = if was_blocked {
            client.send_apart(kind, names, statements.clone()).await.flatten()
        } else {
            client.send(kind, names, statements.clone()).await.flatten()
        };
    }
}

fn marker_id(kind: MarkerKind, name: &LockName, key: &str) -> Vec<Value> {
    vec![kind.word().into(), name.as_str().into(), key.into()]
}

fn put_statements(queries: &Queries, marker: &Marker) -> Result<[Statement; PUT_STATEMENTS]> {
    let Marker { kind, name, key, by, text, lasting, age: _ } = marker;
    Failure::check_limit(text.len(), MAX_MARKER_BYTES, "bytes in a marker")?;
    let id = marker_id(*kind, name, key);
    let values = [&id[..], &[by.into(), text.into(), micros(*lasting)], &id[..]].concat();
    Ok([
        Statement::new(&queries.delete_expired_marker, id.clone()),
        Statement::new(&queries.lock_marker, id),
        Statement::new(&queries.put_marker, values),
    ])
}

pub(crate) async fn put_marker<D: Database>(
    client: &Arc<Client<D>>,
    marker: &Marker,
) -> Result<MarkerOutcome> {
    let statements = put_statements(&client.queries, marker)?.into();
    write(client, Kind::Write, slice::from_ref(&marker.name), statements).await?.outcome(0, marker)
}

pub(crate) async fn change_markers<D: Database>(
    client: &Arc<Client<D>>,
    removals: &[Removal],
    markers: &[Marker],
) -> Result<Vec<MarkerOutcome>> {
    let queries = &client.queries;
    let remove = |Removal { kind, name, key, text, .. }: &Removal| {
        let mut values = marker_id(*kind, name, key);
        values.extend(text.as_ref().map(Value::from));
        Statement::new(
            if text.is_some() { &queries.delete_marker_with_text } else { &queries.delete_marker },
            values,
        )
    };
    let mut statements: Vec<_> = removals.iter().map(remove).collect();
    for marker in markers {
        statements.extend(put_statements(queries, marker)?);
    }
    if statements.is_empty() {
        return Ok(Vec::new());
    }
    let names = removals.iter().map(|removal| &removal.name).chain(markers.iter().map(|marker| &marker.name));
    let mut written = write(client, Kind::Write, &Vec::from_iter(names.cloned()), statements).await?;
    let indexes = (removals.len()..).step_by(PUT_STATEMENTS);
    indexes.zip(markers).map(|(index, marker)| written.outcome(index, marker)).collect()
}

/// Inserts a row of each marker's size, and rolls that back. No other request has their keys, so it waits for none.
pub(crate) async fn make_room<D: Database>(client: &Arc<Client<D>>, markers: &[Marker]) -> Result<()> {
    let mut statements = Vec::new();
    for marker in markers {
        let [_, _, insert] = put_statements(&client.queries, &trial_marker(marker, fastrand::usize(..)))?;
        statements.push(insert);
    }
    if statements.is_empty() {
        return Ok(());
    }
    write(client, Kind::Trial, &[], statements).await.map(drop)
}

pub(crate) async fn remove_marker<D: Database>(
    client: &Arc<Client<D>>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let texts = [&client.queries.has_marker, &client.queries.delete_marker];
    let statements = texts.map(|text| Statement::new(text, marker_id(kind, name, key))).into();
    Ok(write(client, Kind::Write, slice::from_ref(name), statements).await?.take_row(0).is_some())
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
    let row = write(client, Kind::Append, slice::from_ref(name), statements).await?.take_row(2);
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
    let rows = client.read(Statement::new(&client.queries.read_marker, marker_id(kind, name, key))).await?;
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
