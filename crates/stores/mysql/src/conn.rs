//! A connection that sends each batch as one multi-statement query and splits the results.

mod encode;
mod guard;
pub(crate) mod role;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use leasehold_core::store_support::Lookup;
use leasehold_core::{Check, Clock, Secret, StoreErrorKind, StoreUrl, UrlError};
use leasehold_sql::{
    Answer, Cell, Connection, Failure, Hosts, Pace, Precedence, Recovery, Result, Row, Standing, Statement,
};
use sqlx::mysql::{MySqlConnection, MySqlRow};
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Either, Error, Row as _, TypeInfo};

use self::encode::encode_batch;
use self::guard::{GUARD, TRIPPED, commit_index, guarded, is_guard};
use self::role::Role;
use crate::config::{Server, Settings};
use crate::error::{INTERRUPTED, LOCK_WAIT_TIMEOUT, classify, is_outage, number, row_lock, table_lock};

/// Sets `sql_mode` first, so that statements behave the same under any server default.
const SET_SQL_MODE: &str = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'";
/// Overrides the other defaults that a server or its `init_connect` may have changed: those that leave a
/// transaction open, refuse or cut short a statement, or convert results.
const SET_DEFAULTS: &str = "SET SESSION autocommit = 1, completion_type = 'NO_CHAIN', sql_safe_updates = 0, \
                            sql_big_selects = 1, sql_select_limit = 18446744073709551615, \
                            character_set_results = 'utf8mb4'";
/// Limits the waits for a row and for a table, so that the server gets to report them.
const SET_LOCK_TIMEOUTS: &str = "SET SESSION innodb_lock_wait_timeout = ?, lock_wait_timeout = 1";
/// The shortest [wait for a row](row_wait). It outlasts the wait for a table, which gives the same error.
const MIN_ROW_WAIT: Duration = Duration::from_secs(2);
/// The isolation level for statements outside an explicit transaction.
const SET_ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";
/// Identifies the server. After a failover, the host name, port or replication id differs.
const IDENTIFY: &str = "SELECT CONCAT_WS('/', @@hostname, @@port, @@server_id /*!50700 , @@server_uuid */)";
/// What is asked of each new connection. A proxy or a compatible server may refuse any of it.
const PROBES: [&str; 4] = [IDENTIFY, "SELECT DATABASE()", "SELECT @@read_only", GUARD];

/// A connection to a writable server.
#[derive(Debug)]
pub struct MySqlLink {
    conn: MySqlConnection,
    /// The statements that are still to set up the session, ahead of the first batch.
    set_up: Vec<Statement>,
    server: String,
    /// The database name as the server spells it, which may differ from the URL in case.
    database: String,
    /// The server's name in error messages.
    address: String,
    /// Whether the server accepts the [guard].
    has_guard: bool,
    /// Whether the set-up has found `read_only` on.
    is_read_only: bool,
}

/// Opens connections to the primary.
#[derive(Debug)]
pub(crate) struct Connector {
    pub(crate) settings: Settings,
    pub(crate) pace: Arc<Pace>,
    /// `None` if there is no host to choose.
    pub(crate) hosts: Option<Arc<Hosts>>,
}

impl Connector {
    pub(crate) fn new(url: &StoreUrl, variables: Lookup<'_>) -> Result<Self, UrlError> {
        let settings = Settings::parse(url, variables)?;
        let pace = Arc::new(Pace::for_url(url));
        let names = settings.servers.iter().map(|server| server.name.clone()).collect();
        let hosts =
            Hosts::new(names, Precedence::Url, settings.timeout, settings.connect_timeout, pace.clone());
        Ok(Self { settings, pace, hosts })
    }

    /// Connects to the first writable server that is no replica.
    pub(crate) async fn connect(self: &Arc<Self>) -> Result<MySqlLink> {
        let Settings { servers, timeout, .. } = &self.settings;
        match &self.hosts {
            Some(hosts) => hosts.connect(&|index| self.clone().dial(index)).await,
            None => self.in_time(Box::pin(MySqlLink::open(&servers[0], *timeout, &self.pace))).await,
        }
    }

    /// Like [`connect`](Self::connect). If there is no server to choose, the first batch sets up the session and checks
    /// the server.
    pub(crate) async fn log_in(self: &Arc<Self>) -> Result<MySqlLink> {
        if self.hosts.is_some() {
            return self.connect().await;
        }
        let Settings { servers, timeout, .. } = &self.settings;
        self.in_time(Box::pin(MySqlLink::log_in(&servers[0], *timeout, &self.pace))).await
    }

    pub(crate) fn survey(self: &Arc<Self>) {
        if let Some(hosts) = &self.hosts {
            hosts.survey(&|index| self.clone().dial(index));
        }
    }

    /// Returns `doctor`'s verdict on the hosts, if there are several.
    pub(crate) async fn check_hosts(self: &Arc<Self>) -> Option<Check> {
        Some(self.hosts.as_ref()?.check(&|index| self.clone().dial(index)).await)
    }

