//! The ledger: markers and records, stored alongside claims.

pub(crate) mod combined;

use std::sync::LazyLock;
use std::time::Duration;

use leasehold_core::store_support::row_limits::{
    MAX_MARKER_BYTES, MAX_MARKERS, MAX_RECORD_BYTES, select_list,
};
use leasehold_core::store_support::{retention, trial_marker};
use leasehold_core::{
    LockName, Marker, MarkerKind, MarkerOutcome, Op, Record, RecordId, RecordKind, Removal, Result,
};
use rusqlite::{Connection, OptionalExtension, Row, params};

use crate::error::{self, Failure};
use crate::schema::columns::columns;
use crate::schema::rows::{parse_name, wall_after};
use crate::schema::time::{duration, nanos, to_sql};
use crate::state::Client;
use crate::state::db::WriteOptions;
use crate::state::transaction::Transaction;

/// The records that one step of pruning reads.
const PRUNE_PAGE: usize = 250;

columns!(MARKER: MarkerColumns { key, made_by, text, made, until });
columns!(RECORD: RecordColumns { id, kind, name, made_by, text, made });

static SELECT_MARKER: LazyLock<String> = LazyLock::new(|| {
    let columns = MARKER.sql;
    format!("SELECT {columns} FROM mark WHERE kind = ? AND name = ? AND key = ? AND until > ?")
});
static SELECT_MARKERS: LazyLock<String> = LazyLock::new(|| {
    let columns = MARKER.sql;
    format!("SELECT {columns} FROM mark WHERE kind = ? AND name = ? AND until > ? ORDER BY made DESC, key")
});
static SELECT_RECORDS: LazyLock<String> = LazyLock::new(|| {
    let columns = select_list("", RECORD.sql, &["made_by"]);
    format!("SELECT {columns} FROM record WHERE octet_length(text) <= {MAX_RECORD_BYTES} AND id > ?")
});
static INSERT_RECORD: LazyLock<String> = LazyLock::new(|| {
    let previous = "(SELECT made_wall FROM record WHERE name = ?2 ORDER BY id DESC LIMIT 1)";
    let made_wall = retention::counting_time("?6", previous, "1");
    format!(
        "INSERT INTO record (kind, name, made_by, text, made, made_wall) VALUES (?1, ?2, ?3, ?4, ?5, {made_wall})
         RETURNING id, made_wall"
    )
});

pub(crate) async fn put_marker(client: &Client, marker: &Marker) -> Result<MarkerOutcome> {
    let request = marker.clone();
    client
        .run(Op::Ledger, Some(&marker.name), move |db, cancelled| {
            db.write(WriteOptions::DURABLE, cancelled, |tx| create_marker(tx, &request))
        })
        .await
}

pub(crate) async fn change_markers(
    client: &Client,
    removals: &[Removal],
    markers: &[Marker],
) -> Result<Vec<MarkerOutcome>> {
    let name = markers.first().map(|marker| &marker.name);
    let removals = removals.to_vec();
    let markers = markers.to_vec();
    client
        .run(Op::Ledger, name, move |db, cancelled| {
            db.write(WriteOptions::DURABLE, cancelled, |tx| {
                removals.iter().try_for_each(|removal| delete_marker(tx, removal))?;
                markers.iter().map(|marker| create_marker(tx, marker)).collect()
            })
        })
        .await
}

/// Writes and deletes a row of each marker's size, in a transaction that does not wait for the disk.
pub(crate) async fn make_room(client: &Client, markers: &[Marker]) -> Result<()> {
    let name = markers.first().map(|marker| &marker.name);
    let trials: Vec<_> =
        markers.iter().enumerate().map(|(index, marker)| trial_marker(marker, index)).collect();
    client
        .run(Op::Ledger, name, move |db, cancelled| {
            db.write(WriteOptions::LEASE, cancelled, |tx| {
                trials.iter().try_for_each(|trial| create_marker(tx, trial).map(drop))?;
                trials.iter().try_for_each(|trial| delete_marker(tx, &Removal::of_marker(trial.clone())))
            })
        })
        .await
}

fn create_marker(tx: &Transaction<'_>, marker: &Marker) -> error::Result<MarkerOutcome> {
    let Marker { kind, name, key, by, text, lasting, age: _ } = marker;
    Failure::check_limit(text.len(), MAX_MARKER_BYTES, "bytes in a marker")?;
    let now = to_sql(tx.at.boot.as_nanos());
    if let Some(existing) = find_marker(tx.connection, *kind, name, key, now)? {
        return Ok(MarkerOutcome::Already(Box::new(existing)));
    }
    let mut insert = tx.connection.prepare_cached(
        "INSERT OR REPLACE INTO mark (kind, name, key, made_by, text, made, made_wall, until, until_wall, lasting)
         VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
    )?;
    insert.execute(params![
        kind.as_str(),
        name.as_str(),
        key,
        by,
        text,
        now,
        to_sql(tx.time.wall_micros()),
        now.saturating_add(nanos(*lasting)),
        wall_after(tx.time, *lasting),
        nanos(*lasting),
    ])?;
    Ok(MarkerOutcome::Made)
}

