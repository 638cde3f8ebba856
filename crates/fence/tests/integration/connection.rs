//! Starts each database, and runs statements on it through its usual driver.

use leasehold_fence::work::{Dialect, Failure, done_table, fence_table};
use leasehold_testbed::servers::mysql::{self, Flavor, Mysqld};
use leasehold_testbed::servers::postgres::{self, Postgres};
use leasehold_testbed::servers::{Server, or_skip};
use sqlx::mysql::MySqlDatabaseError;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, Row as _};
use tempfile::TempDir;
use tokio_postgres::NoTls;
use tokio_postgres::types::{ToSql, Type};

/// `visitor` may use no table.
const POSTGRES_ROLES: &str = "CREATE ROLE visitor; GRANT visitor TO locks;";
/// Leaves only the grants that the manual asks for.
const POSTGRES_GRANTS: &str = "\
REVOKE ALL ON leasehold_done, leasehold_fence FROM locks; \
GRANT SELECT, INSERT, UPDATE ON leasehold_done, leasehold_fence TO locks";

pub(crate) type Rows = Vec<Vec<Option<String>>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// PostgreSQL's default.
    ReadCommitted,
    /// MySQL's default.
    RepeatableRead,
    /// SQLite's only level.
    Serializable,
}

/// A database with Leasehold's tables, and the table `effect` into which the work writes.
pub(crate) enum Place {
    Postgres(Server),
    Innodb(Server),
    Sqlite(TempDir),
}

/// `id` is a column that numbers the rows in the order of their inserts.
fn tables(dialect: Dialect, id: &str) -> String {
    format!(
        "{}{}CREATE TABLE effect (id {id} PRIMARY KEY, work varchar(40), part varchar(9), token int, seen int);
         CREATE INDEX effect_work ON effect (work);",
        done_table(dialect),
        fence_table(dialect)
    )
}

impl Place {
    pub(crate) fn postgres() -> Option<Self> {
        let server = Postgres::default().without_login().line("synchronous_commit = off");
        // Work that commits halfway deadlocks in many orders.
        let server = or_skip(server.line("deadlock_timeout = 10ms").start())?;
        let tables = tables(Dialect::Postgres, "serial");
        postgres::query(&server, &format!("{POSTGRES_ROLES} SET ROLE locks; {tables} {POSTGRES_GRANTS}"))
            .unwrap();
        Some(Self::Postgres(server))
    }

    pub(crate) fn innodb(flavor: Flavor) -> Option<Self> {
        let lines = ["innodb_flush_log_at_trx_commit = 0", "sync_binlog = 0"].map(str::to_owned).to_vec();
        let server = or_skip(Mysqld { lines, password: false, ..Mysqld::new(flavor) }.start())?;
        let tables = tables(Dialect::MySql, "int AUTO_INCREMENT");
        mysql::query(&server, &format!("GRANT PROCESS ON *.* TO 'locks'@'127.0.0.1';\n{tables}")).unwrap();
        Some(Self::Innodb(server))
    }

    pub(crate) fn sqlite() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let setup = format!("PRAGMA journal_mode = WAL; {}", tables(Dialect::Sqlite, "INTEGER"));
        open_sqlite(&folder).execute_batch(&setup).unwrap();
        Self::Sqlite(folder)
    }

    pub(crate) fn dialect(&self) -> Dialect {
        match self {
            Self::Postgres(_) => Dialect::Postgres,
            Self::Innodb(_) => Dialect::MySql,
            Self::Sqlite(_) => Dialect::Sqlite,
        }
    }

    /// Runs statements as the administrator of MySQL.
    pub(crate) fn administer(&self, sql: &str) {
        let Self::Innodb(server) = self else { panic!("the database is not MySQL") };
        mysql::query(server, sql).unwrap();
    }

    pub(crate) async fn connect(&self, isolation: Isolation) -> Connection {
        let level = match isolation {
            Isolation::ReadCommitted => "ISOLATION LEVEL READ COMMITTED",
            Isolation::RepeatableRead => "ISOLATION LEVEL REPEATABLE READ",
            Isolation::Serializable => "ISOLATION LEVEL SERIALIZABLE",
        };
        let (driver, setup, session) = match self {
            Self::Postgres(server) => {
                let (client, task) = tokio_postgres::connect(&postgres::url(server), NoTls).await.unwrap();
                tokio::spawn(task);
                let setup = format!("SET SESSION CHARACTERISTICS AS TRANSACTION {level}");
                (Driver::Postgres(client), setup, "pg_backend_pid()")
            }
            // sqlx always connects with CLIENT_FOUND_ROWS.
            Self::Innodb(server) => {
                let url = format!("{}?ssl-mode=disabled", mysql::url(server));
                let driver = Driver::MySql(MySqlConnection::connect(&url).await.unwrap());
                (driver, format!("SET SESSION TRANSACTION {level}"), "CONNECTION_ID()")
            }
            Self::Sqlite(folder) => {
                (Driver::Sqlite(open_sqlite(folder)), "PRAGMA synchronous = OFF".to_owned(), "0")
            }
        };
        let mut connection = Connection { driver: Some(driver), dialect: self.dialect(), session: 0 };
        connection.change(&setup, &[]).await.unwrap();
        let rows = connection.query(&format!("SELECT CAST({session} AS char(20))"), &[]).await.unwrap();
        connection.session = number(rows[0][0].as_deref());
        connection
    }
}

