//! Database errors, before the caller's context is added.

use leasehold_core::store_support::{ServerFull, define_failure, row_limits};
use leasehold_core::{ErrorDetail, StoreErrorKind};

define_failure! {
    /// An error without its operation, lock name and store, which the caller adds.
    pub struct Failure {
        recovery: Recovery = Recovery::Final,
    }
}

/// The classes of SQLSTATE that blame the statement itself, so that repeating it cannot help: an unsupported feature,
/// invalid data, a violated constraint, a syntax or access error, and a trigger's exception in PostgreSQL and in MySQL.
const STATEMENT_FAULTS: [&str; 6] = ["0A", "22", "23", "42", "P0", "45"];
/// The class of SQLSTATE for a failed connection.
const CONNECTION_EXCEPTION: &str = "08";

/// A result whose error type defaults to [`Failure`].
pub type Result<T, E = Failure> = std::result::Result<T, E>;

/// How the caller can recover from an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The error is not retryable. Report it.
    Final,
    /// The connection is broken. A new one may work.
    Away,
    /// A conflict with another transaction, which had no effect. A retry may succeed.
    Again,
    /// The tables are missing.
    Missing,
}

impl Failure {
    /// Creates an error for a connection that was lost or could not be opened.
    #[must_use]
    pub fn disconnected(message: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Unavailable, message).with_recovery(Recovery::Away)
    }

    /// Creates the error for a reply with a number or SQLSTATE that the store does not list.
    #[must_use]
    pub fn unlisted(state: &str, message: impl Into<String>) -> Self {
        if STATEMENT_FAULTS.iter().any(|class| state.starts_with(class)) {
            return Self::new(StoreErrorKind::Unexpected, message);
        }
        let failure = Self::unrecognized(message);
        if state.starts_with(CONNECTION_EXCEPTION) { failure.ending_session() } else { failure }
    }

    /// Notes that the reply has ended the session. That matters only for an unrecognized one, as the others tell.
    #[must_use]
    pub fn ending_session(self) -> Self {
        if self.is_unrecognized() { self.interrupting().with_recovery(Recovery::Away) } else { self }
    }

    /// Notes that the error has ended a login, before any request was sent.
    pub(crate) fn at_login(self) -> Self {
        if self.is_unrecognized() { self.ending_session().not_executed() } else { self }
    }

    /// Creates an error for a request whose task was dropped.
    pub(crate) fn shut_down() -> Self {
        Self::disconnected("the store's runtime has shut down").unknown()
    }

    /// Creates an error for table contents that cannot be decoded.
    #[must_use]
    pub fn invalid_data(detail: &str) -> Self {
        Self::new(StoreErrorKind::Protocol, format!("unexpected data in the lock tables: {detail}")).help(
            "another program or a newer Leasehold may have written to them: inspect them before deleting anything",
        )
    }

    /// Fails if `size` exceeds one of the [`row_limits`].
    pub(crate) fn check_limit(size: usize, limit: usize, unit: &str) -> Result<()> {
        row_limits::check(size, limit, unit).map_err(|message| {
            Self::new(StoreErrorKind::Protocol, message)
                .help("stay within the limit; if another program wrote the rows, inspect and delete them")
        })
    }

    /// Marks a refusal by a server that has too many connections.
    #[must_use]
    pub fn server_full(self) -> Self {
        self.because(ServerFull)
    }

    pub(crate) fn is_server_full(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.is::<ServerFull>())
    }

    pub(crate) fn is_row_lock(&self) -> bool {
        self.detail.as_deref() == Some(&ErrorDetail::RowLock)
    }

    /// Stops the retries after a table lock, for a caller that would time out in them and never learn the cause.
    pub(crate) fn final_if_table_lock(self) -> Self {
        let is_table_lock = self.detail.as_deref() == Some(&ErrorDetail::TableLock);
        if is_table_lock { self.with_recovery(Recovery::Final) } else { self }
    }

    /// Sets how the caller can recover.
    #[must_use]
    pub fn with_recovery(mut self, recovery: Recovery) -> Self {
        self.recovery = recovery;
        self
    }

    /// Returns how the caller can recover.
    #[must_use]
    pub fn recovery(&self) -> Recovery {
        self.recovery
    }

    /// Picks the failure to report after trying two servers: a refusal must not be hidden behind an outage, which callers
    /// may be told to ignore.
    #[must_use]
    pub fn or_later(self, later: Self) -> Self {
        let is_outage = |failure: &Self| failure.kind == StoreErrorKind::Unavailable;
        if is_outage(&later) && (!is_outage(&self) || self.is_server_full()) { self } else { later }
    }
}
