//! Removes expired rows, one page of one table at a time.

use leasehold_core::store_support::retention::MAX_RECORDS_IN_ALL;
use leasehold_core::store_support::stages::{MARKER_KINDS, Position};
use leasehold_core::{LockName, MarkerKind, Op, StoreErrorKind, Swept};
use rusqlite::{OptionalExtension, Params, params};

use crate::error::Result;
use crate::schema::time::to_sql;
use crate::state::Client;
use crate::state::db::{Db, WriteOptions};

/// The queues that one step reads. Each expired one takes a transaction.
const QUEUES: usize = 50;
/// The keys of other tables that one step reads.
const PAGE: usize = 1000;
const DAY_NANOS: i64 = 24 * 60 * 60 * 1_000_000_000;

#[derive(Debug, Clone, Copy)]
enum Stage {
    Claims,
    Cooldowns,
    Tombstones,
    Markers(MarkerKind),
    Records,
}

pub(crate) async fn sweep(client: &Client, from: &str, dry_run: bool) -> leasehold_core::Result<Swept> {
    let from = from.to_owned();
    let step = move |db: &mut Db| {
        let first = [Stage::Claims, Stage::Cooldowns, Stage::Tombstones];
        let stages = [&first[..], &MARKER_KINDS.map(Stage::Markers), &[Stage::Records]].concat();
        let position = Position::parse(&stages, &from);
        let now = db.read(&|| false, |_, at| Ok(to_sql(at.boot.as_nanos())))?;
        let mut step = Step { db, after: position.after, now, dry_run };
        let swept = match position.stage() {
            Stage::Claims => step.claims(),
            Stage::Cooldowns => step.queues("closure", "until <= ?2"),
            Stage::Tombstones => step.tombstones(),
            Stage::Markers(kind) => step.markers(kind),
            Stage::Records => step.records(),
        };
        Ok(position.advance(swept?))
    };
    client.run(Op::Ledger, None, move |db, _| step(db)).await
}

struct Step<'a> {
    db: &'a mut Db,
    after: &'a str,
    now: i64,
    dry_run: bool,
}

/// The result of a query for keys, each with the numbers of its rows and of the expired ones.
#[derive(Default)]
struct Page {
    swept: Swept,
    /// The keys that have an expired row, in order.
    expired: Vec<String>,
}

impl Step<'_> {
    fn claims(&mut self) -> Result<Swept> {
        if self.after.is_empty() && !self.dry_run {
            self.db.cleanup_clients();
        }
        // An anchored claim ends with its client, and not with its TTL.
        self.queues("member", if self.dry_run { "until <= ?2 AND NOT anchored" } else { "until <= ?2" })
    }

    fn queues(&mut self, table: &str, expired: &str) -> Result<Swept> {
        let query = format!(
            "SELECT name, count(*), sum({expired}) FROM {table} WHERE name > ?1 GROUP BY name ORDER BY name"
        );
        let page = self.read(&query, (self.after, self.now), QUEUES)?;
        for name in page.expired.iter().filter_map(|name| LockName::parse(name).ok()) {
            match self.db.sweep(&name) {
                // A queue that cannot be read must not stop every pass.
                Err(failure) if failure.kind() != StoreErrorKind::Protocol => return Err(failure),
                _ => {}
            }
        }
        Ok(page.swept)
    }

    fn tombstones(&mut self) -> Result<Swept> {
        let query = "SELECT hex(id), count(*), sum(until <= ?2) FROM tombstone WHERE id > unhex(?1) GROUP BY id ORDER BY id";
        let page = self.read(query, (self.after, self.now), PAGE)?;
        let delete = "DELETE FROM tombstone WHERE id BETWEEN unhex(?) AND unhex(?) AND until <= ?";
        self.delete(delete, &page, self.now)
    }

    fn markers(&mut self, kind: MarkerKind) -> Result<Swept> {
        let rows = format!("FROM mark WHERE kind = '{}'", kind.as_str());
        let query = format!(
            "SELECT name, count(*), sum(until <= ?2) {rows} AND name > ?1 GROUP BY name ORDER BY name"
        );
        let page = self.read(&query, (self.after, self.now), PAGE)?;
        self.delete(&format!("DELETE {rows} AND name BETWEEN ? AND ? AND until <= ?"), &page, self.now)
    }

    /// The position also holds the newest run that can go, because finding it reads all records that are kept.
    fn records(&mut self) -> Result<Swept> {
        let followed = format!("id <= (SELECT max(id) FROM record) - {MAX_RECORDS_IN_ALL}");
        let known = self.after.split_once(' ').and_then(|(id, run)| id.parse().ok().zip(run.parse().ok()));
        let find = || {
            // Skips do not count, so that they cannot displace runs.
            let query = format!(
                "SELECT id FROM record WHERE kind <> 'skip' AND EXISTS (SELECT 1 FROM record WHERE {followed})
                 ORDER BY id DESC LIMIT 1 OFFSET {MAX_RECORDS_IN_ALL}"
            );
            let found = self.db.read(&|| false, |db, _| {
                Ok(db.connection.query_row(&query, [], |row| row.get(0)).optional()?)
            });
            found.map(|newest_run| (0, newest_run.unwrap_or(0)))
        };
        let (first, newest_run): (i64, i64) = known.map_or_else(find, Ok)?;
        let excess = format!("(kind = 'skip' OR id <= {newest_run})");
        let day_ago = self.now - DAY_NANOS;
        let query = format!(
            "SELECT CAST(id AS TEXT), 1, {excess} AND made <= ?2 FROM record WHERE id > ?1 AND {followed} ORDER BY id"
        );
        let page = self.read(&query, (first, day_ago), PAGE)?;
        let delete = format!("DELETE FROM record WHERE id BETWEEN ? AND ? AND {excess} AND made <= ?");
        let Swept { examined, removed, next, .. } = self.delete(&delete, &page, day_ago)?;
        Ok(Swept::new(examined, removed, next.map(|last| format!("{last} {newest_run}"))))
    }

    /// In a dry run, no key counts as expired.
    fn read(&mut self, query: &str, values: impl Params + Copy, size: usize) -> Result<Page> {
        let rows: Vec<(String, u32, u32)> = self.db.read(&|| false, |db, _| {
            let mut query = db.connection.prepare(&format!("{query} LIMIT {size}"))?;
            let rows = query.query_map(values, |row| row.try_into())?;
            Ok(rows.collect::<rusqlite::Result<_>>()?)
        })?;
        let mut page = Page::default();
        let is_full = rows.len() == size;
        for (key, all, expired) in rows {
            page.expired.extend((expired > 0 && !self.dry_run).then(|| key.clone()));
            let Swept { examined, removed, .. } = page.swept;
            page.swept =
                Swept::new(examined + u64::from(all), removed + u64::from(expired), is_full.then_some(key));
        }
        Ok(page)
    }

    /// Runs a statement whose parameters are the first and last expired key of the page, and `time`.
    fn delete(&mut self, statement: &str, page: &Page, time: i64) -> Result<Swept> {
        if let Some((first, last)) = page.expired.first().zip(page.expired.last()) {
            let delete = params![first, last, time];
            self.db.write(WriteOptions::LEASE, &|| false, |tx| {
                Ok(tx.connection.execute(statement, delete)?)
            })?;
        }
        Ok(page.swept.clone())
    }
}
