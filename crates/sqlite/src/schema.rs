//! The database schema, its migrations and version compatibility.

use leasehold_core::Code;
use rusqlite::{Connection, OptionalExtension, params};

use crate::ends::{after_copy, after_reboot};
use crate::fail::{Fail, Result};
use crate::file::Identity;
use crate::life::RunDir;
use crate::time::{HostTime, boot_id, machine_id, to_sql};

/// The SQLite application id: `LHLD` in ASCII.
pub(crate) const APPLICATION_ID: i32 = 0x4c48_4c44;
/// How far the high-water mark is set ahead of the last token, in microseconds. This costs one synced commit
/// per 90 s of use.
pub(crate) const HIGH_WATER_AHEAD: u64 = 90_000_000;

/// One schema migration.
#[derive(Debug)]
pub(crate) struct Step {
    /// The SQL that migrates from the previous version.
    pub(crate) sql: &'static str,
    /// The oldest schema version whose clients can still use the migrated file.
    pub(crate) compatible: i64,
}

/// A schema, as a list of migrations. Its version is the length of the list.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schema(pub(crate) &'static [Step]);

impl Schema {
    /// The schema of this release.
    pub(crate) const PRESENT: Self = Self(&[Step { sql: include_str!("schema.sql"), compatible: 1 }]);

    pub(crate) fn number(self) -> i64 {
        i64::try_from(self.0.len()).unwrap_or(i64::MAX)
    }

    /// Rejects a file whose schema this release would misread.
    pub(crate) fn check(self, compatible: i64) -> Result<()> {
        if compatible <= self.number() {
            return Ok(());
        }
        let message = format!(
            "the file requires schema version {compatible}, but this program supports only {}",
            self.number()
        );
        Err(Fail::protocol(Code::NEWER_SCHEMA, message)
            .help("a newer Leasehold uses this file: update this program too"))
    }

    /// Applies pending migrations. The caller must hold the write lock.
    fn climb(self, connection: &Connection) -> Result<()> {
        let from: i64 = connection.query_row("PRAGMA user_version", [], |row| row.get(0))?;
        let from = usize::try_from(from).unwrap_or(usize::MAX);
        for step in self.0.iter().skip(from) {
            connection.execute_batch(step.sql)?;
            if from > 0 {
                connection.execute("UPDATE state SET compatible = max(compatible, ?)", [step.compatible])?;
            }
        }
        if from < self.0.len() {
            connection.pragma_update(None, "user_version", self.number())?;
        }
        Ok(())
    }

    /// Initializes an empty database that no other process can see yet.
    pub(crate) fn fill(self, connection: &Connection, time: &HostTime, identity: Identity) -> Result<()> {
        connection.pragma_update(None, "application_id", APPLICATION_ID)?;
        self.climb(connection)?;
        let compatible = self.0.last().map_or(0, |step| step.compatible);
        let Identity { device, inode } = identity;
        let high_water = to_sql(time.wall_micros().saturating_add(HIGH_WATER_AHEAD));
        connection.execute(
            "INSERT INTO state (one, id, compatible, machine, boot, device, inode, last, high_water)
             VALUES (1, ?, ?, ?, ?, ?, ?, 0, ?)",
            params![random_id()?, compatible, machine_id(), boot_id()?, device, inode, high_water],
        )?;
        Ok(())
    }
}

/// The metadata stored in the database.
#[derive(Debug)]
pub(crate) struct State {
    pub(crate) id: String,
    schema: i64,
    compatible: i64,
    machine: String,
    pub(crate) boot: String,
    identity: Identity,
}

