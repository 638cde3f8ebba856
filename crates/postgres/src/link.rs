//! Connections: how one is made, and how statements go over it all at once.

use std::error::Error as StdError;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{FutureExt, poll_immediate};
use leasehold_sql::{Cell, Connection, Fail, Result, Row, Statement, Value, What};
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{AsyncMessage, Client, Config, Socket};

use crate::config::{Settings, Tls};
use crate::direct::is_served_by;
use crate::fail::{failed, refused};
use crate::prepared::Prepared;
use crate::tls::Encryption;

/// When a silent server is asked whether it is there, and how often.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A connection with its task.
#[derive(Debug)]
pub struct Link {
    client: Client,
    /// Moves what is said and heard. It ends with the connection.
    task: JoinHandle<()>,
    server: String,
    /// None behind a pooler, which may give the next statement to another process of the server.
    prepared: Option<Prepared>,
}

impl Link {
    /// Returns when the connection has ended. Not to be asked again after that.
    pub(crate) async fn ended(&mut self) {
        let _ = (&mut self.task).await;
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // At once, not when it has said farewell to a server that may not answer.
        self.task.abort();
    }
}

/// Connects to the first of the servers that can be written to.
pub(crate) async fn connect(settings: &Settings, encryption: &Encryption) -> Result<Link> {
    let (client, connection) = open(settings, encryption).await?;
    let task = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection to the database ended");
        }
    });
    let mut link = Link { client, task, server: String::new(), prepared: None };
    // A stand-by that is promoted goes on with another timeline, and may not have all that was committed. The log that is
    // written says which; what the last checkpoint says is older than the promotion for a while.
    let asked = "SELECT (SELECT system_identifier FROM pg_control_system())::text || '/'
                        || CASE WHEN pg_is_in_recovery() THEN ''
                                ELSE substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8) END,
                        pg_is_in_recovery()::int::bigint, pg_encoding_to_char(encoding)::text, pg_backend_pid()
                 FROM pg_database WHERE datname = current_database()";
    let said = link.run(&[Statement::from(asked)]).await?.into_iter().flatten().next();
    let mut said = said.ok_or_else(|| Fail::garbled("the server does not say who it is"))?;
    let (server, stands_by, encoding) = (said.text()?, said.int()? == 1, said.text()?);
    if stands_by {
        return Err(refused("25006", "it is a stand-by, and cannot be written to"));
    }
    if encoding != "UTF8" {
        let help = "CREATE DATABASE .. ENCODING 'UTF8' TEMPLATE template0, and name it in the URL";
        return Err(refused("22021", &format!("names are UTF-8, and this database is {encoding}")).help(help));
    }
    link.server = server;
    let direct =
        is_served_by(&link.client, said.int()?) || leasehold_core::fault!("postgres_prepares_anywhere");
    link.prepared = direct.then(Prepared::default);
    Ok(link)
}

type Opened = (Client, tokio_postgres::Connection<Socket, crate::tls::Stream>);

/// Makes a connection, whose messages are for the caller to move.
pub(crate) async fn open(settings: &Settings, encryption: &Encryption) -> Result<Opened> {
    let Settings { hosts, user, password, database, tls, program, options, timeout, .. } = settings;
    let mut last = None;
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
        // Half of a connection may be gone without a word, for hours if nobody asks.
        config.keepalives(true).keepalives_idle(KEEP_ALIVE).keepalives_interval(KEEP_ALIVE / 5);
        config.keepalives_retries(3).tcp_user_timeout(KEEP_ALIVE);
        match config.connect(encryption.connector()).await {
            Ok(opened) => return Ok(opened),
            Err(error) => last = Some(failed(&error, &format!("{host}:{port}"))),
        }
    }
    Err(last.unwrap_or_else(|| Fail::away("the URL names no server")))
}

#[async_trait]
impl Connection for Link {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if self.client.is_closed() {
            // Whoever was frozen in a transaction finds it ended when it goes on: nothing of this was sent.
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
        // Each is sent by its first poll, so all of them are under way before the first is answered.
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
    // Values of other kinds would be refused here instead of by the server, which would then commit the rest of the batch.
    let fits = |prepared: &tokio_postgres::Statement| {
        prepared.params().iter().eq(typed.iter().map(|(_, kind)| kind))
    };
    let Some(prepared) = prepared.filter(fits) else {
        return client.query_typed(&numbered(&statement.text), &typed).await;
    };
    let values: Vec<_> = typed.iter().map(|(value, _)| *value).collect();
    client.query(&prepared, &values).await
}

/// With the numbers that stand for values here, instead of `?`.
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

/// Listens to a channel until the connection ends.
pub(crate) async fn listen(
    settings: &Settings,
    encryption: &Encryption,
    channel: &str,
    heard: impl Fn(Option<&str>),
) -> Result<()> {
    let (client, mut connection) = open(settings, encryption).await?;
    let begin = format!("LISTEN \"{channel}\"");
    let mut begun = std::pin::pin!(client.batch_execute(&begin).fuse());
    let mut next = std::pin::pin!(futures_util::stream::poll_fn(|cx| connection.poll_message(cx)));
    loop {
        tokio::select! {
            begun = &mut begun => {
                begun.map_err(|error| failed(&error, "the database"))?;
                heard(None);
            }
            message = futures_util::StreamExt::next(&mut next) => match message {
                Some(Ok(AsyncMessage::Notification(said))) => heard(Some(said.payload())),
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(failed(&error, "the database")),
                None => return Err(Fail::away("the connection ended")),
            }
        }
    }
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
