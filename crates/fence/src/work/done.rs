//! The row in `leasehold_done` that says that work has committed.

use std::fmt::{self, Write as _};
use std::time::Duration;

use leasehold_core::fault;

use super::database::{Database, Dialect};
use super::fate::{Fate, Writer, writer_of_row};
use super::limits::{Limits, MYSQL_HAS_OWN_WAIT};
use super::schema::{MYSQL_DATABASE, POSTGRES_SCHEMA, Schema};
use super::session::{Cells, Outcome, Session};
use super::sql::{MYSQL_ISOLATION, MYSQL_SNAPSHOT_LEVEL};

const INSERT: &str = "INSERT INTO leasehold_done (name, slot, run, result, expires_ms)";
const CLAIMED: &str = "{text}, {text}, {text}, NULL, {now} + {number}";
const COLUMNS: &str = "CAST(run AS {TEXT}), CAST(result AS {TEXT}), CAST(expires_ms - {now} AS {TEXT})";
const FROM_ROW: &str = "FROM leasehold_done WHERE name = {text} AND slot = {text}";
const TAKE: &str = "\
UPDATE leasehold_done SET run = {text}, result = NULL, expires_ms = {now} + {number} WHERE name = {text} AND slot = {text}";
const STORE: &str = "\
UPDATE leasehold_done SET result = {text}, expires_ms = {now} + {number} WHERE name = {text} AND slot = {text} AND run = {text}";

// Under SERIALIZABLE, PostgreSQL remembers the whole index page that a SELECT or an UPDATE has scanned, so transactions with
// neighbouring keys would fail. An upsert finds its row without a scan.

/// Locks an existing row, and copies it into a setting that lasts for the transaction. `RETURNING` would need an update,
/// which makes other repeats fail above READ COMMITTED. Only a row that this transaction may have written is updated, so
/// that its [`Writer`] is known.
const POSTGRES_LOCK: &str = "\
ON CONFLICT (name, slot) DO UPDATE SET run = leasehold_done.run WHERE CASE WHEN set_config('leasehold.found', \
concat_ws(' ', CAST(leasehold_done.run AS text), leasehold_done.expires_ms - {now}, leasehold_done.result), true) \
IS NOT NULL THEN age(leasehold_done.xmin) <= 0 END";
/// An earlier claim in the same transaction may have left its copy.
const POSTGRES_CLEAR: &str = "WHERE set_config('leasehold.found', '', true) IS NOT NULL";
const POSTGRES_FOUND: &str = "current_setting('leasehold.found', true)";
const POSTGRES_TAKE: &str = "\
ON CONFLICT (name, slot) DO UPDATE SET run = EXCLUDED.run, result = NULL, expires_ms = EXCLUDED.expires_ms";
/// Only the conflict branch writes the result. A row that it inserts has expired, and belongs to no run.
const POSTGRES_STORE: &str = "\
SELECT {text}, {text}, '', NULL, 0 WHERE txid_status({number}) <> 'aborted' \
ON CONFLICT (name, slot) DO UPDATE SET result = {text}, expires_ms = {now} + {number} WHERE leasehold_done.run = {text} \
RETURNING CAST(result IS NOT NULL AS text), txid_status({number}), CAST(current_schema() AS text) AS selected";

/// Identifies the row of some work. Both texts are ASCII, of at most 200 bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RowKey {
    /// The lock's name, with its namespace.
    pub name: String,
    /// The key of the work's marker.
    pub slot: String,
    /// How long the row lasts.
    pub keep: Duration,
}

/// The row of work that has finished, and has not expired.
#[derive(Clone, PartialEq, Eq)]
pub struct Row {
    /// The slot under which it was found.
    pub slot: String,
    /// The id of the run that did the work.
    pub run: String,
    /// The JSON that this run has stored.
    pub result: String,
    /// The time until it expires.
    pub left: Duration,
    /// The schema from which a read without a claim has found the row, on PostgreSQL.
    pub schema: Option<Schema>,
}

/// The result must not reach a log.
impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Row").field("run", &self.run).finish_non_exhaustive()
    }
}

/// What a [`Row`] means for the caller that has found it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// Its work is done.
    Done,
    /// That run was forgotten, so the work runs again.
    Forgotten,
    /// It is for other work with the same key. The caller's row has this slot.
    OtherSlot(String),
}

/// The run that claims a row.
#[derive(Clone, Copy)]
pub(super) struct Claimant<'a> {
    pub(super) run: &'a str,
    pub(super) is_joined: bool,
}

/// What [`RowKey::claim`] has learnt.
pub(super) struct Claimed {
    pub(super) found: Found,
    pub(super) writer: Option<Writer>,
    /// Whether a session of MySQL is known to wait for locks as long as it would without our limits.
    pub(super) has_own_wait: bool,
    /// Whether a session of MySQL reads from one snapshot.
    pub(super) has_snapshot: bool,
    /// SQLite has none.
    pub(super) schema: Option<Schema>,
}

