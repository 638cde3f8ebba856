//! Classifies a database's errors, and names the fix for those that have one.

use leasehold_core::{Code, ConfigError, Error};

use super::database::{Dialect, Failure};

/// Why a step has not succeeded. Its transaction, or its part of the caller's, is rolled back.
#[derive(Debug)]
pub enum Stop<E> {
    /// The driver's error, which its caller knows best.
    Driver(E),
    /// Leasehold's own error.
    Refused(Error),
}

/// Why a statement, or the decision after it, has failed.
pub(super) enum Fault<E> {
    Driver(E, Cause),
    Refused(Error),
}

impl<E, T: Into<Error>> From<T> for Fault<E> {
    fn from(error: T) -> Self {
        Self::Refused(error.into())
    }
}

impl<E> Fault<E> {
    pub(super) fn cause(&self) -> Option<Cause> {
        if let Self::Driver(_, cause) = self { Some(*cause) } else { None }
    }

    pub(super) fn into_stop(self) -> Stop<E> {
        match self {
            Self::Driver(error, _) => Stop::Driver(error),
            Self::Refused(error) => Stop::Refused(error),
        }
    }
}

/// What a driver's error means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    MissingTable,
    Denied,
    ReadOnly,
    /// An earlier statement has failed, so PostgreSQL accepts only a rollback.
    Aborted,
    /// A deadlock or a serialization failure.
    Conflict,
    /// Another transaction has held a row for the whole wait.
    Blocked,
    /// The server has ended the session, because its transaction was idle.
    Idle,
    /// The connection is closed. Most drivers say no more than that after the server has ended an idle session.
    Closed,
    MissingSavepoint,
    /// The statement needs an open transaction, and there is none.
    NoTransaction,
    Other,
}

impl Cause {
    pub(super) fn of(failure: &Failure, dialect: Dialect) -> Self {
        let says = |text| failure.message.contains(text);
        let sqlstate = failure.sqlstate.as_deref().unwrap_or_default();
        match dialect {
            Dialect::Postgres | Dialect::MySql if sqlstate.starts_with("08") => Self::Closed,
            Dialect::Postgres => match sqlstate {
                "42P01" => Self::MissingTable,
                "42501" => Self::Denied,
                "25006" => Self::ReadOnly,
                "25P02" => Self::Aborted,
                "40001" | "40P01" => Self::Conflict,
                "55P03" => Self::Blocked,
                "25P03" => Self::Idle,
                "" => Self::Closed,
                "3B001" => Self::MissingSavepoint,
                "25P01" => Self::NoTransaction,
                _ => Self::Other,
            },
            Dialect::MySql => match failure.number {
                1146 => Self::MissingTable,
                1142 | 1143 => Self::Denied,
                1290 | 1792 => Self::ReadOnly,
                // The first is MariaDB's serialization failure.
                1020 | 1213 => Self::Conflict,
                1205 => Self::Blocked,
                4031 => Self::Idle,
                // The client's own errors have these numbers, or none.
                0 | 2006 | 2013 | 2055 => Self::Closed,
                1305 => Self::MissingSavepoint,
                _ => Self::Other,
            },
            Dialect::Sqlite if says("no such table") => Self::MissingTable,
            Dialect::Sqlite if says("readonly database") => Self::ReadOnly,
            Dialect::Sqlite if says("is locked") => Self::Blocked,
            Dialect::Sqlite if says("no such savepoint") => Self::MissingSavepoint,
            Dialect::Sqlite if says("no transaction is active") => Self::NoTransaction,
            Dialect::Sqlite => Self::Other,
        }
    }

    /// Returns whether the server has merely refused a statement, so that the connection still works.
    pub(super) fn is_refusal(self) -> bool {
        !matches!(self, Self::Idle | Self::Closed | Self::Other)
    }

    /// Returns Leasehold's error for a statement that has failed in this way, if the user can remove the cause.
    pub(super) fn explain(self, sql: &str) -> Option<Error> {
        let is_fence = sql.contains("leasehold_fence");
        let table = if is_fence { "leasehold_fence" } else { "leasehold_done" };
        let file = if is_fence { "fence.sql" } else { "done.sql" };
        let rights = if sql.starts_with("DELETE") { "SELECT, DELETE" } else { "SELECT, INSERT, UPDATE" };
        // A traceback shows only the message, so that names the fix too.
        let (problem, fix) = match self {
            Self::MissingTable => (
                format!("the database has no table {table}"),
                format!(
                    "add the output of `leasehold init --print {file} -s DATABASE_URL` to your migrations, or run the \
                     migration from the guide for your framework"
                ),
            ),
            Self::Denied => (
                format!("the database user may not use the table {table}"),
                // MySQL does not tell such a user whether the table exists.
                format!("GRANT {rights} ON {table} to that user, and create the table if it is missing"),
            ),
            Self::ReadOnly => (
                "the database or the transaction is read-only".to_owned(),
                "give db a connection to the primary that may write".to_owned(),
            ),
            Self::Aborted => (
                "a statement has failed and aborted the transaction, but its error was caught".to_owned(),
                "let that error through, or put a savepoint around the statement".to_owned(),
            ),
            Self::Conflict
            | Self::Blocked
            | Self::Idle
            | Self::Closed
            | Self::MissingSavepoint
            | Self::NoTransaction
            | Self::Other => {
                return None;
            }
        };
        Some(unusable(&problem, &fix))
    }
}

/// Builds the error for a database or transaction that cannot be used.
pub(super) fn unusable(problem: &str, fix: &str) -> Error {
    ConfigError::new(format!("{problem}: {fix}")).code(Code::DATABASE).help(fix).into()
}
