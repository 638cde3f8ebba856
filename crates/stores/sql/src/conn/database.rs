//! The traits that a SQL back end implements.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{Check, StoreUrl, UrlError};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::conn::hosts::Hosts;
use crate::conn::pace::Pace;
use crate::error::{Failure, Result};
use crate::schema::arrays::LedgerSql;
use crate::schema::dialect::{Dialect, GateSql};
use crate::schema::shortcuts::{Shortcuts, SingleShortcuts};
use crate::schema::statement::{Row, Statement};

/// A SQL back end, with the settings to reach its server.
#[async_trait]
pub trait Database: fmt::Debug + Send + Sync + Sized + 'static {
    /// The connection type.
    type Connection: Connection;

    /// The SQL that is specific to this database.
    const DIALECT: Dialect;

    /// Statements that follow [`Dialect::begin`] on a slow link, to raise its idle timeout to three seconds.
    const SLOW_LINK: &'static [&'static str] = &[];

    /// A query that returns a row if the table `{t}layout` exists, and cannot fail if it does not. Without one, creating
    /// the tables needs a second connection, which a full server may never give.
    const FIND_LAYOUT_TABLE: Option<&'static str> = None;

    /// A query for the names that are locked in ShedLock's table `{shedlock}`, in byte order. Its parameters are a name
    /// that they must follow, a name that they must not precede, and a limit. Without one, a listing omits them.
    const LIST_SHEDLOCK: Option<&'static str> = None;

    /// Statements for the most common requests.
    const SHORTCUTS: Option<Shortcuts> = None;

    /// The same for one lock at a time, if the database has no [`SHORTCUTS`](Self::SHORTCUTS).
    const SINGLE_SHORTCUTS: Option<SingleShortcuts> = None;

    /// Statements that serve many requests to the ledger at once.
    const LEDGER: Option<LedgerSql> = None;

    /// The statements that keep waiters from crowding a lock's row.
    const GATE: Option<GateSql> = None;

    /// A statement after which the transaction's commit does not wait for the disk.
    const RELAXED_COMMIT: Option<&'static str> = None;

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

    /// Returns how long [`connect`](Self::connect) may take.
    fn connect_timeout(&self) -> Duration {
        self.timeout()
    }

    /// Returns whether the URL asks for few connections.
    fn has_few_connections(&self) -> bool {
        false
    }

    /// Returns the estimate of the server's response time, if the back end's logins share it.
    fn pace(&self) -> Arc<Pace> {
        Arc::default()
    }

    /// Returns the choice among the URL's hosts, if it has several.
    fn hosts(&self) -> Option<&Hosts> {
        None
    }

    /// Starts a [survey](Hosts::survey) of the hosts, if there are several.
    fn survey(&self) {}

    /// Returns the prefix of Leasehold's table names, including the schema if there is one.
    fn table_prefix(&self) -> &str;

    /// Returns the SQL name of ShedLock's table, if locks are shared with ShedLock.
    fn shedlock_table(&self) -> Option<String>;

    /// Returns the statement that creates the schema of the tables if it is missing, unless that is the default one.
    fn create_schema_sql(&self) -> Option<String> {
        None
    }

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

    /// Like [`connect`](Self::connect), but may leave the session's set-up and the checks of the server to the first
    /// [batch](Connection::run), which only reads.
    async fn log_in(&self) -> Result<Self::Connection> {
        self.connect().await
    }

    /// Listens for notifications to the listener id `listener_id` on a dedicated connection, until that connection
    /// ends. Calls `callback` with `None` once it is listening, and then with each payload.
    ///
    /// # Errors
    ///
    /// Always ends with an error, which says why listening stopped.
    async fn listen_dedicated(&self, listener_id: &str, callback: ListenCallback<'_>) -> Result<()>;

    /// Returns a short description of the server: product, version and login.
    ///
    /// # Errors
    ///
    /// Returns an error if the query fails.
    async fn describe(&self, connection: &mut Self::Connection) -> Result<String>;

    /// Runs the `doctor` checks that are specific to this database.
    async fn checkup(&self, connection: &mut Self::Connection) -> Vec<Check>;

    /// Returns what is unsafe about the settings, as [`Doctor::warnings`](leasehold_core::Doctor::warnings) does.
    fn warnings(&self) -> Vec<Check> {
        Vec::new()
    }
}

/// A listener callback. It receives `None` when listening starts, and then each notification payload.
pub type ListenCallback<'a> = &'a (dyn Fn(Option<&str>) + Send + Sync);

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

    /// Executes one query and returns its first row.
    ///
    /// # Errors
    ///
    /// As [`run`](Self::run), and if the query returns no rows.
    async fn query_row(&mut self, query: Statement) -> Result<Row> {
        let row = self.run(&[query]).await?.into_iter().flatten().next();
        row.ok_or_else(|| Failure::invalid_data("the query returned no rows"))
    }

    /// Starts to listen for notifications to `listener_id` on this connection, which stays usable. The payloads end
    /// when it closes. Returns `None` if listening needs a dedicated connection, as it does by default.
    ///
    /// # Errors
    ///
    /// As [`run`](Self::run).
    async fn listen(&mut self, listener_id: &str) -> Result<Option<UnboundedReceiver<String>>> {
        let _ = listener_id;
        Ok(None)
    }

    /// Returns another handle to this connection, if it can send a batch while others are in flight. One task uses
    /// all handles, and none outlives this one. A back end with [`Database::SHORTCUTS`] must have them.
    fn clone_handle(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Closes an idle connection in an orderly way, so that the server logs no broken one.
    async fn close_gracefully(self)
    where
        Self: Sized,
    {
    }

    /// Returns the server's identity, which is used to detect a failover.
    fn server_identity(&self) -> &str;

    /// Returns whether a pooler may be between the client and the server. The default is `false`.
    fn may_be_pooled(&self) -> bool {
        false
    }

    /// Returns whether the connection is known to be closed.
    fn is_closed(&self) -> bool;

    /// Returns the name of the server's native lock for `name`: the value of `?` in [`Dialect::baseline`].
    fn native_lock_name(&self, name: &str) -> String {
        name.to_owned()
    }

    /// Returns the name of the native lock that guards table creation: the value of `?` in [`Dialect::lock_schema`]
    /// and [`Dialect::unlock_schema`].
    fn schema_lock_name(&self, tables: &str) -> String {
        self.native_lock_name(tables)
    }
}