/// What a claim has found.
pub(super) enum Found {
    /// The row of this run, whose work has not finished.
    Own,
    Finished(Row),
    /// The row of another run that has no result. That run's work has committed halfway.
    Unfinished,
    /// No row, or one that has expired.
    Free,
}

/// A row as the table has it.
pub(super) struct Record {
    pub(super) run: String,
    pub(super) result: Option<String>,
    /// The time until it expires, unless it has.
    left: Option<Duration>,
}

impl Record {
    fn new(run: String, result: Option<String>, left_ms: &str) -> Self {
        let left = left_ms.parse().ok().filter(|left| *left > 0).map(Duration::from_millis);
        Self { run, result, left }
    }

    /// Reads the cells of [`COLUMNS`].
    fn of_cells(cells: Cells) -> Option<Self> {
        let Ok([Some(run), result, Some(left_ms)]) = <[_; 3]>::try_from(cells) else { return None };
        Some(Self::new(run, result, &left_ms))
    }
}

/// What [`RowKey::store_on_postgres`] has learnt.
pub(super) struct Stored {
    /// What had become of the claim.
    pub(super) fate: Fate,
    pub(super) writer: Writer,
    /// False if the statement has reached a table without the claim's row.
    pub(super) has_result: bool,
    /// The name of the current schema.
    pub(super) schema: Option<String>,
}

