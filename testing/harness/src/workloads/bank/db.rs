//! A minimal integer-only interface to the bank's databases.

use std::time::Duration;

use async_trait::async_trait;
use leasehold::Token;
use leasehold_fence::{mysql, postgres, sqlite};
use rusqlite::params_from_iter;
use sqlx::{Connection as _, Row as _};
use tokio_postgres::NoTls;
use tokio_postgres::types::ToSql;

use crate::BoxError;

/// A connection to a database, and the transaction on it.
#[async_trait]
pub(super) trait Db: Send {
    /// Recreates the tables.
    async fn make(&mut self) -> Result<(), BoxError>;
    async fn begin(&mut self) -> Result<(), BoxError>;
    /// Returns whether the fence accepts this token. Others are blocked until the transaction ends.
    async fn check_token(&mut self, name: &str, token: Token) -> Result<bool, BoxError>;
    /// Runs a statement with one number per `?` and returns the rows.
    async fn query_ints(&mut self, sql: &'static str, numbers: &[i64]) -> Result<Vec<Vec<i64>>, BoxError>;
    async fn commit(&mut self) -> Result<(), BoxError>;
    async fn roll_back(&mut self) -> Result<(), BoxError>;
}

/// Connects to the database that this URL names.
pub(super) async fn open(url: &str) -> Result<Box<dyn Db>, BoxError> {
    match url.split_once(':') {
        Some(("sqlite", path)) => {
            let db = rusqlite::Connection::open(path)?;
            db.busy_timeout(Duration::from_secs(30))?;
            Ok(Box::new(db))
        }
        Some(("postgres", _)) => {
            let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
            // The task ends with the client, which also receives any errors.
            tokio::spawn(connection);
            Ok(Box::new(client))
        }
        Some(("mysql" | "mariadb", rest)) => {
            Ok(Box::new(sqlx::MySqlConnection::connect(&format!("mysql:{rest}")).await?))
        }
        _ => Err("the database URL must start with postgres://, mysql:// or sqlite:".into()),
    }
}

const DROP: &str = "
DROP TABLE IF EXISTS account;
DROP TABLE IF EXISTS move;
DROP TABLE IF EXISTS refused;
DROP TABLE IF EXISTS leasehold_fence;
CREATE TABLE account (id BIGINT PRIMARY KEY, balance BIGINT NOT NULL);
CREATE TABLE refused (token BIGINT NOT NULL);
";

#[async_trait]
impl Db for rusqlite::Connection {
    async fn make(&mut self) -> Result<(), BoxError> {
        // Tests kill processes, not machines, so syncing is unnecessary.
        self.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;")?;
        self.execute_batch(DROP)?;
        self.execute_batch(
            "CREATE TABLE move (id INTEGER PRIMARY KEY, giver BIGINT, taker BIGINT, amount BIGINT, token BIGINT)",
        )?;
        Ok(self.execute_batch(sqlite::TABLE)?)
    }

    async fn begin(&mut self) -> Result<(), BoxError> {
        Ok(self.execute_batch("BEGIN IMMEDIATE")?)
    }

    async fn check_token(&mut self, name: &str, token: Token) -> Result<bool, BoxError> {
        Ok(self.execute(sqlite::SHOW_TOKEN, (name, token.as_i64()))? == 1)
    }

    async fn query_ints(&mut self, sql: &'static str, numbers: &[i64]) -> Result<Vec<Vec<i64>>, BoxError> {
        let mut statement = self.prepare_cached(sql)?;
        let columns = statement.column_count();
        let rows = statement.query_map(params_from_iter(numbers), |row| {
            (0..columns).map(|column| row.get(column)).collect::<Result<Vec<i64>, _>>()
        })?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    async fn commit(&mut self) -> Result<(), BoxError> {
        Ok(self.execute_batch("COMMIT")?)
    }

    async fn roll_back(&mut self) -> Result<(), BoxError> {
        Ok(self.execute_batch("ROLLBACK")?)
    }
}

#[async_trait]
impl Db for tokio_postgres::Client {
    async fn make(&mut self) -> Result<(), BoxError> {
        self.batch_execute(DROP).await?;
        self.batch_execute(
            "CREATE TABLE move (id BIGSERIAL PRIMARY KEY, giver BIGINT, taker BIGINT, amount BIGINT, token BIGINT)",
        )
        .await?;
        Ok(self.batch_execute(postgres::TABLE).await?)
    }

    async fn begin(&mut self) -> Result<(), BoxError> {
        Ok(self.batch_execute("BEGIN").await?)
    }

    async fn check_token(&mut self, name: &str, token: Token) -> Result<bool, BoxError> {
        Ok(self.execute(postgres::SHOW_TOKEN, &[&name, &token.as_i64()]).await? == 1)
    }

    async fn query_ints(&mut self, sql: &'static str, numbers: &[i64]) -> Result<Vec<Vec<i64>>, BoxError> {
        let mut parts = sql.split('?');
        let mut text = parts.next().unwrap_or_default().to_owned();
        for (at, part) in parts.enumerate() {
            text.push_str(&format!("${}{part}", at + 1));
        }
        let numbers: Vec<_> = numbers.iter().map(|number| number as &(dyn ToSql + Sync)).collect();
        let rows = self.query(&text, &numbers).await?;
        Ok(rows.iter().map(|row| (0..row.len()).map(|column| row.get(column)).collect()).collect())
    }

    async fn commit(&mut self) -> Result<(), BoxError> {
        Ok(self.batch_execute("COMMIT").await?)
    }

    async fn roll_back(&mut self) -> Result<(), BoxError> {
        Ok(self.batch_execute("ROLLBACK").await?)
    }
}

#[async_trait]
impl Db for sqlx::MySqlConnection {
    async fn make(&mut self) -> Result<(), BoxError> {
        sqlx::raw_sql(DROP).execute(&mut *self).await?;
        sqlx::raw_sql(
            "CREATE TABLE move (id BIGINT AUTO_INCREMENT PRIMARY KEY, giver BIGINT, taker BIGINT, amount BIGINT, \
             token BIGINT)",
        )
        .execute(&mut *self)
        .await?;
        sqlx::raw_sql(mysql::TABLE).execute(self).await?;
        Ok(())
    }

    async fn begin(&mut self) -> Result<(), BoxError> {
        sqlx::raw_sql("BEGIN").execute(self).await?;
        Ok(())
    }

    async fn check_token(&mut self, name: &str, token: Token) -> Result<bool, BoxError> {
        let token = token.as_i64();
        sqlx::query(mysql::SHOW_TOKEN).bind(name).bind(token).bind(token).execute(&mut *self).await?;
        let highest: i64 = sqlx::query_scalar(mysql::HIGHEST_TOKEN).bind(name).fetch_one(self).await?;
        Ok(highest == token)
    }

    async fn query_ints(&mut self, sql: &'static str, numbers: &[i64]) -> Result<Vec<Vec<i64>>, BoxError> {
        let query = numbers.iter().fold(sqlx::query(sql), |query, number| query.bind(*number));
        let rows = query.fetch_all(self).await?;
        let numbers =
            |row: &sqlx::mysql::MySqlRow| (0..row.len()).map(|column| row.try_get(column)).collect();
        Ok(rows.iter().map(numbers).collect::<Result<_, _>>()?)
    }

    async fn commit(&mut self) -> Result<(), BoxError> {
        sqlx::raw_sql("COMMIT").execute(self).await?;
        Ok(())
    }

    async fn roll_back(&mut self) -> Result<(), BoxError> {
        sqlx::raw_sql("ROLLBACK").execute(self).await?;
        Ok(())
    }
}
