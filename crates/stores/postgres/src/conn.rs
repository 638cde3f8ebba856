//! Opens connections and runs pipelined batches of statements on them.

mod alerts;
mod direct;
mod prepared;
mod probe;
mod tls;

use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::{FutureExt, join, poll_immediate};
use leasehold_core::store_support::TlsClient;
use leasehold_core::{Secret, StoreUrl, UrlError};
use leasehold_sql::{Cell, Connection, Failure, Hosts, Pace, Recovery, Result, Row, Statement, Value};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::JoinHandle;
use tokio_postgres::config::SslMode;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config};

use self::alerts::{Alerts, drive};
use self::direct::is_served_by;
use self::prepared::Prepared;
use self::probe::{Probes, ServerInfo};
use self::tls::MakeTls;
use crate::config::Settings;
use crate::config::tls::TlsMode;
use crate::dialect::CHANNEL;
use crate::error::{classify, server_error};

/// The TCP keepalive idle time and user timeout. Probes repeat at a fifth of this.
const KEEP_ALIVE: Duration = Duration::from_secs(5);

/// A connection and the task that drives it.
#[derive(Debug)]
pub struct PostgresLink {
    client: Arc<Client>,
    /// Drives the connection's I/O, and ends when it closes. `None` in a shared handle.
    task: Option<JoinHandle<()>>,
    /// The probes that are still to travel with the first batch.
    unchecked: Option<Arc<Probes>>,
    server: String,
    /// The prepared statement cache. `None` behind a pooler, which may send the next statement to another
    /// backend.
    prepared: Option<Arc<Mutex<Prepared>>>,
    /// The payloads of notifications, until a listener takes them.
    payloads: Option<UnboundedReceiver<String>>,
    alerts: Arc<Alerts>,
    is_only_host: bool,
    pace: Arc<Pace>,
}

impl PostgresLink {
    /// Waits until the connection closes. Must not be called again after it has returned.
    pub(crate) async fn closed(&mut self) {
        if let Some(task) = &mut self.task {
            let _ = task.await;
        }
    }

    /// Fails unless the server can hold locks.
    fn accept(&mut self, info: ServerInfo) -> Result<()> {
        let ServerInfo { identity, is_standby, is_read_only, encoding, process } = info;
        if is_standby {
            return Err(server_error("25006", "the server is a read-only standby"));
        }
        // A demoted primary is often made read-only. If it is the only host, it can still be inspected.
        if is_read_only && !self.is_only_host {
            return Err(server_error("25006", "the server is read-only"));
        }
        if let Some(encoding) = encoding.filter(|encoding| encoding != "UTF8") {
            let help = "CREATE DATABASE .. ENCODING 'UTF8' TEMPLATE template0, and use it in the URL";
            let message = format!("invalid database encoding {encoding}: expected UTF8");
            return Err(server_error("22021", &message).help(help));
        }
        self.server = identity;
        let direct = process.is_some_and(|process| is_served_by(&self.client, process))
            || leasehold_core::fault!("postgres_prepares_behind_pooler");
        self.prepared = direct.then(Arc::default);
        Ok(())
    }

    async fn send(&self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        if self.client.is_closed() {
            // The server disconnects a client that froze in a transaction. This batch was not sent, so a
            // retry is safe.
            return Err(Failure::disconnected("the connection has ended").with_recovery(Recovery::Again));
        }
        let prepared = match &self.prepared {
            Some(prepared) => prepared
                .lock()
                .await
                .of(&self.client, batch, self.pace.is_slow())
                .await
                .map_err(|error| classify(&error, "the database"))?,
            None => vec![None; batch.len()],
        };
        let statements = batch.iter().zip(prepared);
        let mut pending: Vec<_> = statements
            .map(|(statement, prepared)| execute(&self.client, statement, prepared).boxed())
            .collect();
        let mut ready = Vec::with_capacity(pending.len());
        // The first poll sends each statement, so the whole batch is in flight before the first response.
        // Nothing here yields, so no statement of a shared handle comes in between.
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
        self.alerts.check(self.is_only_host)?;
        Ok(rows)
    }
}

impl Drop for PostgresLink {
    fn drop(&mut self) {
        // Abort instead of closing gracefully, because the server may be unresponsive.
        self.task.iter().for_each(JoinHandle::abort);
    }
}

/// Opens connections to the primary.
#[derive(Debug)]
pub(crate) struct Connector {
    tls: TlsClient,
    probes: Arc<Probes>,
    hosts: Hosts,
    /// The index of the host that was the primary last time. It is tried first.
    primary: AtomicUsize,
}

impl Connector {
    pub(crate) fn new(url: &StoreUrl, settings: &Settings) -> Result<Self, UrlError> {
        Ok(Self {
            tls: TlsClient::new(settings.tls.options.clone())?,
            probes: Arc::default(),
            hosts: Hosts::for_url(url),
            primary: AtomicUsize::new(0),
        })
    }

    pub(crate) fn pace(&self) -> &Arc<Pace> {
        self.hosts.pace()
    }

