//! Lets `run_in` use a pool of `sqlx`. Copy it into your program. For PostgreSQL, replace the `MySql` types and dialect.
//!
//! Add `sqlx-core` to your dependencies, in the version of `sqlx`.

use leasehold::db::{Database, Dialect, Failure, Reply, Statement, StatementKind};
use sqlx::mysql::{MySqlDatabaseError, MySqlRow, MySqlTransactionManager};
use sqlx::pool::PoolConnection;
use sqlx::{AssertSqlSafe, Connection as _, MySql, MySqlConnection, MySqlPool, Row as _};
use sqlx_core::transaction::TransactionManager as _;

/// Borrows a connection for one call at a time.
#[derive(Debug)]
pub struct SqlxDatabase {
    pool: MySqlPool,
    connection: Option<PoolConnection<MySql>>,
}

impl SqlxDatabase {
    /// Makes no connection yet.
    pub fn new(pool: MySqlPool) -> Self {
        Self { pool, connection: None }
    }

    /// Returns the connection on which the work's transaction is open. Its `begin` makes a savepoint.
    pub async fn connection(&mut self) -> sqlx::Result<&mut MySqlConnection> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.pool.acquire().await?,
        };
        Ok(self.connection.insert(connection))
    }
}

/// Begins or ends the transaction through sqlx, and returns false for any other statement.
///
/// sqlx must know of the transaction. Otherwise its `begin` in the work would send `BEGIN`, at which MySQL commits.
async fn control(connection: &mut MySqlConnection, statement: &Statement) -> sqlx::Result<bool> {
    match (statement.kind, MySqlTransactionManager::get_transaction_depth(connection)) {
        _ if statement.sql.contains("SAVEPOINT") => return Ok(false),
        (StatementKind::Begin, 0) => MySqlTransactionManager::begin(connection, None).await?,
        (StatementKind::Commit, 1) => MySqlTransactionManager::commit(connection).await?,
        (StatementKind::Rollback, 1) => MySqlTransactionManager::rollback(connection).await?,
        _ => return Ok(false),
    }
    Ok(true)
}

impl Database for SqlxDatabase {
    type Error = sqlx::Error;

    fn dialect(&self) -> Dialect {
        Dialect::MySql
    }

    async fn execute(&mut self, statement: &Statement) -> sqlx::Result<Reply> {
        let connection = self.connection().await?;
        if control(connection, statement).await? {
            return Ok(Reply::Changed(0));
        }
        let sql = AssertSqlSafe(statement.sql.clone());
        if statement.params.is_empty() && statement.kind != StatementKind::Query {
            return Ok(Reply::Changed(sqlx::raw_sql(sql).execute(connection).await?.rows_affected()));
        }
        let query = statement.params.iter().fold(sqlx::query(sql), |query, param| query.bind(param.clone()));
        if statement.kind != StatementKind::Query {
            return Ok(Reply::Changed(query.execute(connection).await?.rows_affected()));
        }
        let cells = |row: &MySqlRow| (0..row.len()).map(|column| row.try_get(column)).collect();
        let rows = query.fetch_all(connection).await?;
        Ok(Reply::Rows(rows.iter().map(cells).collect::<sqlx::Result<_>>()?))
    }

    fn describe(error: &sqlx::Error) -> Failure {
        let server = error.as_database_error();
        let sqlstate = server.and_then(|error| error.code()).map(String::from);
        let mysql = server.and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
        Failure::new(sqlstate, mysql.map_or(0, |error| error.number().into()), error.to_string())
    }

    fn release(&mut self, is_clean: bool) {
        if let Some(connection) = self.connection.take()
            && (!is_clean || connection.is_in_transaction())
        {
            drop(connection.detach());
        }
    }
}
