//! Opens connections and runs pipelined batches of statements on them.

mod direct;
mod prepared;
pub(crate) mod tls;

use std::error::Error as StdError;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{FutureExt, poll_immediate};
use leasehold_sql::{Cell, Connection, Failure, Recovery, Result, Row, Statement, Value};
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Socket};

use self::direct::is_served_by;
use self::prepared::Prepared;
use self::tls::TlsConfig;
use crate::config::{Settings, TlsMode};
use crate::error::{classify, server_error};

/// The TCP keepalive idle time and user timeout. Probes repeat at a fifth of this.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A connection and the task that drives it.
#[derive(Debug)]
pub struct PostgresLink {
    client: Client,
    /// Drives the connection's I/O, and ends when it closes.
    task: JoinHandle<()>,
    server: String,
    /// The prepared statement cache. `None` behind a pooler, which may send the next statement to another
    /// backend.
    prepared: Option<Prepared>,
}

impl PostgresLink {
    /// Waits until the connection closes. Must not be called again after it has returned.
    pub(crate) async fn closed(&mut self) {
        let _ = (&mut self.task).await;
    }
}

impl Drop for PostgresLink {
    fn drop(&mut self) {
        // Abort instead of closing gracefully, because the server may be unresponsive.
        self.task.abort();
    }
}

/// Connects to the first server that accepts the connection. Fails if that server is a standby.
pub(crate) async fn connect(settings: &Settings, tls_config: &TlsConfig) -> Result<PostgresLink> {
    let (client, connection) = open(settings, tls_config).await?;
    let task = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(target: "leasehold_postgres::link", %error, "database connection closed");
        }
    });
    let mut conn = PostgresLink { client, task, server: String::new(), prepared: None };
    // Identify the server by its timeline too, because a promoted standby starts a new one and may lack
    // commits. Take it from the current WAL file: the last checkpoint shows the old timeline for a while
    // after a promotion.
    let query = "SELECT (SELECT system_identifier FROM pg_control_system())::text || '/'
                        || CASE WHEN pg_is_in_recovery() THEN ''
                                ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) END,
                        pg_is_in_recovery()::int::bigint, pg_encoding_to_char(encoding)::text, pg_backend_pid()
                 FROM pg_database WHERE datname = current_database()";
    let row = conn.run(&[Statement::from(query)]).await?.into_iter().flatten().next();
    let mut row = row.ok_or_else(|| Failure::invalid_data("the server did not identify itself"))?;
    let (server, is_standby, encoding) = (row.text()?, row.int()? == 1, row.text()?);
    if is_standby {
        return Err(server_error("25006", "the server is a read-only standby"));
    }
    if encoding != "UTF8" {
        let help = "CREATE DATABASE .. ENCODING 'UTF8' TEMPLATE template0, and use it in the URL";
        return Err(
            server_error("22021", &format!("invalid database encoding {encoding}: expected UTF8")).help(help)
        );
    }
    conn.server = server;
    let direct =
        is_served_by(&conn.client, row.int()?) || leasehold_core::fault!("postgres_prepares_anywhere");
    conn.prepared = direct.then(Prepared::default);
    Ok(conn)
}

type Opened = (Client, tokio_postgres::Connection<Socket, tls::Stream>);

/// Opens a connection, which the caller must drive.
pub(crate) async fn open(settings: &Settings, tls_config: &TlsConfig) -> Result<Opened> {
    let Settings { hosts, user, password, database, tls, program, options, timeout, .. } = settings;
    let mut last = Failure::disconnected("the URL has no server");
    for (host, port) in hosts {
        let mut config = Config::new();
        config.host(host).port(*port).user(user).dbname(database).application_name(program);
        if let Some(password) = password {
            config.password(password.expose());
        }
        if let Some(options) = options {
            config.options(options);
        }
        config.ssl_mode(match tls {
            TlsMode::Never => SslMode::Disable,
            TlsMode::IfOffered => SslMode::Prefer,
            TlsMode::Always | TlsMode::Verified => SslMode::Require,
        });
        config.connect_timeout(*timeout);
        // Without keepalive, a half-open connection can go unnoticed for hours.
        config.keepalives(true).keepalives_idle(KEEP_ALIVE).keepalives_interval(KEEP_ALIVE / 5);
        config.keepalives_retries(3).tcp_user_timeout(KEEP_ALIVE);
        match config.connect(tls_config.connector()).await {
            Ok(opened) => return Ok(opened),
            Err(error) => last = last.or_later(classify(&error, &format!("{host}:{port}"))),
        }
    }
    Err(last)
}