    /// Connects to the primary. The payloads of the connection's notifications go to `notifications`.
    pub(crate) async fn connect(
        &self,
        settings: &Settings,
        notifications: Option<UnboundedSender<String>>,
    ) -> Result<PostgresLink> {
        let count = settings.hosts.len();
        if count == 1 {
            return self.connect_to(settings, 0, notifications).await;
        }
        let first = self.primary.load(Ordering::Relaxed);
        let mut attempts = Vec::with_capacity(count);
        for index in (first..count).chain(0..first) {
            attempts.push(self.connect_to(settings, index, notifications.clone()));
        }
        let head_start = settings.timeout / u32::try_from(count).unwrap_or(1).max(1);
        // End just before the pool's own deadline, which would report a refused login as an outage.
        let (index, conn) =
            self.hosts.connect(attempts, head_start, settings.connect_timeout * 19 / 20).await?;
        self.primary.store((first + index) % count, Ordering::Relaxed);
        Ok(conn)
    }

    /// Connects to the primary. If there is no host to choose, the first batch checks the server.
    pub(crate) async fn log_in(&self, settings: &Settings) -> Result<PostgresLink> {
        if settings.hosts.len() > 1 {
            return self.connect(settings, None).await;
        }
        let mut conn = self.open(settings, 0, None).await?;
        conn.unchecked = Some(self.probes.clone());
        Ok(conn)
    }

    /// Connects to one host. Fails unless it can hold locks.
    async fn connect_to(
        &self,
        settings: &Settings,
        index: usize,
        notifications: Option<UnboundedSender<String>>,
    ) -> Result<PostgresLink> {
        let mut conn = self.open(settings, index, notifications).await?;
        let info = self.probes.run(&conn.client).await?;
        conn.accept(info)?;
        Ok(conn)
    }

    async fn open(
        &self,
        settings: &Settings,
        index: usize,
        notifications: Option<UnboundedSender<String>>,
    ) -> Result<PostgresLink> {
        let (host, port) = &settings.hosts[index];
        let attempt = |password| async move {
            let config = driver_config(settings, host, *port, password);
            let opened = self.pace().measure(config.connect(MakeTls(&self.tls))).await;
            opened.map_err(|error| classify(&error, &format!("{host}:{port}")))
        };
        let password = settings.password_for(host, *port);
        let (client, connection) =
            Box::pin(Failure::log_in(password.as_ref(), settings.timeout, attempt)).await?;
        let (sender, payloads) = unbounded_channel();
        let alerts = Arc::<Alerts>::default();
        let task = tokio::spawn(drive(connection, notifications.unwrap_or(sender), alerts.clone()));
        Ok(PostgresLink {
            client: Arc::new(client),
            task: Some(task),
            unchecked: None,
            server: String::new(),
            prepared: None,
            payloads: Some(payloads),
            alerts,
            is_only_host: settings.hosts.len() == 1,
            pace: self.pace().clone(),
        })
    }
}

fn driver_config(settings: &Settings, host: &str, port: u16, password: Option<Secret>) -> Config {
    let Settings { user, database, tls, program, options, timeout, .. } = settings;
    let mut config = Config::new();
    config.host(host).port(port).user(user).dbname(database).application_name(program);
    if let Some(password) = password {
        config.password(password.expose());
    }
    if let Some(options) = options {
        config.options(options);
    }
    config.channel_binding(tls.channel_binding).ssl_mode(match tls.mode {
        TlsMode::Never => SslMode::Disable,
        TlsMode::IfOffered => SslMode::Prefer,
        TlsMode::Always | TlsMode::VerifiedIssuer | TlsMode::Verified => SslMode::Require,
    });
    config.connect_timeout(*timeout);
    // Without keepalive, a half-open connection can go unnoticed for hours.
    config.keepalives(true).keepalives_idle(KEEP_ALIVE).keepalives_interval(KEEP_ALIVE / 5);
    config.keepalives_retries(3).tcp_user_timeout(KEEP_ALIVE);
    config
}

#[async_trait]
impl Connection for PostgresLink {
    async fn run(&mut self, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
        let Some(probes) = self.unchecked.take() else { return self.send(batch).await };
        let (info, rows) = Box::pin(join(probes.run(&self.client), self.send(batch))).await;
        self.accept(info?)?;
        rows
    }

    fn share(&self) -> Option<Self> {
        Some(Self {
            client: self.client.clone(),
            task: None,
            unchecked: None,
            server: self.server.clone(),
            prepared: self.prepared.clone(),
            payloads: None,
            alerts: self.alerts.clone(),
            is_only_host: self.is_only_host,
            pace: self.pace.clone(),
        })
    }

    async fn listen(&mut self, listener_id: &str) -> Result<Option<UnboundedReceiver<String>>> {
        // Behind a pooler, the backend that listens goes on to serve other clients.
        if self.prepared.is_none() {
            return Ok(None);
        }
        self.run(&[format!("LISTEN \"{CHANNEL}{listener_id}\"").as_str().into()]).await?;
        // The listener that took the payloads has stopped, and the next one needs a new connection.
        self.payloads
            .take()
            .map(Some)
            .ok_or_else(|| Failure::disconnected("the connection has had a listener"))
    }

    fn server(&self) -> &str {
        &self.server
    }

    fn may_be_pooled(&self) -> bool {
        self.prepared.is_none()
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
