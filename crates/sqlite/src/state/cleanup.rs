//! Periodic cleanup, so that expired rows of locks that are never used again do not accumulate.

use std::time::Duration;

use rusqlite::{OptionalExtension, params};

use crate::error::{Result, is_busy};
use crate::schema::rows::parse_name;
use crate::schema::time::to_sql;
use crate::state::db::{Db, WriteOptions};

/// A busy client cleans up after this many writes.
const CLEANUP_EVERY: u32 = 1024;
/// The minimum interval between those cleanups. Each reads all tombstones and rewrites most of their pages.
const MIN_CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// A short-lived client cleans up on one write in this many, at random. A typical cron job writes only twice.
const CLEANUP_ONE_IN: u32 = 256;
/// A client counts as short-lived until it has made this many writes.
const SHORT_LIVED_OPS: u32 = 32;
/// Maximum locks swept per cleanup.
const MAX_SWEPT_LOCKS: u32 = 200;
/// Across all locks, a skip is kept until this many records follow it, and any other record until this many follow it
/// that are not skips. Both are kept until they are a day old.
const MAX_RECORDS: i64 = 100_000;
/// A client looks for old records again after this many new ones, because that reads the whole table.
const RECORDS_BETWEEN_CLEANUPS: i64 = 1000;
/// An idle worker truncates a WAL of more pages than this.
const MAX_IDLE_WAL_PAGES: i64 = 4000;
/// A closing client truncates a WAL of more pages than this. The next sole client reads the whole WAL on
/// open, which takes longer than acquiring its lock. Truncating costs two fsyncs, about once in fifty runs.
const MAX_CLOSED_WAL_PAGES: i64 = 200;
const DAY_NANOS: i64 = 24 * 60 * 60 * 1_000_000_000;

impl Db {
    /// Runs a cleanup if one is due.
    pub(crate) fn cleanup_if_due(&mut self) {
        let by_chance = self.writes < SHORT_LIVED_OPS && fastrand::u32(..CLEANUP_ONE_IN) == 0;
        let too_soon = || self.time.now().since(self.last_cleanup) < MIN_CLEANUP_INTERVAL;
        if by_chance || (self.writes >= CLEANUP_EVERY && !too_soon()) {
            self.cleanup(false);
        }
    }

    /// Runs a cleanup. Errors are ignored, because a later cleanup retries.
    pub(crate) fn cleanup(&mut self, idle: bool) {
        let _ = self.try_cleanup(idle);
        (self.writes, self.last_cleanup) = (0, self.time.now());
    }

    fn try_cleanup(&mut self, idle: bool) -> Result<()> {
        let names = self.read(&|| false, |db, at| {
            let mut query = db.connection.prepare_cached(
                "SELECT name FROM member WHERE until <= ?1 UNION SELECT name FROM closure WHERE until <= ?1 LIMIT ?2",
            )?;
            let names = query.query_map(params![to_sql(at.boot.as_nanos()), MAX_SWEPT_LOCKS], |row| row.get(0))?;
            Ok(names.collect::<rusqlite::Result<Vec<String>>>()?)
        })?;
        for name in names {
            self.sweep(&parse_name(&name)?)?;
        }
        self.write(WriteOptions::LEASE, &|| false, |tx| {
            let now = to_sql(tx.at.boot.as_nanos());
            let connection = tx.connection;
            connection.prepare_cached("DELETE FROM tombstone WHERE until <= ?")?.execute([now])?;
            connection.prepare_cached("DELETE FROM mark WHERE until <= ?")?.execute([now])?;
            Ok(())
        })?;
        self.remove_old_records()?;
        self.liveness.dir().reserve_space();
        self.liveness.find_dead();
        self.remove_dead_clients();
        if idle {
            self.liveness.clear_cache();
            self.truncate_wal_above("PASSIVE", MAX_IDLE_WAL_PAGES)?;
        }
        Ok(())
    }

    fn remove_old_records(&mut self) -> Result<()> {
        let checked = self.checked_record;
        let excess = self.read(&|| false, |db, _| {
            let mut newest = db.connection.prepare_cached("SELECT coalesce(max(id), 0) FROM record")?;
            let newest: i64 = newest.query_row([], |row| row.get(0))?;
            if newest <= MAX_RECORDS || newest - checked < RECORDS_BETWEEN_CLEANUPS {
                return Ok(None);
            }
            let mut other = db.connection.prepare_cached(
                "SELECT id FROM record WHERE kind <> 'skip' ORDER BY id DESC LIMIT 1 OFFSET ?",
            )?;
            Ok(Some((newest, other.query_row([MAX_RECORDS], |row| row.get(0)).optional()?.unwrap_or(0_i64))))
        })?;
        let Some((newest, other)) = excess else { return Ok(()) };
        self.write(WriteOptions::LEASE, &|| false, |tx| {
            let mut trim = tx.connection.prepare_cached(
                "DELETE FROM record WHERE id <= ? AND (kind = 'skip' OR id <= ?) AND made < ?",
            )?;
            trim.execute([
                newest - MAX_RECORDS,
                other,
                to_sql(tx.at.boot.as_nanos()).saturating_sub(DAY_NANOS),
            ])?;
            Ok(())
        })?;
        self.checked_record = newest;
        Ok(())
    }

    /// Checkpoints the WAL in the given mode.
    pub(crate) fn checkpoint(&self, mode: &str) -> Result<()> {
        let sql = format!("PRAGMA wal_checkpoint({mode})");
        // If the database is busy, a later checkpoint copies the rest.
        match self.connection.query_row(&sql, [], |_| Ok(())) {
            Err(error) if is_busy(&error) => Ok(()),
            done => Ok(done?),
        }
    }

    /// Truncates a long WAL so that the next client opens quickly. Ignores errors.
    pub(crate) fn shorten_wal(&self) {
        let _ = self.truncate_wal_above("NOOP", MAX_CLOSED_WAL_PAGES);
    }

    /// Gets the WAL size from a checkpoint in mode `mode`, and truncates the WAL if it exceeds `max` pages.
    fn truncate_wal_above(&self, mode: &str, max: i64) -> Result<()> {
        let sql = format!("PRAGMA wal_checkpoint({mode})");
        let pages: i64 = self.connection.query_row(&sql, [], |row| row.get(1))?;
        if pages > max { self.checkpoint("TRUNCATE") } else { Ok(()) }
    }
}