    /// Connects to one of several hosts, and asks for its standing.
    fn dial(self: Arc<Self>, index: usize) -> BoxFuture<'static, Result<Answer<MySqlLink>>> {
        Box::pin(async move {
            let Settings { servers, timeout, .. } = &self.settings;
            let mut link = MySqlLink::log_in(&servers[index], *timeout, &self.pace).await?;
            // A read-only host is asked too, because it matters whether all hosts are replicas.
            if let Err(failure) = link.run(&[]).await
                && !link.is_read_only
            {
                return Err(failure);
            }
            let Role { refuses_writes, replication, stop_replication } = Role::of(&mut link).await?;
            if link.is_read_only || refuses_writes {
                return Ok(Answer::ReadOnly(replication, link.read_only()));
            }
            let standing = Standing {
                server: link.server.clone(),
                started: None,
                timeline: None,
                replication,
                stop_replication: stop_replication.to_owned(),
            };
            Ok(Answer::Writable(standing, link))
        })
    }

    /// Limits a login to the only host.
    async fn in_time(&self, opening: impl Future<Output = Result<MySqlLink>>) -> Result<MySqlLink> {
        let Settings { servers, connect_timeout, .. } = &self.settings;
        self.pace.within(*connect_timeout, opening).await.map_err(|limit| {
            Failure::disconnected(format!("no response from {} within {limit:?}", servers[0].name))
                .help("check the server and the network")
        })?
    }
}

impl MySqlLink {
    async fn open(server: &Server, timeout: Duration, pace: &Pace) -> Result<Self> {
        let mut link = Self::log_in(server, timeout, pace).await?;
        link.run(&[]).await?;
        Ok(link)
    }

    async fn log_in(server: &Server, timeout: Duration, pace: &Pace) -> Result<Self> {
        let attempt = |password: Option<Secret>| async move {
            let mut options = server.options.current();
            if let Some(password) = password {
                options = options.password(password.expose());
            }
            pace.measure(options.connect()).await.map_err(classify)
        };
        let conn = Failure::log_in(server.password.as_ref(), timeout, attempt).await?;
        let mut set_up = vec![
            SET_SQL_MODE.into(),
            SET_DEFAULTS.into(),
            lock_wait_timeout(row_wait(timeout)),
            SET_ISOLATION.into(),
        ];
        set_up.extend(PROBES.map(Statement::from));
        let database = server.options.current().get_database().unwrap_or_default().to_owned();
        Ok(Self {
            conn,
            set_up,
            server: server.name.clone(),
            database,
            address: server.name.clone(),
            has_guard: false,
            is_read_only: false,
        })
    }

    /// Sets up the session, checks the server and runs `batch`, in one round trip.
    async fn run_first(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        let set_up = std::mem::take(&mut self.set_up);
        let probes = set_up.len() - PROBES.len()..set_up.len();
        let all: Vec<_> = set_up.iter().chain(batch).collect();
        // An outage is no refusal: a missing identity would look like a failover.
        let is_refused = |index, number| probes.contains(&index) && !is_outage(number) && number != TRIPPED;
        let mut results = Vec::with_capacity(all.len());
        let sent = Clock::system().now();
        let outcome = self.run_tolerating(&all, is_refused, &mut results).await;
        let has_tripped = outcome.as_ref().is_err_and(|error| is_tripped(all.get(results.len()), error));
        let rows = results.split_off(probes.end.min(results.len()));
        let mut answers = results.into_iter().skip(probes.start).map(|mut rows| rows.pop());
        let mut text = || answers.next().flatten().and_then(|mut row| row.text().ok());
        let identity = text();
        let database = text();
        // If the server does not say, its first refused write does.
        if answers.next().flatten().is_some_and(is_on) || has_tripped {
            self.is_read_only = true;
            return Err(self.read_only());
        }
        self.has_guard = answers.next().flatten().is_some();
        outcome.map_err(|error| classify_in(batch, error, Clock::system().now().since(sent)))?;
        self.server = identity.unwrap_or_else(|| self.server.clone());
        self.database = database.unwrap_or_else(|| self.database.clone());
        Ok(rows)
    }

    fn read_only(&self) -> Failure {
        Failure::new(StoreErrorKind::Unavailable, format!("{} is read-only", self.address))
            .help("put the primary in the URL, or list several servers: mysql://host1,host2/database")
    }
}

/// Returns whether the statement that has failed is a guard that has found the server read-only.
fn is_tripped(failed: Option<&&Statement>, error: &Error) -> bool {
    failed.is_some_and(|statement| is_guard(statement)) && number(error) == Some(TRIPPED)
}

/// Classifies the error of a batch that `took` this long.
fn classify_in(batch: &[Statement], error: Error, took: Duration) -> Failure {
    if number(&error) != Some(LOCK_WAIT_TIMEOUT) {
        return classify(error);
    }
    // Row and table locks give the same error, but a wait for a row is longer unless the batch shortens it.
    let is_table = took < MIN_ROW_WAIT && batch.iter().all(|it| &*it.text != SET_LOCK_TIMEOUTS);
    if is_table { table_lock() } else { row_lock() }.because(error)
}