impl RowKey {
    /// Inserts the row or locks the existing one, after waiting for a transaction that has done the same. Then reads it.
    pub(super) async fn claim<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        claimant: Claimant<'_>,
        limits: Limits,
    ) -> Outcome<Claimed, D> {
        let run = claimant.run;
        let on_conflict = match session.dialect() {
            Dialect::Postgres => return self.claim_on_postgres(session, claimant, limits).await,
            Dialect::MySql => "ON DUPLICATE KEY UPDATE run = run",
            Dialect::Sqlite => "ON CONFLICT DO NOTHING",
        };
        let claim = format!("{INSERT} VALUES ({CLAIMED}) {on_conflict}");
        // The count says nothing: under MySQL's CLIENT_FOUND_ROWS, a duplicate also counts as one.
        let count = session.change(&claim, &[&self.name, &self.slot, run, &self.keep_ms()]).await?;
        if fault!("db_trusts_row_count") && count == 1 {
            let writer = self.take(session, claimant, limits).await?;
            return Ok(Claimed {
                found: Found::Own,
                writer,
                has_own_wait: false,
                has_snapshot: false,
                schema: None,
            });
        }
        let (own_wait, database, isolation) = match session.dialect() {
            Dialect::MySql => (MYSQL_HAS_OWN_WAIT, MYSQL_DATABASE, MYSQL_ISOLATION),
            Dialect::Postgres | Dialect::Sqlite => ("'0'", "''", "''"),
        };
        let lock = read_lock(session.dialect());
        let read = format!(
            "SELECT {COLUMNS}, {own_wait} AS own_wait, {database} AS selected, {isolation} AS isolated {FROM_ROW}{lock}"
        );
        let mut cells = session.rows(&read, &[&self.name, &self.slot]).await?.pop().unwrap_or_default();
        let has_snapshot = cells.pop().flatten().as_deref() == Some(MYSQL_SNAPSHOT_LEVEL);
        let schema = cells.pop().flatten().filter(|name| !name.is_empty()).map(Schema::of_mysql);
        let has_own_wait = cells.pop().flatten().as_deref() == Some("1");
        let found = Record::of_cells(cells).map_or(Found::Free, |record| self.meaning(record, run));
        Ok(Claimed { found, writer: None, has_own_wait, has_snapshot, schema })
    }

    async fn claim_on_postgres<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        claimant: Claimant<'_>,
        limits: Limits,
    ) -> Outcome<Claimed, D> {
        let run = claimant.run;
        let writer = writer_of_row(claimant.is_joined);
        let claim = format!(
            "{INSERT} SELECT {CLAIMED} FROM limits {POSTGRES_CLEAR} {POSTGRES_LOCK} RETURNING {writer} AS writer"
        );
        let params = [&self.name, &self.slot, run, &self.keep_ms()];
        let claimed = limits.upsert(session, &claim, &params, &[POSTGRES_FOUND, POSTGRES_SCHEMA]).await?;
        let mut values = claimed.values.into_iter();
        let copy = values.next().flatten().unwrap_or_default();
        let schema = values.next().flatten().as_deref().and_then(Schema::parse);
        let mut fields = copy.splitn(3, ' ');
        let found = match (fields.next(), fields.next()) {
            (Some(its_run), Some(left_ms)) => {
                self.meaning(Record::new(its_run.to_owned(), fields.next().map(str::to_owned), left_ms), run)
            }
            _ if claimed.writer.is_some() => Found::Own,
            _ => Found::Free,
        };
        Ok(Claimed { found, writer: claimed.writer, has_own_wait: false, has_snapshot: false, schema })
    }

    fn meaning(&self, record: Record, own: &str) -> Found {
        let Record { run, result, left } = record;
        match (result, left) {
            (Some(result), Some(left)) => {
                Found::Finished(Row { slot: self.slot.clone(), run, result, left, schema: None })
            }
            (None, _) if run == own => Found::Own,
            (None, Some(_)) => Found::Unfinished,
            (_, None) => Found::Free,
        }
    }

    /// Reads the row on MySQL or SQLite.
    pub(super) async fn read<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<Option<Record>, D> {
        let read = format!("SELECT {COLUMNS} {FROM_ROW}{}", read_lock(session.dialect()));
        Ok(session.rows(&read, &[&self.name, &self.slot]).await?.pop().and_then(Record::of_cells))
    }

    /// Returns the row if its work has finished and it has not expired. `lock` is the query's locking clause.
    pub(super) async fn finished<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        lock: &str,
    ) -> Outcome<Option<Row>, D> {
        let schema = if session.dialect() == Dialect::Postgres { POSTGRES_SCHEMA } else { "''" };
        let read = format!("SELECT {COLUMNS}, {schema} AS selected {FROM_ROW}{lock}");
        let mut cells = session.rows(&read, &[&self.name, &self.slot]).await?.pop().unwrap_or_default();
        let schema = cells.pop().flatten().as_deref().and_then(Schema::parse);
        let Some(Record { run, result: Some(result), left: Some(left) }) = Record::of_cells(cells) else {
            return Ok(None);
        };
        Ok(Some(Row { slot: self.slot.clone(), run, result, left, schema }))
    }

    /// Makes a claimed row that of the claimant.
    pub(super) async fn take<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        claimant: Claimant<'_>,
        limits: Limits,
    ) -> Outcome<Option<Writer>, D> {
        let Claimant { run, is_joined } = claimant;
        if session.dialect() != Dialect::Postgres {
            session.change(TAKE, &[run, &self.keep_ms(), &self.name, &self.slot]).await?;
            return Ok(None);
        }
        let writer = writer_of_row(is_joined);
        let take =
            format!("{INSERT} SELECT {CLAIMED} FROM limits {POSTGRES_TAKE} RETURNING {writer} AS writer");
        let params = [&self.name, &self.slot, run, &self.keep_ms()];
        Ok(limits.upsert(session, &take, &params, &[]).await?.writer)
    }

    /// Stores a JSON document on MySQL or SQLite, and returns whether the row still is that of `run`.
    pub(super) async fn store<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        run: &str,
        result: &str,
    ) -> Outcome<bool, D> {
        let params = [&to_ascii(result), &self.keep_ms(), &self.name, &self.slot, run];
        Ok(session.change(STORE, &params).await? == 1)
    }

    /// Stores a JSON document, if the row still is the claimant's. `first_writer` has written the claim.
    pub(super) async fn store_on_postgres<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        claimant: Claimant<'_>,
        result: &str,
        first_writer: &Writer,
    ) -> Outcome<Option<Stored>, D> {
        let Claimant { run, is_joined } = claimant;
        let Writer(first) = first_writer;
        let params = [&self.name, &self.slot, first, &to_ascii(result), &self.keep_ms(), run, first];
        let writer = writer_of_row(is_joined);
        let cells =
            session.rows(&format!("{INSERT} {POSTGRES_STORE}, {writer} AS writer"), &params).await?.pop();
        let Ok([Some(has_result), status, schema, Some(writer)]) =
            <[_; 4]>::try_from(cells.unwrap_or_default())
        else {
            return Ok(None);
        };
        let fate = Fate::of_status(status.as_deref());
        Ok(Some(Stored { fate, writer: Writer(writer), has_result: has_result == "true", schema }))
    }

    fn keep_ms(&self) -> String {
        self.keep.as_millis().to_string()
    }
}

/// Returns the locking clause of a read. A plain read would see MySQL's snapshot, which may be older than the row.
fn read_lock(dialect: Dialect) -> &'static str {
    if dialect == Dialect::MySql && !fault!("db_reads_without_lock") { " FOR UPDATE" } else { "" }
}

/// Escapes a JSON document, so that no character set of a connection or a table can change it.
fn to_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for character in json.chars() {
        if character.is_ascii() {
            ascii.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            // Writing to a string cannot fail.
            let _ = write!(ascii, "\\u{unit:04x}");
        }
    }
    ascii
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_is_escaped_as_json_does() {
        assert_eq!(to_ascii(r#"{"é":"a\\😀"}"#), r#"{"\u00e9":"a\\\ud83d\ude00"}"#);
    }
}