#[async_trait]
impl Connection for PostgresLink {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if self.client.is_closed() {
            // The server disconnects a client that froze in a transaction. This batch was not sent, so a
            // retry is safe.
            return Err(Failure::disconnected("the connection has ended").with_recovery(Recovery::Again));
        }
        let prepared = match &mut self.prepared {
            Some(prepared) => {
                prepared.of(&self.client, batch).await.map_err(|error| classify(&error, "the database"))?
            }
            None => vec![None; batch.len()],
        };
        let statements = batch.iter().zip(prepared);
        let mut pending: Vec<_> = statements
            .map(|(statement, prepared)| execute(&self.client, statement, prepared).boxed())
            .collect();
        let mut ready = Vec::with_capacity(pending.len());
        // The first poll sends each statement, so the whole batch is in flight before the first response.
        for result in &mut pending {
            ready.push(poll_immediate(result.as_mut()).await);
        }
        let mut rows = Vec::with_capacity(pending.len());
        for (result, ready) in pending.into_iter().zip(ready) {
            let result = match ready {
                Some(result) => result,
                None => result.await,
            };
            let result = result.map_err(|error| classify(&error, "the database"))?;
            rows.push(result.iter().map(decode_row).collect::<Result<_>>()?);
        }
        Ok(rows)
    }

    fn server(&self) -> &str {
        &self.server
    }

    fn is_closed(&self) -> bool {
        self.client.is_closed()
    }
}

async fn execute(
    client: &Client,
    statement: &Statement,
    prepared: Option<tokio_postgres::Statement>,
) -> Result<Vec<tokio_postgres::Row>, tokio_postgres::Error> {
    let typed: Vec<_> = statement.values.iter().map(to_param).collect();
    // Use a prepared statement only if the types match. A mismatch would fail on the client, and the server
    // would then commit the rest of the batch.
    let fits = |prepared: &tokio_postgres::Statement| {
        prepared.params().iter().eq(typed.iter().map(|(_, kind)| kind))
    };
    let Some(prepared) = prepared.filter(fits) else {
        return client.query_typed(&number_placeholders(&statement.text), &typed).await;
    };
    let values: Vec<_> = typed.iter().map(|(value, _)| *value).collect();
    client.query(&prepared, &values).await
}

/// Replaces `?` placeholders with `$1`, `$2` and so on.
pub(crate) fn number_placeholders(text: &str) -> String {
    let mut parts = text.split('?');
    let mut sql = parts.next().unwrap_or("").to_owned();
    for (index, part) in parts.enumerate() {
        sql.push_str(&format!("${}", index + 1));
        sql.push_str(part);
    }
    sql
}

pub(crate) fn to_param(value: &Value) -> (&(dyn ToSql + Sync), Type) {
    match value {
        Value::Int(number) => (number, Type::INT8),
        Value::Text(text) => (text, Type::TEXT),
        Value::Bytes(bytes) => (bytes, Type::BYTEA),
    }
}

fn decode_row(row: &tokio_postgres::Row) -> Result<Row> {
    let cell = |index: usize| -> Result<Cell, Box<dyn StdError + Sync + Send>> {
        let column = row.columns()[index].type_();
        Ok(match *column {
            Type::INT8 => row.try_get::<_, Option<i64>>(index)?.map_or(Cell::Null, Cell::Int),
            Type::INT4 => row.try_get::<_, Option<i32>>(index)?.map_or(Cell::Null, |n| Cell::Int(n.into())),
            Type::BYTEA => row.try_get::<_, Option<Vec<u8>>>(index)?.map_or(Cell::Null, Cell::Bytes),
            _ => row.try_get::<_, Option<String>>(index)?.map_or(Cell::Null, Cell::Text),
        })
    };
    let cells = (0..row.len()).map(cell).collect::<Result<Vec<_>, _>>();
    cells.map(Row::new).map_err(|error| Failure::invalid_data(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_numbered_in_order() {
        assert_eq!(number_placeholders("SELECT 1"), "SELECT 1");
        assert_eq!(number_placeholders("a = ? AND b = ?"), "a = $1 AND b = $2");
    }
}
