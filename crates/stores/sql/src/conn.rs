//! Connections to the database: the pool, transactions and retries.

pub(crate) mod database;
pub(crate) mod hosts;
pub(crate) mod lane;
mod migrate;
pub(crate) mod pace;
pub(crate) mod pipeline;
pub(crate) mod pool;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Clock, LockName};
use tokio::sync::OnceCell;

use self::database::Database;
use self::migrate::FirstReads;
use self::pipeline::Pipelines;
use self::pool::{Pool, PooledConnection, Priority};
use crate::error::{Failure, Recovery, Result};
use crate::schema::arrays::{ArrayQueries, arrays};
use crate::schema::queries::Queries;
use crate::schema::shedlock::Shedlock;
use crate::schema::statement::{Row, Statement, Value};
use crate::schema::sweep::SweepQueries;

/// The delay before retrying after a conflict.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// A request does not wait for a locked row again with less time left. Its caller would time out and never learn the cause.
const LEAST_ROW_WAIT: Duration = Duration::from_millis(1500);
/// A connection that has been idle for this long may have been closed unnoticed.
const TEST_AFTER: Duration = Duration::from_secs(1);

/// A connection pool, and the SQL to run on it.
#[derive(Debug)]
pub(crate) struct Client<D: Database> {
    pub(crate) pool: Arc<Pool<D>>,
    pub(crate) queries: Queries,
    /// If the database has these, they replace the queries for markers and for new records.
    pub(crate) arrays: Option<ArrayQueries>,
    pub(crate) sweeps: SweepQueries,
    /// The statements for ShedLock's table, if it is shared.
    pub(crate) shedlock: Option<Shedlock>,
    pub(crate) clock: Clock,
    /// Set once the tables are known to exist.
    migrated: OnceCell<()>,
    first_reads: FirstReads,
    pipelines: Pipelines,
}

impl<D: Database> Client<D> {
    pub(crate) fn new(database: D, clock: Clock) -> Self {
        Self {
            queries: Queries::new(&D::DIALECT, D::SLOW_LINK, database.table_prefix()),
            arrays: D::LEDGER.map(|sql| ArrayQueries::new(&sql, &D::DIALECT, database.table_prefix())),
            sweeps: SweepQueries::new(&D::DIALECT, database.table_prefix()),
            shedlock: database
                .shedlock_table()
                .map(|table| Shedlock::new(&D::DIALECT.shedlock, D::LIST_SHEDLOCK, &table)),
            pool: Arc::new(Pool::new(Arc::new(database), clock.clone())),
            clock,
            migrated: OnceCell::new(),
            first_reads: FirstReads::default(),
            pipelines: Pipelines::new(),
        }
    }

    /// Returns the store's name for error messages.
    pub(crate) fn label(&self) -> &str {
        self.pool.database.label()
    }

    /// Ensures that the tables exist, and starts the retry deadline.
    pub(crate) async fn retry_deadline(&self) -> Result<RetryDeadline> {
        self.ensure_schema().await?;
        Ok(RetryDeadline { until: Clock::system().now().after(self.pool.database.timeout()) })
    }

