//! The stored format: the schema and its migrations, rows and timestamps.

pub(crate) mod columns;
pub(crate) mod long_queue;
pub(crate) mod rows;
pub(crate) mod time;

use leasehold_core::Code;
use rusqlite::Connection;

use crate::error::{Failure, Result};

/// The SQLite application id: `LHLD` in ASCII.
pub(crate) const APPLICATION_ID: i32 = 0x4c48_4c44;
/// How far the high-water mark is set ahead of the last token, in microseconds. This costs one synced commit
/// per 90 s of use.
pub(crate) const HIGH_WATER_AHEAD: u64 = 90_000_000;

/// One schema migration.
#[derive(Debug)]
pub(crate) struct Migration {
    /// The SQL that migrates from the previous version.
    pub(crate) sql: &'static str,
    /// The oldest schema version whose clients can still use the migrated file.
    pub(crate) compatible: i64,
}

/// A schema, as a list of migrations. Its version is the length of the list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schema(pub(crate) &'static [Migration]);

impl Schema {
    /// The schema of this release.
    pub(crate) const CURRENT: Self = Self(&[Migration { sql: include_str!("schema.sql"), compatible: 1 }]);

    pub(crate) fn version(self) -> i64 {
        i64::try_from(self.0.len()).unwrap_or(i64::MAX)
    }

    /// Rejects a file whose schema this release would misread.
    pub(crate) fn check(self, compatible: i64) -> Result<()> {
        if compatible <= self.version() {
            return Ok(());
        }
        let message = format!(
            "the file requires schema version {compatible}, but this program supports only {}",
            self.version()
        );
        Err(Failure::protocol(Code::NEWER_SCHEMA, message)
            .help("a newer Leasehold uses this file: update this program too"))
    }

    /// Applies pending migrations. The caller must hold the write lock.
    pub(crate) fn migrate(self, connection: &Connection) -> Result<()> {
        let from: i64 = connection.query_row("PRAGMA user_version", [], |row| row.get(0))?;
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        for migration in self.0.iter().skip(from) {
            connection.execute_batch(migration.sql)?;
            if from > 0 {
                connection
                    .execute("UPDATE state SET compatible = max(compatible, ?)", [migration.compatible])?;
            }
        }
        if from < self.0.len() {
            connection.pragma_update(None, "user_version", self.version())?;
        }
        Ok(())
    }
}

/// Returns 16 random hex digits.
pub(crate) fn random_id() -> Result<String> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| {
        Failure::new(
            leasehold_core::StoreErrorKind::Unexpected,
            format!("cannot generate random bytes: {error}"),
        )
    })?;
    Ok(hex::encode(bytes))
}