fn delete_marker(tx: &Transaction<'_>, Removal { kind, name, key, text, .. }: &Removal) -> error::Result<()> {
    let mut delete = tx.connection.prepare_cached(
        "DELETE FROM mark WHERE kind = ? AND name = ? AND key = ? AND text = coalesce(?, text)",
    )?;
    delete.execute(params![kind.as_str(), name.as_str(), key, text])?;
    Ok(())
}

pub(crate) async fn markers(client: &Client, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
    let request = name.clone();
    client
        .run(Op::Ledger, Some(name), move |db, cancelled| {
            db.read(cancelled, |db, at| {
                let now = to_sql(at.boot.as_nanos());
                let mut query = db.connection.prepare_cached(&SELECT_MARKERS)?;
                let rows = query.query_map(params![kind.as_str(), request.as_str(), now], |row| {
                    decode_marker(row, kind, &request, now)
                })?;
                let markers = rows.take(MAX_MARKERS + 1).collect::<rusqlite::Result<Vec<_>>>()?;
                Failure::check_limit(markers.len(), MAX_MARKERS, "markers of one lock")?;
                Ok(markers)
            })
        })
        .await
}

pub(crate) async fn marker(
    client: &Client,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<Option<Marker>> {
    let request = name.clone();
    let key = key.to_owned();
    client
        .run(Op::Ledger, Some(name), move |db, cancelled| {
            db.read(cancelled, |db, at| {
                find_marker(&db.connection, kind, &request, &key, to_sql(at.boot.as_nanos()))
            })
        })
        .await
}

pub(crate) async fn remove_marker(
    client: &Client,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
) -> Result<bool> {
    let request = name.clone();
    let key = key.to_owned();
    client
        .run(Op::Ledger, Some(name), move |db, cancelled| {
            db.write(WriteOptions::DURABLE, cancelled, |tx| {
                let existed =
                    find_marker(tx.connection, kind, &request, &key, to_sql(tx.at.boot.as_nanos()))?;
                delete_marker(tx, &Removal::of_key(kind, request.clone(), key.clone()))?;
                Ok(existed.is_some())
            })
        })
        .await
}

pub(crate) async fn append_record(client: &Client, record: &Record) -> Result<RecordId> {
    let request = record.clone();
    client
        .run(Op::Ledger, Some(&record.name), move |db, cancelled| {
            Failure::check_limit(request.text.len(), MAX_RECORD_BYTES, "bytes in a record")?;
            db.write(WriteOptions::LEASE, cancelled, |tx| insert_record(tx, &request))
        })
        .await
}

fn insert_record(tx: &Transaction<'_>, record: &Record) -> error::Result<RecordId> {
    let Record { kind, name, by, text, age: _ } = record;
    let now = to_sql(tx.at.boot.as_nanos());
    let wall = to_sql(tx.time.wall_micros());
    let mut insert = tx.connection.prepare_cached(&INSERT_RECORD)?;
    let (id, made_wall): (i64, i64) =
        insert.query_row(params![kind.as_str(), name.as_str(), by, text, now, wall], |row| row.try_into())?;
    if retention::is_trim_due(made_wall) {
        remove_excess(tx.connection, name)?;
    }
    Ok(RecordId(u64::try_from(id).unwrap_or(0)))
}

/// Removes the records that a lock has too many.
fn remove_excess(connection: &Connection, name: &LockName) -> error::Result<()> {
    let mut select = connection.prepare_cached(&format!(
        "SELECT id, substr(kind, 1, 16) FROM record WHERE name = ? ORDER BY id DESC LIMIT {}",
        retention::MAX_RECORDS_PER_TRIM
    ))?;
    let rows = select.query_map([name.as_str()], |row| row.try_into())?;
    let mut records = rows.collect::<rusqlite::Result<Vec<(i64, String)>>>()?;
    records.reverse();
    let mut delete = connection.prepare_cached("DELETE FROM record WHERE id = ?")?;
    for (id, _) in retention::excess_with_headroom(&records, |(_, kind)| RecordKind::parse(kind)) {
        delete.execute([*id])?;
    }
    Ok(())
}

pub(crate) async fn records(
    client: &Client,
    name: Option<&LockName>,
    after: RecordId,
    limit: usize,
) -> Result<Vec<(RecordId, Record)>> {
    let request = name.cloned();
    client
        .run(Op::Ledger, name, move |db, cancelled| {
            db.read(cancelled, |db, at| {
                let after = to_sql(after.0);
                let limit = i64::try_from(limit).unwrap_or(i64::MAX);
                let now = to_sql(at.boot.as_nanos());
                let select = SELECT_RECORDS.as_str();
                let mut found = Vec::new();
                let mut collect = |mut rows: rusqlite::Rows<'_>| -> error::Result<()> {
                    while let Some(row) = rows.next()? {
                        found.extend(decode_record(row, now)?);
                    }
                    Ok(())
                };
                match &request {
                    Some(name) => {
                        let sql = format!("{select} AND name = ? ORDER BY id DESC LIMIT ?");
                        collect(db.connection.prepare_cached(&sql)?.query(params![
                            after,
                            name.as_str(),
                            limit
                        ])?)?;
                    }
                    None => {
                        let sql = format!("{select} ORDER BY id DESC LIMIT ?");
                        collect(db.connection.prepare_cached(&sql)?.query(params![after, limit])?)?;
                    }
                }
                found.reverse();
                Ok(found)
            })
        })
        .await
}

