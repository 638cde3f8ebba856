//! Small pools of connections, and the [`Database`] that borrows from one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use leasehold::db::{Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::connection::{Connection, DriverError, Rows};
use super::protocol::{Login, Settings};

const POOL_SIZE: usize = 3;

/// A pool for each database, isolation level and tenant.
#[derive(Default)]
pub(super) struct Pools(Mutex<HashMap<(Settings, String), Arc<Pool>>>);

impl Pools {
    pub(super) fn database(&self, settings: &Settings, schema: &str) -> PooledDatabase {
        let mut pools = self.0.lock().ignore_poison();
        let pool = pools.entry((settings.clone(), schema.to_owned()));
        let pool = pool.or_insert_with(|| Pool::new(settings, schema));
        PooledDatabase { pool: pool.clone(), borrowed: None }
    }
}

struct Pool {
    settings: Settings,
    schema: String,
    permits: Arc<Semaphore>,
    idle: Mutex<Vec<Connection>>,
}

impl Pool {
    fn new(settings: &Settings, schema: &str) -> Arc<Self> {
        Arc::new(Self {
            settings: settings.clone(),
            schema: schema.to_owned(),
            permits: Arc::new(Semaphore::new(POOL_SIZE)),
            idle: Mutex::default(),
        })
    }

    async fn lend(&self) -> Result<Borrowed, DriverError> {
        let Ok(permit) = self.permits.clone().acquire_owned().await else {
            unreachable!("nothing closes the semaphore");
        };
        let idle = self.idle.lock().ignore_poison().pop();
        let connection = match idle {
            Some(connection) => connection,
            None => Box::pin(Connection::open(&self.settings, &self.schema)).await?,
        };
        Ok(Borrowed { connection, _permit: permit })
    }
}

struct Borrowed {
    connection: Connection,
    _permit: OwnedSemaphorePermit,
}

/// It borrows a connection at Leasehold's first statement, and keeps that until Leasehold releases it.
pub(super) struct PooledDatabase {
    pool: Arc<Pool>,
    borrowed: Option<Borrowed>,
}

impl PooledDatabase {
    /// Returns the same database, on a connection from outside the pool.
    pub(super) fn elsewhere(&self) -> Self {
        Self { pool: Pool::new(&self.pool.settings, &self.pool.schema), borrowed: None }
    }

    /// Runs a query of the application's. Outside work with `db`, it borrows a connection only for that query.
    pub(super) async fn query(&mut self, sql: &str, params: &[String]) -> Result<Rows, DriverError> {
        let sql = self.with_native_placeholders(sql);
        let is_in_work = self.borrowed.is_some();
        let rows = self.connection().await?.query(&sql, params).await;
        if !is_in_work {
            self.release(true);
        }
        rows
    }

    /// Like [`query`](Self::query), for a statement that returns no rows.
    pub(super) async fn change(&mut self, sql: &str, params: &[String]) -> Result<(), DriverError> {
        let sql = self.with_native_placeholders(sql);
        let is_in_work = self.borrowed.is_some();
        let count = self.connection().await?.change(&sql, params).await;
        if !is_in_work {
            self.release(true);
        }
        count.map(drop)
    }

    /// Returns whether a transaction is open, with or without Leasehold.
    pub(super) fn is_in_transaction(&self) -> bool {
        self.borrowed.is_some()
    }

    fn with_native_placeholders(&self, sql: &str) -> String {
        if self.dialect() == Dialect::Postgres {
            return sql.to_owned();
        }
        sql.replace("$1", "?").replace("$2", "?")
    }

    /// Borrows a connection until [`release`](Database::release), unless it has one.
    pub(super) async fn connection(&mut self) -> Result<&mut Connection, DriverError> {
        let borrowed = match self.borrowed.take() {
            Some(borrowed) => borrowed,
            None => self.pool.lend().await?,
        };
        Ok(&mut self.borrowed.insert(borrowed).connection)
    }
}

impl Database for PooledDatabase {
    type Error = DriverError;

    fn dialect(&self) -> Dialect {
        match self.pool.settings.database {
            Login::Postgres(_) => Dialect::Postgres,
            Login::MySql(_) => Dialect::MySql,
            Login::Sqlite { .. } => Dialect::Sqlite,
        }
    }

    async fn execute(&mut self, statement: &Statement) -> Result<Reply, DriverError> {
        let connection = self.connection().await?;
        if connection.control(statement).await? {
            Ok(Reply::Changed(0))
        } else if statement.kind == StatementKind::Query {
            connection.query(&statement.sql, &statement.params).await.map(Reply::Rows)
        } else {
            connection.change(&statement.sql, &statement.params).await.map(Reply::Changed)
        }
    }

    fn describe(error: &DriverError) -> Failure {
        error.describe()
    }

    fn release(&mut self, is_clean: bool) {
        if let Some(borrowed) = self.borrowed.take()
            && is_clean
        {
            self.pool.idle.lock().ignore_poison().push(borrowed.connection);
        }
    }
}
