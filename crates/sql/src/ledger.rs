//! The ledger: markers and records, stored alongside claims.

use std::time::Duration;

use leasehold_core::store_support::row_limits::{MAX_MARKER_BYTES, MAX_MARKERS, MAX_RECORD_BYTES};
use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::{PooledConnection, Priority};
use crate::error::{Failure, Result};
use crate::schema::rows::{micros, number};
use crate::schema::statement::{Row, Statement, Value};
use crate::schema::sweep::PAGE;

/// Begins a transaction and reads a marker. Locks the row of the lock name, which serializes changes to
/// its markers.
async fn lock_marker<D: Database>(
    client: &Client<D>,
    conn: &mut PooledConnection<'_, D>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Option<Marker>> {
    let mut batch = client.begin();
    batch.extend(client.lock_name_row(name));
    let values = vec![kind.word().into(), name.as_str().into(), key.into()];
    batch.push(Statement::new(&client.queries.get_marker, values));
    let found = conn.run(&batch).await?.pop().unwrap_or_default().into_iter().next();
    found.map(|row| decode_marker(row, kind, name)).transpose()
}

pub(crate) async fn put_marker<D: Database>(client: &Client<D>, marker: &Marker) -> Result<MarkerOutcome> {
    let Marker { kind, name, key, by, text, lasting, age: _ } = marker;
    Failure::check_limit(text.len(), MAX_MARKER_BYTES, "bytes in a marker")?;
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    let existing = lock_marker(client, &mut conn, *kind, name, key).await?;
    let values =
        vec![kind.word().into(), name.as_str().into(), key.into(), by.into(), text.into(), micros(*lasting)];
    let put = existing.is_none().then(|| Statement::new(&client.queries.put_marker, values));
    client.commit(&mut conn, put.into_iter().collect()).await?;
    conn.recycle();
    Ok(existing.map_or(MarkerOutcome::Made, |marker| MarkerOutcome::Already(Box::new(marker))))
}

pub(crate) async fn remove_marker<D: Database>(
    client: &Client<D>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    let existed = lock_marker(client, &mut conn, kind, name, key).await?.is_some();
    let values = vec![kind.word().into(), name.as_str().into(), key.into()];
    client.commit(&mut conn, vec![Statement::new(&client.queries.delete_marker, values)]).await?;
    conn.recycle();
    Ok(existed)
}

pub(crate) async fn append_record<D: Database>(client: &Client<D>, record: &Record) -> Result<RecordId> {
    let Record { kind, name, by, text, age: _ } = record;
    Failure::check_limit(text.len(), MAX_RECORD_BYTES, "bytes in a record")?;
    let mut conn = client.pool.checkout(Priority::Normal).await?;
    // The pool retries a first batch that fails on a reused connection, which must not happen to one that inserts.
    if conn.is_reused() {
        conn.run(&[Statement::new(&client.queries.now, Vec::new())]).await?;
    }
    let mut batch = client.begin();
    batch.push(Statement::new(&client.queries.lock_records, Vec::new()));
    let name: Value = name.as_str().into();
    let values = vec![kind.word().into(), name.clone(), by.into(), text.into()];
    batch.push(Statement::new(&client.queries.put_record, values));
    batch.push(Statement::new(&client.queries.last_record_id, Vec::new()));
    batch.push(Statement::new(&client.queries.trim_records, vec![name.clone(), name]));
    let id_index = batch.len() - 2;
    let mut results = client.commit(&mut conn, batch).await?;
    conn.recycle();
    let row = results.get_mut(id_index).and_then(Vec::pop);
    Ok(RecordId(row.ok_or_else(|| Failure::invalid_data("a record has no id"))?.count()?))
}

pub(crate) async fn markers<D: Database>(
    client: &Client<D>,
    kind: MarkerKind,
    name: &LockName,
) -> Result<Vec<Marker>> {
    let values = vec![kind.word().into(), name.as_str().into()];
    let rows = client.read(Statement::new(&client.queries.list_markers, values)).await?;
    Failure::check_limit(rows.len(), MAX_MARKERS, "markers of one lock")?;
    rows.into_iter().map(|row| decode_marker(row, kind, name)).collect()
}

pub(crate) async fn records<D: Database>(
    client: &Client<D>,
    name: Option<&LockName>,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let queries = &client.queries;
    let (after, limit) = (number(after.0), i64::try_from(limit).unwrap_or(i64::MAX).into());
    let query = match name {
        Some(name) => Statement::new(&queries.records_by_name, vec![after, name.as_str().into(), limit]),
        None => Statement::new(&queries.records, vec![after, limit]),
    };
    let rows = client.read(query).await?;
    rows.into_iter().rev().filter_map(|row| decode_record(row).transpose()).collect()
}

/// A position is the id of a record. The pass ends with a page of young records.
pub(crate) async fn old_records<D: Database>(
    client: &Client<D>,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let values = vec![micros(age), number(from.parse().unwrap_or(0))];
    let rows = client.read(Statement::new(&client.sweeps.oldest_records, values)).await?;
    let (is_full, mut names, mut last, mut has_old) = (rows.len() == PAGE, Vec::new(), 0, false);
    for mut row in rows {
        let (id, name, is_old) = (row.int()?, row.text()?, row.int()? == 1);
        names.extend(LockName::parse(&name).ok().filter(|_| is_old));
        (last, has_old) = (id, has_old || is_old);
    }
    Ok((names, (is_full && has_old).then(|| last.to_string())))
}

pub(crate) async fn remove_records<D: Database>(
    client: &Client<D>,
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
    let (key, by, text) = (row.text()?, row.text()?, row.maybe_text()?);
    // The query leaves out a text that is too long.
    Failure::check_limit(
        text.as_ref().map_or(usize::MAX, String::len),
        MAX_MARKER_BYTES,
        "bytes in a marker",
    )?;
    let text = text.unwrap_or_default();
    let (made, until, now): (u64, u64, u64) = (row.count()?, row.count()?, row.count()?);
    let (lasting, age) = (until.saturating_sub(now), now.saturating_sub(made));
    let (lasting, age) = (Duration::from_micros(lasting), Duration::from_micros(age));
    Ok(Marker { kind, name: name.clone(), key, by, text, lasting, age })
}

/// Converts a row to a record. Returns `None` for a record kind from a later version.
fn decode_record(mut row: Row) -> Result<Option<(RecordId, Record)>> {
    let (id, kind, name) = (row.count()?, row.text()?, row.text()?);
    let (by, text) = (row.text()?, row.text()?);
    let (made, now): (u64, u64) = (row.count()?, row.count()?);
    let Some(kind) = RecordKind::of_word(&kind) else { return Ok(None) };
    let name = LockName::parse(&name).map_err(|error| Failure::invalid_data(&error.to_string()))?;
    let age = Duration::from_micros(now.saturating_sub(made));
    Ok(Some((RecordId(id), Record { kind, name, by, text, age })))
}
