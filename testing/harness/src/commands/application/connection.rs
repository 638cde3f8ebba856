//! One connection of tokio-postgres, sqlx or rusqlite.

use std::time::Duration;

use leasehold::db::{Failure, Statement, StatementKind};
use sqlx::mysql::{MySqlConnectOptions, MySqlDatabaseError, MySqlRow, MySqlTransactionManager};
use sqlx::{AssertSqlSafe, ConnectOptions as _, Connection as _, MySqlConnection, Row as _};
use sqlx_core::transaction::TransactionManager as _;
use tokio::task::block_in_place;
use tokio_postgres::types::ToSql;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::protocol::{Login, Server, Settings};

const SQLITE_BUSY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) type Rows = Vec<Vec<Option<String>>>;

#[derive(Debug, thiserror::Error)]
pub(super) enum DriverError {
    #[error(transparent)]
    Postgres(#[from] tokio_postgres::Error),
    #[error(transparent)]
    MySql(#[from] sqlx::Error),
    #[error(transparent)]
    Sqlite(#[from] rusqlite::Error),
}

impl DriverError {
    pub(super) fn describe(&self) -> Failure {
        match self {
            Self::Postgres(error) => match error.as_db_error() {
                Some(error) => Failure::new(Some(error.code().code().to_owned()), 0, error.to_string()),
                None => Failure::new(None, 0, error.to_string()),
            },
            Self::MySql(error) => {
                let server = error.as_database_error();
                let sqlstate = server.and_then(|error| error.code()).map(String::from);
                let mysql = server.and_then(|error| error.try_downcast_ref::<MySqlDatabaseError>());
                Failure::new(sqlstate, mysql.map_or(0, |error| error.number().into()), error.to_string())
            }
            Self::Sqlite(error) => Failure::new(None, 0, error.to_string()),
        }
    }
}

/// Dropping it closes it.
pub(super) enum Connection {
    Postgres(tokio_postgres::Client),
    MySql(MySqlConnection),
    Sqlite(rusqlite::Connection),
}

impl Connection {
    /// Only PostgreSQL uses `schema`.
    pub(super) async fn open(settings: &Settings, schema: &str) -> Result<Self, DriverError> {
        let isolation = &settings.isolation;
        match &settings.database {
            Login::Postgres(server) => {
                let client = open_postgres(server).await?;
                let set =
                    format!("SET search_path = {schema}; SET default_transaction_isolation = '{isolation}'");
                client.batch_execute(&set).await?;
                Ok(Self::Postgres(client))
            }
            Login::MySql(server) => {
                let mut connection = Self::MySql(open_mysql(server).await?);
                connection
                    .change(&format!("SET SESSION TRANSACTION ISOLATION LEVEL {isolation}"), &[])
                    .await?;
                Ok(connection)
            }
            Login::Sqlite { database } => {
                let connection = rusqlite::Connection::open(database)?;
                connection.busy_timeout(SQLITE_BUSY_TIMEOUT)?;
                Ok(Self::Sqlite(connection))
            }
        }
    }

    /// Begins a transaction that a `COMMIT` or `ROLLBACK` ends. The connection must be closed after that.
    pub(super) async fn begin(&mut self) -> Result<(), DriverError> {
        match self {
            // sqlx must know of the transaction, so that its next `begin` makes a savepoint.
            Self::MySql(connection) => std::mem::forget(connection.begin().await?),
            Self::Postgres(_) | Self::Sqlite(_) => drop(self.change("BEGIN", &[]).await?),
        }
        Ok(())
    }

    /// Begins or ends Leasehold's transaction through sqlx, as the manual's `SqlxDatabase` does. Returns false for any other
    /// statement or driver.
    pub(super) async fn control(&mut self, statement: &Statement) -> sqlx::Result<bool> {
        let Self::MySql(connection) = self else { return Ok(false) };
        match (statement.kind, MySqlTransactionManager::get_transaction_depth(connection)) {
            _ if statement.sql.contains("SAVEPOINT") => return Ok(false),
            (StatementKind::Begin, 0) => MySqlTransactionManager::begin(connection, None).await?,
            (StatementKind::Commit, 1) => MySqlTransactionManager::commit(connection).await?,
            (StatementKind::Rollback, 1) => MySqlTransactionManager::rollback(connection).await?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Runs a statement in sqlx's own `Transaction`, and then commits or drops that.
    pub(super) async fn change_in_sqlx_transaction(
        &mut self,
        sql: &str,
        params: &[String],
        commits: bool,
    ) -> sqlx::Result<()> {
        let Self::MySql(connection) = self else { unreachable!("only MySQL has a connection of sqlx") };
        let mut transaction = connection.begin().await?;
        mysql_query(sql, params).execute(&mut *transaction).await?;
        if commits {
            transaction.commit().await?;
        }
        Ok(())
    }

    /// Runs a query whose columns are all text.
    pub(super) async fn query(&mut self, sql: &str, params: &[String]) -> Result<Rows, DriverError> {
        match self {
            Self::Postgres(client) => {
                let rows = client.query(sql, &postgres_params(params)).await?;
                let cells =
                    |row: &tokio_postgres::Row| (0..row.len()).map(|column| row.try_get(column)).collect();
                Ok(rows.iter().map(cells).collect::<Result<Rows, tokio_postgres::Error>>()?)
            }
            Self::MySql(connection) => {
                let rows = mysql_query(sql, params).fetch_all(connection).await?;
                let cells = |row: &MySqlRow| (0..row.len()).map(|column| row.try_get(column)).collect();
                Ok(rows.iter().map(cells).collect::<sqlx::Result<Rows>>()?)
            }
            Self::Sqlite(connection) => Ok(block_in_place(|| query_sqlite(connection, sql, params))?),
        }
    }

    /// Runs any other statement, and returns the number of rows that it has affected.
    pub(super) async fn change(&mut self, sql: &str, params: &[String]) -> Result<u64, DriverError> {
        match self {
            Self::Postgres(client) if params.is_empty() => match client.simple_query(sql).await?.last() {
                Some(SimpleQueryMessage::CommandComplete(count)) => Ok(*count),
                _ => Ok(0),
            },
            Self::Postgres(client) => Ok(client.execute(sql, &postgres_params(params)).await?),
            Self::MySql(connection) if params.is_empty() => {
                Ok(sqlx::raw_sql(AssertSqlSafe(sql.to_owned())).execute(connection).await?.rows_affected())
            }
            Self::MySql(connection) => {
                Ok(mysql_query(sql, params).execute(connection).await?.rows_affected())
            }
            Self::Sqlite(connection) => {
                Ok(block_in_place(|| connection.execute(sql, rusqlite::params_from_iter(params)))? as u64)
            }
        }
    }
}

async fn open_postgres(server: &Server) -> Result<tokio_postgres::Client, tokio_postgres::Error> {
    let mut config = tokio_postgres::Config::new();
    config.host(&server.host).port(server.port).dbname(&server.database);
    config.user(&server.user).password(&server.password);
    let (client, connection) = config.connect(NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

fn postgres_params(params: &[String]) -> Vec<&(dyn ToSql + Sync)> {
    params.iter().map(|param| param as &(dyn ToSql + Sync)).collect()
}

async fn open_mysql(server: &Server) -> sqlx::Result<MySqlConnection> {
    let options = MySqlConnectOptions::new().host(&server.host).port(server.port).database(&server.database);
    options.username(&server.user).password(&server.password).connect().await
}

fn mysql_query(
    sql: &str,
    params: &[String],
) -> sqlx::query::Query<'static, sqlx::MySql, sqlx::mysql::MySqlArguments> {
    params.iter().fold(sqlx::query(AssertSqlSafe(sql.to_owned())), |query, param| query.bind(param.clone()))
}

fn query_sqlite(connection: &rusqlite::Connection, sql: &str, params: &[String]) -> rusqlite::Result<Rows> {
    let mut statement = connection.prepare(sql)?;
    let columns = statement.column_count();
    let params = rusqlite::params_from_iter(params);
    statement.query_map(params, |row| (0..columns).map(|column| row.get(column)).collect())?.collect()
}