/// Returns how long a statement waits for a row. The server has to report the lock before the client times out, and MySQL
/// looks only once a second. A shorter wait would needlessly cost the request its place in the row's lock queue.
pub(crate) fn row_wait(timeout: Duration) -> Duration {
    timeout.saturating_sub(Duration::from_secs(1)).max(MIN_ROW_WAIT)
}

/// Returns a statement that limits how long later statements wait for a row lock, in whole seconds.
pub(crate) fn lock_wait_timeout(limit: Duration) -> Statement {
    let seconds = i64::try_from(limit.as_secs()).unwrap_or(1);
    Statement { text: SET_LOCK_TIMEOUTS.into(), values: vec![seconds.into()] }
}

/// Returns whether a setting is on. Depending on the server, it is a number or a word.
fn is_on(mut row: Row) -> bool {
    match row.clone().maybe_int() {
        Ok(number) => number.is_some_and(|number| number != 0),
        Err(_) => row.text().is_ok_and(|word| !word.eq_ignore_ascii_case("OFF") && word != "0"),
    }
}

impl MySqlLink {
    /// Executes a batch and appends each statement's rows to `results`, up to the first that fails.
    async fn execute(&mut self, batch: &[&Statement], results: &mut Vec<Vec<Row>>) -> Result<(), Error> {
        let expected = results.len() + batch.len();
        let mut rows = Vec::new();
        // Safe from SQL injection: `encode_batch` hex-encodes all strings.
        let text = sqlx::raw_sql(AssertSqlSafe(encode_batch(batch)));
        let mut stream = text.fetch_many(&mut self.conn);
        while let Some(part) = stream.try_next().await? {
            match part {
                Either::Right(row) => rows.push(decode_row(&row)?),
                Either::Left(_) => results.push(std::mem::take(&mut rows)),
            }
        }
        if results.len() == expected {
            return Ok(());
        }
        Err(Error::Protocol(format!("expected {expected} results, got {}", results.len())))
    }

    /// Runs a batch. A statement returns no rows if it fails and `may_fail` accepts its index and error number. An
    /// error aborts the rest of the batch, which is then sent again.
    async fn run_tolerating(
        &mut self,
        batch: &[&Statement],
        may_fail: impl Fn(usize, u16) -> bool,
        results: &mut Vec<Vec<Row>>,
    ) -> Result<(), Error> {
        while let Some(rest) = batch.get(results.len()..).filter(|rest| !rest.is_empty()) {
            match self.execute(rest, results).await {
                Ok(()) => {}
                Err(error) if number(&error).is_some_and(|number| may_fail(results.len(), number)) => {
                    results.push(Vec::new());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[async_trait]
impl Connection for MySqlLink {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if !self.set_up.is_empty() {
            return Box::pin(self.run_first(batch)).await;
        }
        let all = if self.has_guard { guarded(batch) } else { batch.iter().collect() };
        let mut results = Vec::with_capacity(all.len());
        let sent = Clock::system().now();
        let Err(error) = self.execute(&all, &mut results).await else {
            let own = all.iter().zip(results).filter(|(statement, _)| !is_guard(statement));
            return Ok(own.map(|(_, rows)| rows).collect());
        };
        let failed = results.len();
        let may_have_committed = commit_index(&all).is_some_and(|commit| {
            failed > commit || (failed == commit && number(&error) == Some(INTERRUPTED))
        });
        let failure = if is_tripped(all.get(failed), &error) {
            self.read_only().with_recovery(Recovery::Away)
        } else {
            classify_in(batch, error, Clock::system().now().since(sent))
        };
        Err(if may_have_committed { failure.with_recovery(Recovery::Away).unknown() } else { failure })
    }

    async fn close_gracefully(self) {
        drop(sqlx::Connection::close(self.conn).await);
    }

    fn server_identity(&self) -> &str {
        &self.server
    }

    fn is_closed(&self) -> bool {
        // An idle connection is not read, so a disconnect shows only on the next batch.
        false
    }

    fn native_lock_name(&self, name: &str) -> String {
        // Lock names have at most 64 characters. MySQL 9.6 has no SHA1(), so the client computes it.
        sha1_smol::Sha1::from(name).digest().to_string()
    }

    fn schema_lock_name(&self, tables: &str) -> String {
        // Named locks are server-wide, so include the database name.
        self.native_lock_name(&format!("{}.{tables}", self.database))
    }
}

fn decode_row(row: &MySqlRow) -> Result<Row, Error> {
    let cells = row.columns().iter().enumerate().map(|(index, column)| {
        let bytes: Option<&[u8]> = row.try_get_unchecked(index)?;
        let Some(bytes) = bytes else { return Ok(Cell::Null) };
        if !column.type_info().name().contains("INT") {
            return Ok(Cell::Bytes(bytes.to_vec()));
        }
        let number = std::str::from_utf8(bytes).ok().and_then(|digits| digits.parse().ok());
        number.map(Cell::Int).ok_or_else(|| Error::Protocol("invalid value in an integer column".to_owned()))
    });
    cells.collect::<Result<_, _>>().map(Row::new)
}
