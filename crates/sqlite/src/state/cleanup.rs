//! Periodic cleanup, so that expired rows of locks that are never used again do not accumulate.

use std::time::Duration;

use rusqlite::params;

use crate::error::{Result, is_busy};
use crate::schema::rows::parse_name;
use crate::schema::time::to_sql;
use crate::state::db::{Db, How};

/// A busy client cleans up after this many writes.
const EVERY: u32 = 1024;
/// The minimum interval between those cleanups. Each reads all tombstones and rewrites most of their pages.
const PAUSE: Duration = Duration::from_secs(5);
/// A short-lived client cleans up on one write in this many, at random. A typical cron job writes only twice.
const ONE_IN: u32 = 256;
/// A client counts as short-lived until it has made this many writes.
const FEW: u32 = 32;
/// Maximum locks swept per cleanup.
const MOST_NAMES: u32 = 200;
/// How many records to keep across all locks. Records beyond this are kept until they are a day old.
const MOST_RECORDS: i64 = 100_000;
/// An idle worker truncates a WAL of more pages than this.
const LONG_LOG: i64 = 4000;
/// A closing client truncates a WAL of more pages than this. The next sole client reads the whole WAL on
/// open, which takes longer than acquiring its lock. Truncating costs two fsyncs, about once in fifty runs.
const LOG_LEFT_BEHIND: i64 = 200;
const DAY_NANOS: i64 = 24 * 60 * 60 * 1_000_000_000;

impl Db {
    /// Runs a cleanup if one is due.
    pub(crate) fn tidy_seldom(&mut self) {
        let rarely = self.writes < FEW && fastrand::u32(..ONE_IN) == 0;
        let pause = || self.time.now().since(self.tidied) < PAUSE;
        if rarely || (self.writes >= EVERY && !pause()) {
            self.tidy(false);
        }
    }

    /// Runs a cleanup. Errors are ignored, because a later cleanup retries.
    pub(crate) fn tidy(&mut self, idle: bool) {
        let _ = self.try_tidy(idle);
        (self.writes, self.tidied) = (0, self.time.now());
    }

    fn try_tidy(&mut self, idle: bool) -> Result<()> {
        let names = self.read(&|| false, |db, at| {
            let mut query = db.connection.prepare_cached(
                "SELECT name FROM member WHERE until <= ?1 UNION SELECT name FROM closure WHERE until <= ?1 LIMIT ?2",
            )?;
            let names = query.query_map(params![to_sql(at.boot.as_nanos()), MOST_NAMES], |row| row.get(0))?;
            Ok(names.collect::<rusqlite::Result<Vec<String>>>()?)
        })?;
        for name in names {
            self.sweep(&parse_name(&name)?)?;
        }
        self.write(How::LEASE, &|| false, |round| {
            let now = to_sql(round.at.boot.as_nanos());
            let connection = round.connection;
            connection.prepare_cached("DELETE FROM tombstone WHERE until <= ?")?.execute([now])?;
            connection.prepare_cached("DELETE FROM mark WHERE until <= ?")?.execute([now])?;
            let mut trim = connection.prepare_cached(
                "DELETE FROM record WHERE id <= (SELECT max(id) FROM record) - ? AND made < ?",
            )?;
            trim.execute([MOST_RECORDS, now.saturating_sub(DAY_NANOS)])?;
            Ok(())
        })?;
        self.lives.dir().save_room();
        self.lives.find_over();
        self.bury();
        if idle {
            self.lives.forget();
            self.cut_log("PASSIVE", LONG_LOG)?;
        }
        Ok(())
    }

    /// Checkpoints the WAL in the given mode.
    pub(crate) fn checkpoint(&self, how: &str) -> Result<()> {
        let sql = format!("PRAGMA wal_checkpoint({how})");
        // If the database is busy, a later checkpoint copies the rest.
        match self.connection.query_row(&sql, [], |_| Ok(())) {
            Err(error) if is_busy(&error) => Ok(()),
            done => Ok(done?),
        }
    }

    /// Truncates a long WAL so that the next client opens quickly. Ignores errors.
    pub(crate) fn shorten_log(&self) {
        let _ = self.cut_log("NOOP", LOG_LEFT_BEHIND);
    }

    /// Gets the WAL size from a checkpoint in mode `how`, and truncates the WAL if it exceeds `most` pages.
    fn cut_log(&self, how: &str, most: i64) -> Result<()> {
        let sql = format!("PRAGMA wal_checkpoint({how})");
        let pages: i64 = self.connection.query_row(&sql, [], |row| row.get(1))?;
        if pages > most { self.checkpoint("TRUNCATE") } else { Ok(()) }
    }
}
