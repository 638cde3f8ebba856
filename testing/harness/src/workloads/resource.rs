//! A fenced, idempotent resource: it rejects stale tokens and a second effect for the same key.

use std::path::Path;
use std::time::Duration;

use leasehold::{BootTime, Clock, Token};
use rusqlite::{Connection, OptionalExtension, TransactionBehavior, params};

use crate::BoxError;

/// The resource, in its own SQLite file, with the records that the test checks.
#[derive(Debug)]
pub struct Resource {
    connection: Connection,
    clock: Clock,
}

/// The result of applying an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EffectOutcome {
    /// It was applied.
    Now,
    /// It had already been applied.
    Before,
    /// It was rejected, because a higher token has been seen.
    Stale,
}

/// A summary of the records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audit {
    /// How many keys have an effect.
    pub effects: u64,
    /// How often work was started.
    pub starts: u64,
    /// How many keys were reported done.
    pub done: u64,
    /// How often an effect was there already.
    pub again: u64,
    /// How often a smaller token was refused.
    pub stale: u64,
    /// Keys that were started again after being reported done.
    pub started_after_done: u64,
    /// Keys that are done, and have no effect.
    pub done_without_effect: u64,
    /// The highest key started.
    pub last: Option<u64>,
}

impl Resource {
    /// Opens or creates the resource.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be opened.
    pub fn open(path: &Path) -> Result<Self, BoxError> {
        let connection = Connection::open(path)?;
        connection.busy_timeout(Duration::from_secs(30))?;
        // Tests kill processes, not machines, so syncing is unnecessary.
        connection.execute_batch(
            "PRAGMA journal_mode = WAL;
             PRAGMA synchronous = OFF;
             CREATE TABLE IF NOT EXISTS fence(key INTEGER PRIMARY KEY, token INTEGER NOT NULL);
             CREATE TABLE IF NOT EXISTS effect(key INTEGER PRIMARY KEY, token INTEGER NOT NULL);
             CREATE TABLE IF NOT EXISTS refused(key INTEGER NOT NULL, token INTEGER NOT NULL, stale INTEGER NOT NULL);
             CREATE TABLE IF NOT EXISTS start(id INTEGER PRIMARY KEY, key INTEGER NOT NULL, pid INTEGER NOT NULL,
                                              at INTEGER NOT NULL);
             CREATE TABLE IF NOT EXISTS done(key INTEGER NOT NULL, at INTEGER NOT NULL);",
        )?;
        Ok(Self { connection, clock: Clock::system() })
    }

    fn now(&self) -> i64 {
        self.clock.now().as_nanos().cast_signed()
    }

    /// Records that this process started work on a key.
    ///
    /// # Errors
    ///
    /// Fails if the write fails.
    pub fn starts(&self, key: u64) -> Result<(), BoxError> {
        let row = params![key.cast_signed(), std::process::id(), self.now()];
        self.connection.execute("INSERT INTO start(key, pid, at) VALUES (?, ?, ?)", row)?;
        Ok(())
    }

    /// Checks the token and applies the effect in one transaction.
    ///
    /// # Errors
    ///
    /// Fails if the write fails.
    pub fn effect(&mut self, key: u64, token: Token) -> Result<EffectOutcome, BoxError> {
        let key = key.cast_signed();
        let token = token.as_i64();
        let round = self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let fresh = round.execute(
            "INSERT INTO fence(key, token) VALUES (?, ?)
             ON CONFLICT (key) DO UPDATE SET token = excluded.token WHERE fence.token <= excluded.token",
            [key, token],
        )? == 1;
        let outcome = if !fresh {
            EffectOutcome::Stale
        } else if round.execute("INSERT OR IGNORE INTO effect(key, token) VALUES (?, ?)", [key, token])? == 1
        {
            EffectOutcome::Now
        } else {
            EffectOutcome::Before
        };
        if outcome != EffectOutcome::Now {
            let stale = i64::from(outcome == EffectOutcome::Stale);
            round.execute("INSERT INTO refused(key, token, stale) VALUES (?, ?, ?)", [key, token, stale])?;
        }
        round.commit()?;
        Ok(outcome)
    }

