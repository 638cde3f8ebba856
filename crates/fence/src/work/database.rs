//! What a driver must do: run a statement, and describe its error.

use std::time::Duration;

/// The kind of database that holds the user's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dialect {
    /// PostgreSQL.
    Postgres,
    /// MySQL or MariaDB, with InnoDB.
    MySql,
    /// SQLite.
    Sqlite,
}

/// A statement for a [`Database`] to run.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Statement {
    /// What it does.
    pub kind: StatementKind,
    /// The SQL. Its placeholders are `$1`, `$2` and so on for PostgreSQL, and otherwise `?`.
    pub sql: String,
    /// The values of its placeholders. Bind them as text; the SQL converts them.
    pub params: Vec<String>,
}

/// What a [`Statement`] does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatementKind {
    /// It returns rows, in which every column is text and has its own name.
    Query,
    /// It changes rows or settings.
    Change,
    /// It begins a transaction, or sets a savepoint in the caller's.
    Begin,
    /// It commits that transaction, or releases that savepoint.
    Commit,
    /// It undoes everything since [`Begin`](Self::Begin).
    Rollback,
}

/// The result of a [`Statement`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reply {
    /// The rows of a query. `None` is `NULL`.
    Rows(Vec<Vec<Option<String>>>),
    /// The number of rows that any other statement has affected.
    Changed(u64),
}

/// What a driver's error says.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The SQLSTATE, such as `42P01`. PostgreSQL's errors are known by it.
    pub sqlstate: Option<String>,
    /// The server's own number, such as 1146, or else zero. The errors of MySQL and MariaDB are known by it.
    pub number: u32,
    /// The message. SQLite's errors are known by it.
    pub message: String,
}

impl Failure {
    /// Describes an error.
    #[must_use]
    pub fn new(sqlstate: Option<String>, number: u32, message: String) -> Self {
        Self { sqlstate, number, message }
    }
}

/// One connection to the database that holds the user's data, without an open transaction.
///
/// An implementation over a pool should borrow its connection at the first statement, so that a caller that is waiting for
/// its lease holds none. `examples/sqlx_database.rs` has one for `sqlx`.
pub trait Database: Send {
    /// The driver's error.
    type Error: Send;

    /// Returns the kind of database.
    fn dialect(&self) -> Dialect;

    /// Runs a statement. Send one without parameters as plain text, because MySQL cannot prepare all of those.
    fn execute(&mut self, statement: &Statement) -> impl Future<Output = Result<Reply, Self::Error>> + Send;

    /// Describes an error of [`execute`](Self::execute).
    fn describe(error: &Self::Error) -> Failure;

    /// Is called when Leasehold no longer needs the connection, also if its future is dropped.
    ///
    /// Unless it `is_clean`, **close the connection**: it may have an open transaction, or changed settings.
    fn release(&mut self, is_clean: bool);

    /// Returns how long the transaction may be idle between two statements before the server ends it. Defaults to the
    /// lease's TTL, and to at least a minute. It keeps a frozen process from blocking the next holder for ever.
    fn max_idle(&self) -> Option<Duration> {
        None
    }
}