/// A position is the id of a record. The pass ends with a page of young records.
pub(crate) async fn old_records(
    client: &Client,
    age: Duration,
    from: &str,
) -> Result<(Vec<LockName>, Option<String>)> {
    let after: i64 = from.parse().unwrap_or(0);
    let page = client.run(Op::Ledger, None, move |db, cancelled| {
        db.read(cancelled, |db, at| {
            let sql =
                format!("SELECT id, name, made <= ? FROM record WHERE id > ? ORDER BY id LIMIT {PRUNE_PAGE}");
            let newest = to_sql(at.boot.as_nanos()).saturating_sub(nanos(age));
            let mut query = db.connection.prepare_cached(&sql)?;
            let rows = query.query_map([newest, after], |row| row.try_into())?;
            Ok(rows.collect::<rusqlite::Result<Vec<(i64, String, bool)>>>()?)
        })
    });
    let page = page.await?;
    let old: Vec<_> = page.iter().filter(|(.., is_old)| *is_old).collect();
    let next = page.get(PRUNE_PAGE - 1).filter(|_| !old.is_empty()).map(|(id, ..)| id.to_string());
    Ok((old.iter().filter_map(|(_, name, _)| LockName::parse(name).ok()).collect(), next))
}

pub(crate) async fn remove_records(
    client: &Client,
    locks: &[(LockName, Duration)],
    dry_run: bool,
) -> Result<u64> {
    let locks = locks.to_vec();
    let remove = move |connection: &Connection, now: i64| {
        let rows = "FROM record WHERE name = ? AND made <= ?";
        let counts = locks.iter().map(|(name, age)| {
            let values = params![name.as_str(), now.saturating_sub(nanos(*age))];
            Ok(if dry_run {
                connection
                    .query_row(&format!("SELECT count(*) {rows}"), values, |row| row.get::<_, u32>(0))?
                    .into()
            } else {
                connection.prepare_cached(&format!("DELETE {rows}"))?.execute(values)? as u64
            })
        });
        counts.sum::<error::Result<u64>>()
    };
    client
        .run(Op::Ledger, None, move |db, cancelled| {
            db.write(WriteOptions::LEASE, cancelled, |tx| {
                remove(tx.connection, to_sql(tx.at.boot.as_nanos()))
            })
        })
        .await
}

fn find_marker(
    connection: &Connection,
    kind: MarkerKind,
    name: &LockName,
    key: &str,
    now: i64,
) -> error::Result<Option<Marker>> {
    let mut query = connection.prepare_cached(&SELECT_MARKER)?;
    let found = query
        .query_row(params![kind.as_str(), name.as_str(), key, now], |row| decode_marker(row, kind, name, now))
        .optional();
    Ok(found?)
}

fn decode_marker(row: &Row<'_>, kind: MarkerKind, name: &LockName, now: i64) -> rusqlite::Result<Marker> {
    let made: i64 = row.get(MARKER.made)?;
    let until: i64 = row.get(MARKER.until)?;
    Ok(Marker {
        kind,
        name: name.clone(),
        key: row.get(MARKER.key)?,
        by: row.get(MARKER.made_by)?,
        text: row.get(MARKER.text)?,
        lasting: duration(until.saturating_sub(now)),
        age: duration(now.saturating_sub(made)),
    })
}

/// Converts a row to a record. Returns `None` for a record kind from a later version.
fn decode_record(row: &Row<'_>, now: i64) -> error::Result<Option<(RecordId, Record)>> {
    let id: i64 = row.get(RECORD.id)?;
    let kind: String = row.get(RECORD.kind)?;
    let Some(kind) = RecordKind::parse(&kind) else { return Ok(None) };
    let name = parse_name(row.get_ref(RECORD.name)?.as_str().unwrap_or(""))?;
    let made: i64 = row.get(RECORD.made)?;
    let by = row.get(RECORD.made_by)?;
    let text = row.get(RECORD.text)?;
    let age = duration(now.saturating_sub(made));
    Ok(Some((RecordId(u64::try_from(id).unwrap_or(0)), Record { kind, name, by, text, age })))
}