fn open_sqlite(folder: &TempDir) -> rusqlite::Connection {
    let connection = rusqlite::Connection::open(folder.path().join("data.db")).unwrap();
    connection.busy_timeout(std::time::Duration::ZERO).unwrap();
    connection
}

/// Parses a cell that was cast to `char(n)`, which all the databases can do.
pub(crate) fn number(cell: Option<&str>) -> u64 {
    cell.unwrap().trim().parse().unwrap()
}

enum Driver {
    Postgres(tokio_postgres::Client),
    MySql(MySqlConnection),
    Sqlite(rusqlite::Connection),
}

pub(crate) struct Connection {
    driver: Option<Driver>,
    dialect: Dialect,
    session: u64,
}

impl Connection {
    pub(crate) fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Returns the server's id for it.
    pub(crate) fn session(&self) -> u64 {
        self.session
    }

    pub(crate) fn close(&mut self) {
        self.driver = None;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.driver.is_none()
    }

    pub(crate) async fn change(&mut self, sql: &str, params: &[String]) -> Result<u64, Failure> {
        match self.driver.as_mut().unwrap() {
            Driver::Postgres(client) => {
                client.execute_typed(sql, &typed(params)).await.map_err(|it| of_postgres(&it))
            }
            Driver::MySql(connection) => {
                let done = match params {
                    [] => connection.execute(sqlx::raw_sql(AssertSqlSafe(sql))).await,
                    _ => connection.execute(bound(sql, params)).await,
                };
                done.map(|done| done.rows_affected()).map_err(|it| of_mysql(&it))
            }
            Driver::Sqlite(connection) => {
                let count = connection.execute(sql, rusqlite::params_from_iter(params));
                count.map(|count| count as u64).map_err(|it| of_sqlite(&it))
            }
        }
    }

    pub(crate) async fn query(&mut self, sql: &str, params: &[String]) -> Result<Rows, Failure> {
        match self.driver.as_mut().unwrap() {
            Driver::Postgres(client) => {
                let rows = client.query_typed(sql, &typed(params)).await.map_err(|it| of_postgres(&it))?;
                Ok(rows.iter().map(|row| (0..row.len()).map(|at| row.get(at)).collect()).collect())
            }
            Driver::MySql(connection) => {
                let rows = match params {
                    [] => connection.fetch_all(sqlx::raw_sql(AssertSqlSafe(sql))).await,
                    _ => connection.fetch_all(bound(sql, params)).await,
                };
                let rows = rows.map_err(|it| of_mysql(&it))?;
                Ok(rows.iter().map(|row| (0..row.len()).map(|at| row.get_unchecked(at)).collect()).collect())
            }
            Driver::Sqlite(connection) => {
                let rows = connection.prepare(sql).and_then(|mut statement| {
                    let columns = statement.column_count();
                    let cells = |row: &rusqlite::Row<'_>| (0..columns).map(|at| row.get(at)).collect();
                    statement.query_map(rusqlite::params_from_iter(params), cells)?.collect()
                });
                rows.map_err(|it| of_sqlite(&it))
            }
        }
    }

    /// Returns whether another session waits for a lock. Both servers update this before the holder's commit returns,
    /// which InnoDB's counters and `innodb_trx` do not.
    pub(crate) async fn is_waiting(&mut self, session: u64) -> bool {
        match self.dialect {
            Dialect::Postgres => {
                let blockers = format!("SELECT CAST(unnest(pg_blocking_pids({session})) AS text)");
                !self.query(&blockers, &[]).await.unwrap().is_empty()
            }
            Dialect::MySql => {
                let rows = self.query("SHOW ENGINE INNODB STATUS", &[]).await.unwrap();
                let thread = format!(" thread id {session},");
                let mut transactions = rows[0][2].as_deref().unwrap().split("---TRANSACTION ").skip(1);
                transactions.any(|text| text.contains(&thread) && text.contains("\nLOCK WAIT"))
            }
            _ => false,
        }
    }
}

fn typed(params: &[String]) -> Vec<(&(dyn ToSql + Sync), Type)> {
    params.iter().map(|param| (param as &(dyn ToSql + Sync), Type::TEXT)).collect()
}

fn bound<'a>(
    sql: &str,
    params: &'a [String],
) -> sqlx::query::Query<'a, sqlx::MySql, sqlx::mysql::MySqlArguments> {
    params.iter().fold(sqlx::query(AssertSqlSafe(sql)), sqlx::query::Query::bind)
}

fn of_postgres(error: &tokio_postgres::Error) -> Failure {
    if error.is_closed() {
        return Failure::default();
    }
    let error = error.as_db_error().unwrap_or_else(|| panic!("{error:?}"));
    Failure::new(Some(error.code().code().to_owned()), 0, error.message().to_owned())
}

fn of_mysql(error: &sqlx::Error) -> Failure {
    if matches!(error, sqlx::Error::Io(_)) {
        return Failure::default();
    }
    let error: &MySqlDatabaseError =
        error.as_database_error().unwrap_or_else(|| panic!("{error:?}")).downcast_ref();
    Failure::new(error.code().map(str::to_owned), error.number().into(), error.message().to_owned())
}

fn of_sqlite(error: &rusqlite::Error) -> Failure {
    Failure::new(None, 0, error.to_string())
}
