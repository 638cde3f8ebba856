//! Opens connections and runs pipelined batches of statements on them.

mod direct;
mod prepared;
pub(crate) mod tls;

use std::error::Error as StdError;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{FutureExt, poll_immediate};
use leasehold_sql::{Cell, Connection, Fail, Result, Row, Statement, Value, What};
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Socket};

use self::direct::is_served_by;
use self::prepared::Prepared;
use self::tls::Encryption;
use crate::config::{Settings, Tls};
use crate::error::{failed, refused};

/// The TCP keepalive idle time and user timeout. Probes repeat at a fifth of this.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A connection and the task that drives it.
#[derive(Debug)]
pub struct Link {
    client: Client,
    /// Drives the connection's I/O, and ends when it closes.
    task: JoinHandle<()>,
    server: String,
    /// The prepared statement cache. `None` behind a pooler, which may send the next statement to another
    /// backend.
    prepared: Option<Prepared>,
}

impl Link {
    /// Waits until the connection closes. Must not be called again after it has returned.
    pub(crate) async fn ended(&mut self) {
        let _ = (&mut self.task).await;
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // Abort instead of closing gracefully, because the server may be unresponsive.
        self.task.abort();
    }
}

/// Connects to the first server that accepts the connection. Fails if that server is a standby.
pub(crate) async fn connect(settings: &Settings, encryption: &Encryption) -> Result<Link> {
    let (client, connection) = open(settings, encryption).await?;
    let task = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(target: "leasehold_postgres::link", %error, "database connection closed");
        }
    });
    let mut link = Link { client, task, server: String::new(), prepared: None };
    // Identify the server by its timeline too, because a promoted standby starts a new one and may lack
    // commits. Take it from the current WAL file: the last checkpoint shows the old timeline for a while
    // after a promotion.
    let asked = "SELECT (SELECT system_identifier FROM pg_control_system())::text || '/'
                        || CASE WHEN pg_is_in_recovery() THEN ''
                                ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) END,
                        pg_is_in_recovery()::int::bigint, pg_encoding_to_char(encoding)::text, pg_backend_pid()
                 FROM pg_database WHERE datname = current_database()";
    let said = link.run(&[Statement::from(asked)]).await?.into_iter().flatten().next();
    let mut said = said.ok_or_else(|| Fail::garbled("the server did not identify itself"))?;
    let (server, stands_by, encoding) = (said.text()?, said.int()? == 1, said.text()?);
    if stands_by {
        return Err(refused("25006", "the server is a read-only standby"));
    }
    if encoding != "UTF8" {
        let help = "CREATE DATABASE .. ENCODING 'UTF8' TEMPLATE template0, and use it in the URL";
        return Err(
            refused("22021", &format!("invalid database encoding {encoding}: expected UTF8")).help(help)
        );
    }
    link.server = server;
    let direct =
        is_served_by(&link.client, said.int()?) || leasehold_core::fault!("postgres_prepares_anywhere");
    link.prepared = direct.then(Prepared::default);
    Ok(link)
}

type Opened = (Client, tokio_postgres::Connection<Socket, tls::Stream>);

/// Opens a connection, which the caller must drive.
pub(crate) async fn open(settings: &Settings, encryption: &Encryption) -> Result<Opened> {
    let Settings { hosts, user, password, database, tls, program, options, timeout, .. } = settings;
    let mut last = Fail::away("the URL has no server");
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
            Tls::Never => SslMode::Disable,
            Tls::IfOffered => SslMode::Prefer,
            Tls::Always | Tls::Verified => SslMode::Require,
        });
        config.connect_timeout(*timeout);
        // Without keepalive, a half-open connection can go unnoticed for hours.
        config.keepalives(true).keepalives_idle(KEEP_ALIVE).keepalives_interval(KEEP_ALIVE / 5);
        config.keepalives_retries(3).tcp_user_timeout(KEEP_ALIVE);
        match config.connect(encryption.connector()).await {
            Ok(opened) => return Ok(opened),
            Err(error) => last = last.or_later(failed(&error, &format!("{host}:{port}"))),
        }
    }
    Err(last)
}

#[async_trait]
impl Connection for Link {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if self.client.is_closed() {
            // The server disconnects a client that froze in a transaction. This batch was not sent, so a
            // retry is safe.
            return Err(Fail::away("the connection has ended").to_do(What::Again));
        }
        let prepared = match &mut self.prepared {
            Some(prepared) => {
                prepared.of(&self.client, batch).await.map_err(|error| failed(&error, "the database"))?
            }
            None => vec![None; batch.len()],
        };
        let asked = batch.iter().zip(prepared);
        let mut answers: Vec<_> =
            asked.map(|(statement, prepared)| ask(&self.client, statement, prepared).boxed()).collect();
        let mut early = Vec::with_capacity(answers.len());
        // The first poll sends each statement, so the whole batch is in flight before the first response.
        for answer in &mut answers {
            early.push(poll_immediate(answer.as_mut()).await);
        }
        let mut rows = Vec::with_capacity(answers.len());
        for (answer, early) in answers.into_iter().zip(early) {
            let answer = match early {
                Some(answer) => answer,
                None => answer.await,
            };
            let answer = answer.map_err(|error| failed(&error, "the database"))?;
            rows.push(answer.iter().map(row_of).collect::<Result<_>>()?);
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

async fn ask(
    client: &Client,
    statement: &Statement,
    prepared: Option<tokio_postgres::Statement>,
) -> Result<Vec<tokio_postgres::Row>, tokio_postgres::Error> {
    let typed: Vec<_> = statement.values.iter().map(bound).collect();
    // Use a prepared statement only if the types match. A mismatch would fail on the client, and the server
    // would then commit the rest of the batch.
    let fits = |prepared: &tokio_postgres::Statement| {
        prepared.params().iter().eq(typed.iter().map(|(_, kind)| kind))
    };
    let Some(prepared) = prepared.filter(fits) else {
        return client.query_typed(&numbered(&statement.text), &typed).await;
    };
    let values: Vec<_> = typed.iter().map(|(value, _)| *value).collect();
    client.query(&prepared, &values).await
}

/// Replaces `?` placeholders with `$1`, `$2` and so on.
pub(crate) fn numbered(text: &str) -> String {
    let mut parts = text.split('?');
    let mut numbered = parts.next().unwrap_or("").to_owned();
    for (index, part) in parts.enumerate() {
        numbered.push_str(&format!("${}", index + 1));
        numbered.push_str(part);
    }
    numbered
}

pub(crate) fn bound(value: &Value) -> (&(dyn ToSql + Sync), Type) {
    match value {
        Value::Int(number) => (number, Type::INT8),
        Value::Text(text) => (text, Type::TEXT),
        Value::Bytes(bytes) => (bytes, Type::BYTEA),
    }
}

fn row_of(row: &tokio_postgres::Row) -> Result<Row> {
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
    cells.map(Row::new).map_err(|error| Fail::garbled(&error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_numbered_as_they_come() {
        assert_eq!(numbered("SELECT 1"), "SELECT 1");
        assert_eq!(numbered("a = ? AND b = ?"), "a = $1 AND b = $2");
    }
}