    /// Records that this process learned that a key is done, by any process.
    ///
    /// # Errors
    ///
    /// Fails if the write fails.
    pub fn done(&self, key: u64) -> Result<(), BoxError> {
        self.connection
            .execute("INSERT INTO done(key, at) VALUES (?, ?)", [key.cast_signed(), self.now()])?;
        Ok(())
    }

    /// Returns the highest key that is done, or 0.
    ///
    /// # Errors
    ///
    /// Fails if the query fails.
    pub fn last_done(&self) -> Result<u64, BoxError> {
        let last: Option<i64> =
            self.connection.query_row("SELECT max(key) FROM done", [], |row| row.get(0))?;
        Ok(last.unwrap_or(0).cast_unsigned())
    }

    /// Returns the process that started work last, and when.
    ///
    /// # Errors
    ///
    /// Fails if the query fails.
    pub fn last_start(&self) -> Result<Option<(u32, BootTime)>, BoxError> {
        let query = "SELECT pid, at FROM start ORDER BY id DESC LIMIT 1";
        let found = self.connection.query_row(query, [], |row| Ok((row.get(0)?, row.get::<_, i64>(1)?)));
        Ok(found.optional()?.map(|(pid, at)| (pid, BootTime::from_nanos(at.cast_unsigned()))))
    }

    /// Summarizes the records.
    ///
    /// # Errors
    ///
    /// Fails if a query fails.
    pub fn audit(&self) -> Result<Audit, BoxError> {
        let count = |query: &str| -> Result<u64, BoxError> {
            Ok(self.connection.query_row(query, [], |row| row.get::<_, i64>(0))?.cast_unsigned())
        };
        let last: Option<i64> =
            self.connection.query_row("SELECT max(key) FROM start", [], |row| row.get(0))?;
        Ok(Audit {
            effects: count("SELECT count(*) FROM effect")?,
            starts: count("SELECT count(*) FROM start")?,
            done: count("SELECT count(DISTINCT key) FROM done")?,
            again: count("SELECT count(*) FROM refused WHERE NOT stale")?,
            stale: count("SELECT count(*) FROM refused WHERE stale")?,
            started_after_done: count(
                "SELECT count(DISTINCT start.key) FROM start JOIN done USING (key) WHERE start.at > done.at",
            )?,
            done_without_effect: count(
                "SELECT count(DISTINCT key) FROM done WHERE key NOT IN (SELECT key FROM effect)",
            )?,
            last: last.map(i64::cast_unsigned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stale_tokens_and_repeated_effects_are_rejected_and_recorded() {
        let folder = tempfile::tempdir().unwrap();
        let mut resource = Resource::open(&folder.path().join("resource.db")).unwrap();
        let token = |token| Token::new(token).unwrap();
        resource.starts(1).unwrap();
        assert_eq!(resource.effect(1, token(7)).unwrap(), EffectOutcome::Now);
        assert_eq!(resource.effect(1, token(8)).unwrap(), EffectOutcome::Before);
        assert_eq!(resource.effect(1, token(7)).unwrap(), EffectOutcome::Stale);
        resource.done(1).unwrap();
        resource.done(2).unwrap();
        let audit = resource.audit().unwrap();
        assert_eq!((audit.effects, audit.again, audit.stale, audit.done), (1, 1, 1, 2));
        assert_eq!((audit.started_after_done, audit.done_without_effect, audit.last), (0, 1, Some(1)));
        resource.starts(1).unwrap();
        assert_eq!(resource.audit().unwrap().started_after_done, 1);
        assert_eq!(resource.last_start().unwrap().map(|(pid, _)| pid), Some(std::process::id()));
        assert_eq!(resource.last_done().unwrap(), 2);
    }
}