    /// Runs `attempt`, and runs it again after each conflict until the request timeout has passed.
    pub(crate) async fn retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        self.retry_within(self.retry_deadline().await?, attempt).await
    }

    /// Like [`retry`](Self::retry), for a request that has already used some of its time.
    pub(crate) async fn retry_within<T, F>(
        &self,
        deadline: RetryDeadline,
        attempt: impl Fn() -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        loop {
            let failure = match attempt().await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            deadline.sleep_or_fail(failure).await?;
        }
    }

    /// Returns the server's time in microseconds since 1970.
    pub(crate) async fn server_time<T: TryFrom<i64>>(self: &Arc<Self>) -> Result<T> {
        let rows = self.read(Statement::new(&self.queries.now, Vec::new())).await?;
        rows.into_iter().next().ok_or_else(|| Failure::invalid_data("the server time is missing"))?.count()
    }

    /// Tests a connection that has been idle for a while, before it gets a batch that cannot be repeated.
    pub(crate) async fn test_if_idle(&self, conn: &mut PooledConnection<'_, D>) -> Result<()> {
        if conn.idle_time().is_some_and(|time| time >= TEST_AFTER) {
            conn.run(&[Statement::new(&self.queries.now, Vec::new())]).await?;
        }
        Ok(())
    }

    /// Returns the statements that begin a transaction.
    pub(crate) fn begin(&self) -> Vec<Statement> {
        self.begin_with(false)
    }

    /// Like [`begin`](Self::begin). A transaction that `expects_slow_link` gets the longer idle timeout on any link.
    pub(crate) fn begin_with(&self, expects_slow_link: bool) -> Vec<Statement> {
        let is_slow = expects_slow_link || self.pool.pace.is_slow();
        let queries = if is_slow { &self.queries.begin_slow } else { &self.queries.begin };
        queries.iter().map(|text| Statement::new(text, Vec::new())).collect()
    }

    /// Returns the statements that lock these queues against other writers. The order prevents deadlocks.
    pub(crate) fn lock_name_rows(&self, names: &BTreeSet<&LockName>) -> Vec<Statement> {
        let values = || names.iter().map(|name| Value::from(name.as_str()));
        if let Some(queries) = &self.arrays
            && !names.is_empty()
        {
            return vec![Statement::new(&queries.lock_names, arrays(values().map(|name| [name])))];
        }
        let take = [&self.queries.insert_locks, &self.queries.lock_rows];
        take.into_iter().filter_map(|text| text.of_each(values())).collect()
    }

    /// Runs `writes` and commits.
    pub(crate) async fn commit(
        &self,
        conn: &mut PooledConnection<'_, D>,
        writes: Vec<Statement>,
    ) -> Result<Vec<Vec<Row>>> {
        run_commit(conn, &self.with_commit(writes)).await
    }

    /// Runs statements that are safe to repeat in one transaction, with retries.
    pub(crate) async fn write(&self, statements: Vec<Statement>) -> Result<()> {
        if statements.is_empty() {
            return Ok(());
        }
        let batch = self.with_commit(self.begin().into_iter().chain(statements).collect());
        let attempt = || async {
            let mut conn = self.pool.checkout(Priority::Normal).await?;
            conn.run(&batch).await?;
            conn.recycle();
            Ok(())
        };
        self.retry(attempt).await
    }

    /// Appends the commit.
    pub(crate) fn with_commit(&self, mut writes: Vec<Statement>) -> Vec<Statement> {
        writes.extend(self.queries.commit.iter().map(|text| Statement::new(text, Vec::new())));
        writes
    }

    /// Attributes a missing-table error to ShedLock's table, because Leasehold creates its own tables again.
    pub(crate) fn explain_missing_table(&self, failure: Failure) -> Failure {
        if self.shedlock.is_none() || failure.recovery() != Recovery::Missing {
            return failure;
        }
        failure.help("create the table described in ShedLock's documentation, or remove layout=shedlock")
    }
}

/// Runs a batch that contains a commit.
pub(crate) async fn run_commit<D: Database>(
    conn: &mut PooledConnection<'_, D>,
    batch: &[Statement],
) -> Result<Vec<Vec<Row>>> {
    conn.run(batch).await.map_err(|failure| match failure.recovery() {
        // The commit may have reached the server.
        Recovery::Away => failure.unknown(),
        _ => failure,
    })
}

/// The deadline for retrying after conflicts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryDeadline {
    until: BootTime,
}

impl RetryDeadline {
    /// Sleeps before the next attempt. Returns `failure` if it is not retryable or the deadline has passed.
    pub(crate) async fn sleep_or_fail(self, failure: Failure) -> Result<()> {
        let needed = if failure.is_row_lock() { LEAST_ROW_WAIT } else { Duration::ZERO };
        if failure.recovery() != Recovery::Again || Clock::system().now().after(needed) >= self.until {
            return Err(failure);
        }
        tokio::time::sleep(RETRY_DELAY.mul_f64(0.5 + fastrand::f64())).await;
        Ok(())
    }
}