impl State {
    pub(crate) fn read(connection: &Connection) -> Result<Self> {
        let schema = connection.query_row("PRAGMA user_version", [], |row| row.get(0))?;
        let read = connection.query_row(
            "SELECT id, compatible, machine, boot, device, inode FROM state",
            [],
            |row| {
                let identity = Identity { device: row.get(4)?, inode: row.get(5)? };
                let (id, compatible) = (row.get(0)?, row.get(1)?);
                Ok(Self { id, schema, compatible, machine: row.get(2)?, boot: row.get(3)?, identity })
            },
        );
        match read.optional() {
            Ok(Some(state)) => Ok(state),
            Ok(None) => Err(Fail::damaged("the file's metadata row is missing")),
            Err(error) if is_missing_table(&error) => {
                Err(Fail::foreign("the tables in the file are not Leasehold's").because(error))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether the file is usable without migration or recovery.
    pub(crate) fn is_current(&self, schema: Schema, boot: &str, identity: Identity) -> Result<bool> {
        schema.check(self.compatible)?;
        Ok(self.schema >= schema.number() && self.boot == boot && self.identity == identity)
    }

    /// Migrates an older schema, and recovers from a reboot or a file copy. The caller must hold the write
    /// lock and commit durably.
    pub(crate) fn bring_up(
        self,
        connection: &Connection,
        schema: Schema,
        time: &HostTime,
        identity: Identity,
        lives: &RunDir,
    ) -> Result<()> {
        schema.check(self.compatible)?;
        let (boot, machine) = (boot_id()?, machine_id());
        let told_apart = !machine.is_empty() && !self.machine.is_empty() && self.machine != machine;
        if self.boot != boot && told_apart {
            return Err(Fail::protocol(Code::OTHER_MACHINE, "the file belongs to another machine").help(
                "a SQLite store works on one machine only: use a separate file for this machine; if the file was \
                 moved here permanently, remove it (this deletes its markers and history)",
            ));
        }
        if self.schema < schema.number() {
            schema.climb(connection)?;
        }
        if self.boot != boot {
            after_reboot(connection, time)?;
            raise_tokens(connection, time)?;
        } else if self.identity != identity {
            after_copy(connection, lives, time)?;
        }
        connection.execute(
            "UPDATE state SET machine = ?, boot = ?, device = ?, inode = ?",
            params![machine, boot, identity.device, identity.inode],
        )?;
        Ok(())
    }
}

fn is_missing_table(error: &rusqlite::Error) -> bool {
    // "no such table" and "no such column" have no dedicated error code.
    error.sqlite_error().is_some_and(|error| error.extended_code == rusqlite::ffi::SQLITE_ERROR)
}

/// Advances the token counter to the high-water mark after a reboot. With `synchronous = NORMAL` a power cut
/// can lose the last commits, and the clock may be behind. Only the mark is sure to be at least the last
/// token.
fn raise_tokens(connection: &Connection, time: &HostTime) -> Result<()> {
    if !leasehold_core::fault!("sqlite_forgets_high_water") {
        connection.execute("UPDATE state SET last = max(last, high_water)", [])?;
    }
    let (wall, ahead) = (to_sql(time.wall_micros()), to_sql(HIGH_WATER_AHEAD));
    connection.execute("UPDATE state SET high_water = max(last, high_water, ?) + ?", [wall, ahead])?;
    Ok(())
}

/// Returns 16 random hex digits.
pub(crate) fn random_id() -> Result<String> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| {
        Fail::new(
            leasehold_core::StoreErrorKind::Unexpected,
            format!("cannot generate random bytes: {error}"),
        )
    })?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use leasehold_core::{
        Claim, ClaimId, Clock, LockMode, LockName, Note, QueuePolicy, ReleaseMode, Renew, Renewal, State,
        Store, StoreUrl,
    };

    use super::*;
    use crate::SqliteStore;

    const FIRST: Step = Step { sql: include_str!("schema.sql"), compatible: 1 };
    /// A compatible migration: it adds a column that older clients ignore.
    const ADDITIVE: Schema = Schema(&[
        FIRST,
        Step { sql: "ALTER TABLE member ADD COLUMN colour TEXT NOT NULL DEFAULT 'red'", compatible: 1 },
    ]);
    /// A migration that older clients would misread.
    const BREAKING: Schema =
        Schema(&[FIRST, Step { sql: "ALTER TABLE member RENAME COLUMN until TO till", compatible: 2 }]);

    fn url(home: &tempfile::TempDir) -> StoreUrl {
        format!("sqlite:{}", home.path().join("locks.db").display()).parse().unwrap()
    }

    fn open(url: &StoreUrl, schema: Schema) -> leasehold_core::Result<SqliteStore> {
        SqliteStore::open_as(url, Clock::system(), schema)
    }

    fn claim() -> Claim {
        Claim {
            name: LockName::parse("a").unwrap(),
            id: ClaimId::random().unwrap(),
            owner: Arc::default(),
            share: LockMode::EXCLUSIVE,
            reshape: 0,
            turn: QueuePolicy::Now,
            ttl: Duration::from_secs(30),
            note: Note::NONE,
            anchored: false,
            aftermath: leasehold_core::LockDelay::NONE,
            succeeds: None,
            tokens: 1,
            seen: None,
            proposed: None,
            not_after: None,
        }
    }

    async fn holds(store: &SqliteStore, claim: &Claim) -> bool {
        matches!(store.claim(claim).await.unwrap().state, State::Granted(_))
    }

    #[tokio::test]
    async fn two_versions_that_understand_each_other_exclude_each_other() {
        let home = tempfile::tempdir().unwrap();
        let url = url(&home);
        // Simulate a rolling upgrade: the old version is running and holds a lock.
        let old = open(&url, Schema::PRESENT).unwrap();
        let mine = claim();
        assert!(holds(&old, &mine).await);
        let new = open(&url, ADDITIVE).unwrap();
        let theirs = claim();
        assert!(!holds(&new, &theirs).await, "the old one holds it");
        let renew = Renew::first(&mine, leasehold_core::Token::new(1).unwrap());
        assert!(matches!(old.renew(&[renew]).await[0], Ok(Renewal::Kept { .. })));
        old.release(&mine.name, mine.id, ReleaseMode::Open).await.unwrap();
        assert!(holds(&new, &theirs).await);
        assert!(!holds(&old, &claim()).await, "the new one holds it");
        // An old-version client that starts after the migration is excluded too.
        let late = open(&url, Schema::PRESENT).unwrap();
        assert!(!holds(&late, &claim()).await);
        new.release(&theirs.name, theirs.id, ReleaseMode::Open).await.unwrap();
        assert!(holds(&late, &claim()).await);
    }

    #[tokio::test]
    async fn a_version_that_would_misread_the_file_is_told_so_even_while_it_runs() {
        let home = tempfile::tempdir().unwrap();
        let url = url(&home);
        let old = open(&url, Schema::PRESENT).unwrap();
        assert!(holds(&old, &claim()).await);
        // Run only the migration. The new version's behaviour is not under test.
        drop(open(&url, BREAKING).unwrap());
        let error = old.claim(&claim()).await.unwrap_err();
        assert_eq!(error.code(), Code::NEWER_SCHEMA, "{error}");
        let error = open(&url, Schema::PRESENT).unwrap_err();
        assert_eq!(error.code(), Code::NEWER_SCHEMA, "{error}");
        assert!(error.help().unwrap().contains("update"), "{error}");
    }
}
