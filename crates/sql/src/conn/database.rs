//! The traits that a SQL back end implements: how to connect, and its SQL dialect.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Check, StoreUrl, UrlError};

use crate::fail::Result;
use crate::statement::{Row, Statement};

/// The default request timeout. It allows for a stalled client that holds the row lock, which the server
/// disconnects after a second, and for other clients queued for that row.
pub const TIMEOUT: Duration = Duration::from_secs(4);

/// A SQL back end, with the settings to reach its server.
#[async_trait]
pub trait Database: fmt::Debug + Send + Sync + Sized + 'static {
    /// The connection type.
    type Connection: Connection;

    /// The SQL that is specific to this database.
    const DIALECT: Dialect;

    /// Statements that follow [`Dialect::begin`] on a slow link, to raise its idle timeout to three seconds.
    const SLOW_LINK: &'static [&'static str] = &[];

    /// Parses a store URL and reads the files that it names. Does not connect.
    ///
    /// # Errors
    ///
    /// Returns an error if the URL or one of its files is unusable.
    fn from_url(url: &StoreUrl) -> Result<Self, UrlError>;

    /// Returns the store's name for error messages, without secrets.
    fn label(&self) -> &str;

    /// Returns the request timeout.
    fn timeout(&self) -> Duration;

    /// Returns the prefix of Leasehold's table names, including the schema if there is one.
    fn tables(&self) -> &str;

    /// Returns the SQL name of ShedLock's table, if locks are shared with ShedLock.
    fn shedlock(&self) -> Option<String>;

    /// Returns how long a pooled connection may be idle and still be reused. A driver without TCP keepalive
    /// needs a limit, because firewalls drop idle connections silently.
    fn max_idle(&self) -> Option<Duration> {
        None
    }

    /// Wraps the batch that commits a grant, so that its statements wait at most a second for a lock. The server executes
    /// a batch to its end even if the client has gone, and a late grant would block the lock for a whole TTL.
    fn with_short_lock_waits(&self, batch: Vec<Statement>) -> Vec<Statement> {
        batch
    }

    /// Connects to a writable server.
    ///
    /// # Errors
    ///
    /// Returns an error if no writable server is reachable, or if it rejects the login.
    async fn connect(&self) -> Result<Self::Connection>;

    /// Listens for notifications to the listener id `ear` on a dedicated connection, until that connection
    /// ends. Calls `heard` with `None` once it is listening, and then with each payload.
    ///
    /// # Errors
    ///
    /// Always ends with an error, which says why listening stopped.
    async fn hear(&self, ear: &str, heard: Heard<'_>) -> Result<()>;

    /// Returns a short description of the server: product, version and login.
    ///
    /// # Errors
    ///
    /// Returns an error if the query fails.
    async fn greet(&self, connection: &mut Self::Connection) -> Result<String>;

    /// Runs the `doctor` checks that are specific to this database.
    async fn checkup(&self, connection: &mut Self::Connection) -> Vec<Check>;
}

/// A listener callback. It receives `None` when listening starts, and then each notification payload.
pub type Heard<'a> = &'a (dyn Fn(Option<&str>) + Send + Sync);

/// A database connection. Dropping it closes it, and the server rolls back any open transaction.
#[async_trait]
pub trait Connection: fmt::Debug + Send + 'static {
    /// Executes the statements in order, in one round trip if the protocol allows. Returns the rows of each.
    ///
    /// # Errors
    ///
    /// Returns the error of the first statement that fails. Later statements are not executed, and the
    /// connection is not reused.
    ///
    /// # Cancel safety
    ///
    /// Some statements may have been executed. The connection is not reused.
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>>;

    /// Returns the server's identity, which is used to detect a failover.
    fn server(&self) -> &str;

    /// Returns whether the connection is known to be closed.
    fn is_closed(&self) -> bool;

    /// Returns the name of the server's native lock for `name`: the value of `?` in [`Dialect::bare`].
    fn lock_name(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Returns the name of the native lock that guards table creation: the value of `?` in [`Dialect::build`]
    /// and [`Dialect::built`].
    fn build_lock_name(&self, tables: &str) -> String {
        self.lock_name(tables)
    }
}

/// The SQL fragments that differ between databases. `{t}` expands to the table prefix and `{now}` to the
/// server's clock.
#[derive(Debug, Clone, Copy)]
pub struct Dialect {
    /// The server's time in microseconds since 1970, read no earlier than the start of the statement.
    pub now: &'static str,
    /// Begins a `READ COMMITTED` transaction that the server aborts if the client is idle for a second.
    pub begin: &'static [&'static str],
    /// Begins a transaction whose commit need not be durable, because a lost write is repeated within a
    /// second.
    pub lightly: &'static [&'static str],
    /// Inserts missing lock rows, with `[[..|, ]]` repeated for each name. It must leave existing rows
    /// unchanged, because `used` records the last write and is how a backward clock step is detected.
    pub make: &'static str,
    /// Like `make`, but does not wait for locks on existing rows.
    pub make_free: &'static str,
    /// The suffix for `FOR UPDATE` that skips locked rows, if the database has one.
    pub free: &'static str,
    /// Commits the transaction and restores the normal idle timeout.
    pub commit: &'static [&'static str],
    /// The upsert clause for lock rows. It overwrites `version`, `last_token` and `used`.
    pub moved: &'static str,
    /// The upsert clause for tombstones. It keeps the later expiry.
    pub later: &'static str,
    /// The upsert clause for markers. It overwrites the old marker.
    pub anew: &'static str,
    /// Selects the id generated by the last insert.
    pub number: &'static str,
    /// Sends a notification when the transaction commits. Parameters: the listener id and the payload.
    pub say: &'static str,
    /// Wakes the listener, for databases where `say` alone does not. It follows the commit in the same batch.
    /// Parameter: the listener id. Its failure must not fail the batch, because a waiter that is not woken
    /// falls back on polling.
    pub ring: Option<&'static str>,
    /// The statements that acquire and release the database's cheapest native lock, each with one text
    /// parameter, and a description of them. They serve as a baseline.
    pub bare: (&'static [&'static str], &'static str),
    /// Takes a lock that serializes table creation. It covers the following statements on the same
    /// connection.
    pub build: &'static [&'static str],
    /// Releases the lock taken by `build`.
    pub built: &'static [&'static str],
    /// The statements that lock, read and write a row of ShedLock's table.
    pub shedlock: ShedlockWords,
    /// The schema migrations, one per version.
    pub schema: &'static [Step],
    /// The minimal grants for a user of locks. `{user}` expands to the user and `{schema}` to the schema of
    /// the tables.
    pub grants: &'static str,
}

/// The statements for ShedLock's table, which `{shedlock}` expands to. Its timestamps are UTC and carry no
/// time zone.
#[derive(Debug, Clone, Copy)]
pub struct ShedlockWords {
    /// Inserts an unheld row for the lock if there is none, and locks the row until commit. Each statement
    /// takes the lock name as its parameter.
    pub take: &'static [&'static str],
    /// Selects the stored name, `lock_until` and `locked_at` in microseconds since 1970, and `locked_by`.
    /// Parameter: the lock name.
    pub look: &'static str,
    /// Updates the row. Parameters: the four columns of `look`, then the lock name again.
    pub write: &'static str,
}

/// One schema migration.
#[derive(Debug, Clone, Copy)]
pub struct Step {
    /// The statements, each terminated by a `;` at the end of a line.
    pub sql: &'static str,
    /// The oldest schema version whose clients can still use the migrated tables.
    pub compatible: i64,
}
