//! Keeps the files tidy: removes what dead clients have left, and shortens the WAL.

use crate::error::{Result, is_busy};
use crate::state::db::Db;

/// An idle worker truncates a WAL of more pages than this.
const MAX_IDLE_WAL_PAGES: i64 = 4000;
/// A closing client truncates a WAL of more pages than this. The next sole client reads the whole WAL on
/// open, which takes longer than acquiring its lock. Truncating costs two fsyncs, about once in fifty runs.
const MAX_CLOSED_WAL_PAGES: i64 = 200;

impl Db {
    /// Removes the claims and files of dead clients.
    pub(crate) fn cleanup_clients(&mut self) {
        self.liveness.dir().reserve_space();
        self.liveness.find_dead();
        self.remove_dead_clients();
    }

    /// Errors are ignored, because a later cleanup retries.
    pub(crate) fn cleanup_when_idle(&mut self) {
        self.cleanup_clients();
        self.liveness.clear_cache();
        let _ = self.truncate_wal_above("PASSIVE", MAX_IDLE_WAL_PAGES);
        self.writes = 0;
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
