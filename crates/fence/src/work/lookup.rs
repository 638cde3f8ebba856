//! Reads or expires the row of a call or a job without claiming it, and tests that a table can be read.

use super::contention::{self, Contention};
use super::database::{Database, Dialect, StatementKind};
use super::done::{Row, RowKey};
use super::failure::{Cause, Fault, Stop};
use super::schema::Schema;
use super::session::{Outcome, Session};
use super::sharing;
use super::sql::Placeholders;

/// An update, because the released grants do not allow a `DELETE`.
const EXPIRE: &str = "\
UPDATE leasehold_done SET expires_ms = 0 WHERE name = {text} AND slot = {text} AND result IS NOT NULL AND expires_ms > {now}";
/// It applies to the next transaction only. At other levels, MySQL would show an uncommitted row or wait for it.
const MYSQL_READ_COMMITTED: &str = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED";

/// Reaches one row without a lease. It never decides that work runs.
#[derive(Debug)]
pub struct RowAccess {
    key: RowKey,
    placeholders: Placeholders,
    is_joined: bool,
    is_clean: bool,
}

impl RowAccess {
    /// Prepares the access. If it `is_joined`, its statements run in a transaction that the caller has begun, and will end.
    #[must_use]
    pub fn new(key: RowKey, placeholders: Placeholders, is_joined: bool) -> Self {
        Self { key, placeholders, is_joined, is_clean: true }
    }

    /// Returns whether the connection is as it was found, and can be used again.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.is_clean
    }

    /// Returns the row, if its work has committed and it has not expired. It begins no transaction.
    ///
    /// # Errors
    ///
    /// If the row cannot be read. A row that another transaction keeps from being read counts as missing.
    pub async fn read<D: Database>(&mut self, database: &mut D) -> Result<Option<Row>, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.placeholders };
        // It stays unset if this future is dropped.
        self.is_clean = false;
        let is_mysql = session.dialect() == Dialect::MySql;
        // The statement fails inside a transaction.
        let has_own_level =
            is_mysql && !self.is_joined && session.change(MYSQL_READ_COMMITTED, &[]).await.is_ok();
        let mut read = self.key.finished(session, "").await;
        if is_mysql && !has_own_level && matches!(read, Ok(Some(_))) {
            // The caller's level may be READ UNCOMMITTED. The row exists, so this locks no gap.
            read = self.key.finished(session, " LOCK IN SHARE MODE").await;
        }
        let fault = match read {
            Ok(row) => {
                self.is_clean = true;
                return Ok(row);
            }
            Err(fault) => fault,
        };
        // After a failed read, the level would otherwise apply to the user's next transaction.
        let is_reset = !has_own_level || session.change("ROLLBACK", &[]).await.is_ok();
        self.is_clean = is_reset && is_harmless(&fault);
        let is_contended = matches!(fault.cause(), Some(Cause::Blocked | Cause::Conflict));
        if is_contended && !self.is_joined { Ok(None) } else { Err(fault.into_stop()) }
    }

    /// Returns whether a transaction is working on the row, without waiting for that to end.
    ///
    /// # Errors
    ///
    /// If the table cannot be used.
    pub async fn contention<D: Database>(&mut self, database: &mut D) -> Result<Contention, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.placeholders };
        self.is_clean = false;
        let found = contention::of_row(session, &self.key, self.is_joined).await;
        self.is_clean = found.as_ref().err().is_none_or(is_harmless);
        found.map_err(Fault::into_stop)
    }

    /// Returns false if a claim of the row could only be that of another schema, which shares the table. `mapped` is the
    /// schema that an ORM maps the caller's tables to.
    ///
    /// # Errors
    ///
    /// If the query fails.
    pub async fn may_be_own_claim<D: Database>(
        &mut self,
        database: &mut D,
        mapped: Option<&Schema>,
    ) -> Result<bool, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.placeholders };
        self.is_clean = false;
        let found = sharing::may_be_own_claim(session, &self.key, mapped).await;
        self.is_clean = found.as_ref().err().is_none_or(is_harmless);
        found.map_err(Fault::into_stop)
    }

    /// Makes it reach the row that has the same name, and this slot.
    pub fn move_to(&mut self, slot: String) {
        self.key.slot = slot;
    }

    /// Lets the row expire now, and returns whether its work was done.
    ///
    /// # Errors
    ///
    /// If the row cannot be changed. A transaction of its own has been rolled back.
    pub async fn expire<D: Database>(&mut self, database: &mut D) -> Result<bool, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.placeholders };
        self.is_clean = false;
        if self.is_joined {
            let expired = self.update(session).await;
            self.is_clean = expired.as_ref().err().is_none_or(is_harmless);
            return expired.map_err(Fault::into_stop);
        }
        if let Err(fault) = session.begin_writing().await {
            self.is_clean = is_harmless(&fault);
            return Err(fault.into_stop());
        }
        let expired = self.update_and_commit(session).await;
        self.is_clean =
            expired.is_ok() || session.run(StatementKind::Rollback, "ROLLBACK", &[]).await.is_ok();
        expired.map_err(Fault::into_stop)
    }

    async fn update<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        Ok(session.change(EXPIRE, &[&self.key.name, &self.key.slot]).await? > 0)
    }

    async fn update_and_commit<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        let was_done = self.update(session).await?;
        session.run(StatementKind::Commit, "COMMIT", &[]).await?;
        Ok(was_done)
    }
}

/// One of the two tables that `db` needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnTable {
    /// `leasehold_done`.
    Done,
    /// `leasehold_fence`.
    Fence,
}

/// Looks up a key that no row has, for a health check. It begins no transaction.
///
/// # Errors
///
/// The error that work would get if the table is missing, or if the user may not read it.
pub async fn probe<D: Database>(database: &mut D, table: OwnTable) -> Result<(), Stop<D::Error>> {
    let query = match table {
        OwnTable::Done => "SELECT CAST(run AS {TEXT}) FROM leasehold_done WHERE name = ''",
        OwnTable::Fence => "SELECT CAST(token AS {TEXT}) FROM leasehold_fence WHERE resource = ''",
    };
    let session = &mut Session { placeholders: Placeholders::native(database.dialect()), database };
    session.rows(query, &[]).await.map(drop).map_err(Fault::into_stop)
}

/// Returns whether the server has merely refused a statement, so that the connection still works.
fn is_harmless<E>(fault: &Fault<E>) -> bool {
    fault.cause().is_none_or(Cause::is_refusal)
}
