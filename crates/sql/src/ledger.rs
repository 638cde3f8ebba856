//! The ledger: markers and records, stored alongside claims.

use std::time::Duration;

use leasehold_core::{LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::{Haste, Lent};
use crate::error::{Fail, Result};
use crate::schema::rows::{micros, number};
use crate::schema::statement::{Row, Statement, Value};

/// Begins a transaction and reads a marker. Locks the row of the lock name, which serializes changes to
/// its markers.
async fn take_mark<D: Database>(
    client: &Client<D>,
    lent: &mut Lent<'_, D>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Option<Marker>> {
    let mut batch = client.begin();
    batch.extend(client.take_name(name));
    let values = vec![kind.word().into(), name.as_str().into(), key.into()];
    batch.push(Statement::new(&client.texts.mark, values));
    let found = lent.run(&batch).await?.pop().unwrap_or_default().into_iter().next();
    found.map(|row| mark_of(row, kind, name)).transpose()
}

pub(crate) async fn make_mark<D: Database>(client: &Client<D>, mark: &Marker) -> Result<MarkerOutcome> {
    let Marker { kind, name, key, by, text, lasting, age: _ } = mark;
    let mut lent = client.pool.lend(Haste::Usual).await?;
    let stands = take_mark(client, &mut lent, *kind, name, key).await?;
    let values =
        vec![kind.word().into(), name.as_str().into(), key.into(), by.into(), text.into(), micros(*lasting)];
    let put = stands.is_none().then(|| Statement::new(&client.texts.put_mark, values));
    client.commit(&mut lent, put.into_iter().collect()).await?;
    lent.give_back();
    Ok(stands.map_or(MarkerOutcome::Made, |mark| MarkerOutcome::Already(Box::new(mark))))
}

pub(crate) async fn remove_mark<D: Database>(
    client: &Client<D>,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let mut lent = client.pool.lend(Haste::Usual).await?;
    let stood = take_mark(client, &mut lent, kind, name, key).await?.is_some();
    let values = vec![kind.word().into(), name.as_str().into(), key.into()];
    client.commit(&mut lent, vec![Statement::new(&client.texts.drop_mark, values)]).await?;
    lent.give_back();
    Ok(stood)
}

pub(crate) async fn write_record<D: Database>(client: &Client<D>, record: &Record) -> Result<RecordId> {
    let Record { kind, name, by, text, age: _ } = record;
    let mut lent = client.pool.lend(Haste::Usual).await?;
    // The pool retries a first batch that fails on a reused connection, which must not happen to one that inserts.
    if lent.is_reused() {
        lent.run(&[Statement::new(&client.texts.now, Vec::new())]).await?;
    }
    let mut batch = client.begin();
    batch.push(Statement::new(&client.texts.one_by_one, Vec::new()));
    let name: Value = name.as_str().into();
    let values = vec![kind.word().into(), name.clone(), by.into(), text.into()];
    batch.push(Statement::new(&client.texts.put_record, values));
    batch.push(Statement::new(&client.texts.number, Vec::new()));
    batch.push(Statement::new(&client.texts.trim, vec![name.clone(), name, i64::from(Record::MOST).into()]));
    let numbered = batch.len() - 2;
    let mut answers = client.commit(&mut lent, batch).await?;
    lent.give_back();
    let row = answers.get_mut(numbered).and_then(Vec::pop);
    Ok(RecordId(row.ok_or_else(|| Fail::garbled("a record has no id"))?.count()?))
}

pub(crate) async fn markers<D: Database>(
    client: &Client<D>,
    kind: MarkerKind,
    name: &LockName,
) -> Result<Vec<Marker>> {
    let values = vec![kind.word().into(), name.as_str().into()];
    let rows = client.read(Statement::new(&client.texts.marks, values)).await?;
    rows.into_iter().map(|row| mark_of(row, kind, name)).collect()
}

pub(crate) async fn records<D: Database>(
    client: &Client<D>,
    name: Option<&LockName>,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let texts = &client.texts;
    let (after, limit) = (number(after.0), i64::try_from(limit).unwrap_or(i64::MAX).into());
    let query = match name {
        Some(name) => Statement::new(&texts.records_of, vec![after, name.as_str().into(), limit]),
        None => Statement::new(&texts.records, vec![after, limit]),
    };
    let rows = client.read(query).await?;
    rows.into_iter().rev().filter_map(|row| record_of(row).transpose()).collect()
}

fn mark_of(mut row: Row, kind: MarkerKind, name: &LockName) -> Result<Marker> {
    let (_, _) = (row.text()?, row.text()?);
    let (key, by, text) = (row.text()?, row.text()?, row.text()?);
    let (made, until, now): (u64, u64, u64) = (row.count()?, row.count()?, row.count()?);
    let (lasting, age) = (until.saturating_sub(now), now.saturating_sub(made));
    let (lasting, age) = (Duration::from_micros(lasting), Duration::from_micros(age));
    Ok(Marker { kind, name: name.clone(), key, by, text, lasting, age })
}

/// Converts a row to a record. Returns `None` for a record kind from a later version.
fn record_of(mut row: Row) -> Result<Option<(RecordId, Record)>> {
    let (id, word, name) = (row.count()?, row.text()?, row.text()?);
    let (by, text) = (row.text()?, row.text()?);
    let (made, now): (u64, u64) = (row.count()?, row.count()?);
    let Some(kind) = RecordKind::of_word(&word) else { return Ok(None) };
    let name = LockName::parse(&name).map_err(|error| Fail::garbled(&error.to_string()))?;
    let age = Duration::from_micros(now.saturating_sub(made));
    Ok(Some((RecordId(id), Record { kind, name, by, text, age })))
}
