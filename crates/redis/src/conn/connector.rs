//! Opens connections to one server over TCP, TLS or a Unix socket.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_core::{Secret, StoreErrorKind};
use redis::aio::{MultiplexedConnection, PubSub, PubSubSink, PubSubStream};
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, ConnectionInfo, IntoConnectionInfo, ProtocolVersion,
    PushInfo, RedisConnectionInfo, RedisResult, TlsCertificates, Value,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::config::ServerAddr;
use crate::conn::bounded::{Bounded, MAX_MESSAGE_BYTES, MAX_REPLY_BYTES};
use crate::conn::dial::{Dialer, Wire, keepalive};
use crate::conn::proxy::detect_command_filter;
use crate::error::{Failure, Result};

/// The capacity of the outgoing request buffer. The library's default of 50 is less than the client's thread
/// can produce in one scheduler turn, and each request beyond it would cost an extra wake-up.
const SEND_BUFFER: usize = 256;

/// Builds the login settings: user, password and database.
pub(crate) fn login(user: Option<&str>, password: Option<&Secret>, database: i64) -> RedisConnectionInfo {
    let mut login = RedisConnectionInfo::default().set_db(database).set_skip_set_lib_name();
    if let Some(user) = user {
        login = login.set_username(user);
    }
    if let Some(password) = password {
        login = login.set_password(password.expose());
    }
    login
}

/// The options for connecting to a server.
#[derive(Debug, Clone)]
pub(crate) struct ConnectOptions {
    pub(crate) login: RedisConnectionInfo,
    /// The timeout for one request.
    pub(crate) request_timeout: Duration,
    pub(crate) dialer: Dialer,
}

/// A connection factory for one server.
pub(crate) struct Connector {
    client: Client,
    addr: ServerAddr,
    request_timeout: Duration,
    dialer: Dialer,
    /// Whether the server has ever replied, which shows that the URL's scheme is right.
    reached: AtomicBool,
}

impl Connector {
    pub(crate) fn new(addr: &ServerAddr, options: &ConnectOptions) -> Result<Self> {
        let ConnectOptions { login, request_timeout, dialer } = options.clone();
        let (target, ca) = match addr {
            ServerAddr::Unix(path) => (ConnectionAddr::Unix(path.clone()), None),
            ServerAddr::Tcp { host, port, tls: None } => (ConnectionAddr::Tcp(host.clone(), *port), None),
            ServerAddr::Tcp { host, port, tls: Some(ca) } => {
                // The library panics without a crypto provider. Keep the application's provider if it has
                // installed one.
                if rustls::crypto::CryptoProvider::get_default().is_none() {
                    drop(rustls::crypto::ring::default_provider().install_default());
                }
                let (host, port) = (host.clone(), *port);
                (ConnectionAddr::TcpTls { host, port, insecure: false, tls_params: None }, Some(ca.clone()))
            }
        };
        let tcp = TcpSettings::default().set_nodelay(true).set_keepalive(keepalive());
        let info: ConnectionInfo =
            target.into_connection_info()?.set_redis_settings(login).set_tcp_settings(tcp);
        let client = match ca {
            None => Client::open(info),
            Some(root_cert) => Client::build_with_tls(info, TlsCertificates { client_tls: None, root_cert }),
        };
        let client = client.map_err(|error| with_connect_help(error.into(), addr))?;
        Ok(Self { client, addr: addr.clone(), request_timeout, dialer, reached: AtomicBool::new(false) })
    }

    /// Returns the server's address.
    pub(crate) fn addr(&self) -> &ServerAddr {
        &self.addr
    }

    /// Marks a failure during connection setup as having had no effect, and adds help text if it has none.
    pub(crate) fn setup_error(&self, failure: Failure) -> Failure {
        with_connect_help(failure, &self.addr)
    }

    /// Passes on the result of a new connection's first requests. A failure that only looks like an outage becomes a
    /// configuration error, so that no fail-open policy covers it.
    pub(crate) async fn diagnose<T>(&self, result: Result<T>) -> Result<T> {
        match result {
            Ok(value) => {
                self.reached.store(true, Ordering::Relaxed);
                Ok(value)
            }
            Err(failure) if failure.is_unavailable() && !failure.is_reply() => {
                Err(Box::pin(self.misconfiguration(&failure)).await.unwrap_or(failure))
            }
            Err(failure) => Err(failure),
        }
    }

    async fn misconfiguration(&self, failure: &Failure) -> Option<Failure> {
        if failure.is_disconnect() && !self.reached.load(Ordering::Relaxed) {
            let probe = detect_command_filter(|| async { self.open_stream().await.ok().flatten() });
            if let Ok(Some(proxy)) = timeout(self.request_timeout / 2, probe).await {
                return Some(proxy);
            }
        }
        let denied = |message: &str, help: &str| Failure::new(StoreErrorKind::Denied, message).help(help);
        let ServerAddr::Tcp { host, port, tls } = &self.addr else {
            return (failure.io_kind() == Some(io::ErrorKind::PermissionDenied)).then(|| {
                denied(
                    "this user has no permission to open the socket",
                    "check its permissions (unixsocketperm) and its directory's",
                )
            });
        };
        // A TLS server hangs up on a plaintext client; a plaintext server usually leaves a TLS client waiting.
        if self.reached.load(Ordering::Relaxed) || (tls.is_none() && !failure.is_disconnect()) {
            return None;
        }
        let dialer = if tls.is_some() { Dialer::default() } else { self.dialer.clone() };
        let probe = async { speaks_tls(dialer.0.dial(host, *port).await.ok()?).await };
        // A connection attempt may take twice the timeout, and the failure may already have used half of
        // that.
        match (tls.is_some(), timeout(self.request_timeout * 3 / 4, probe).await.ok()??) {
            (false, true) => Some(denied("this port requires TLS", "write rediss:// in the URL")),
            (true, false) => Some(denied(
                "this port does not use TLS",
                "use the server's TLS port, or write redis:// in the URL",
            )),
            _ => None,
        }
    }

    /// Returns the error for a connection timeout.
    pub(crate) fn timeout_error(&self) -> Failure {
        let message = format!("no connection within {:?}", self.request_timeout);
        Failure::new(StoreErrorKind::Unavailable, message).help(self.addr.connect_help())
    }

    /// Opens a connection and calls `on_close` as soon as it closes, so that holders find out before their next
    /// renewal. `on_close` is never called for TLS connections, which the library opens and drives itself.
    pub(crate) async fn open(
        &self,
        on_close: impl FnOnce() + Send + 'static,
    ) -> RedisResult<(MultiplexedConnection, Option<AbortHandle>)> {
        // `Link` enforces timeouts, so disable the library's, which cost a timer per request.
        let config =
            AsyncConnectionConfig::new().set_response_timeout(None).set_pipeline_buffer_size(SEND_BUFFER);
        let Some(wire) = self.open_stream().await? else {
            let config = config.set_connection_timeout(Some(self.request_timeout));
            let opened = self.client.get_multiplexed_async_connection_with_config(&config).await;
            return opened.map(|connection| (connection, None));
        };
        let login = self.client.get_connection_info().redis_settings();
        let logging_in =
            MultiplexedConnection::new_with_config(login, Bounded::new(wire, MAX_REPLY_BYTES), config);
        let (connection, run_driver) = logging_in.await?;
        let driver = tokio::spawn(async move {
            run_driver.await;
            on_close();
        });
        Ok((connection, Some(driver.abort_handle())))
    }

    /// Opens the byte stream for a connection. Returns `None` for TLS, which the library handles.
    async fn open_stream(&self) -> io::Result<Option<Box<dyn Wire>>> {
        match &self.addr {
            ServerAddr::Tcp { host, port, tls: None } => {
                let dialled = timeout(self.request_timeout, self.dialer.0.dial(host, *port)).await;
                Ok(Some(dialled.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??))
            }
            ServerAddr::Unix(path) => Ok(Some(Box::new(UnixStream::connect(path).await?))),
            ServerAddr::Tcp { tls: Some(_), .. } => Ok(None),
        }
    }

    /// Sends one request over a temporary connection, without checking the server's role.
    pub(crate) async fn call_once(&self, command: &Cmd) -> Result<Value> {
        let request = async {
            let (mut connection, driver) = self.open(|| ()).await?;
            let _driver = driver.map(AbortOnDrop);
            connection.send_packed_command(command).await?.extract_error()
        };
        let result = match timeout(self.request_timeout, request).await {
            Ok(result) => result.map_err(|error| self.setup_error(error.into())),
            Err(_) => Err(self.timeout_error()),
        };
        self.diagnose(result).await
    }

    /// Opens a RESP3 connection and returns it with a receiver for all push messages. Cluster nodes can end a
    /// subscription themselves, which the library does not report over RESP2.
    pub(crate) async fn open_push(&self) -> Result<(MultiplexedConnection, UnboundedReceiver<PushInfo>)> {
        let (pushes, receiver) = unbounded_channel();
        let config = AsyncConnectionConfig::new()
            .set_response_timeout(None)
            .set_connection_timeout(Some(self.request_timeout))
            .set_push_sender(pushes);
        let info = self.client.get_connection_info().clone();
        let login = info.redis_settings().clone().set_protocol(ProtocolVersion::RESP3);
        let client = Client::open(info.set_redis_settings(login))?;
        match timeout(self.request_timeout, client.get_multiplexed_async_connection_with_config(&config))
            .await
        {
            Ok(opened) => Ok((opened?, receiver)),
            Err(_) => Err(self.timeout_error()),
        }
    }

    /// Opens a dedicated connection subscribed to `channel`.
    pub(crate) async fn subscribe(&self, channel: &str) -> Result<(PubSubSink, PubSubStream)> {
        let subscribing = async {
            let mut pubsub = match self.open_stream().await? {
                Some(wire) => {
                    PubSub::new(
                        self.client.get_connection_info().redis_settings(),
                        Bounded::new(wire, MAX_MESSAGE_BYTES),
                    )
                    .await?
                }
                None => self.client.get_async_pubsub().await?,
            };
            pubsub.subscribe(channel).await?;
            Ok::<_, redis::RedisError>(pubsub.split())
        };
        match timeout(self.request_timeout, subscribing).await {
            Ok(subscribed) => Ok(subscribed?),
            Err(_) => Err(self.timeout_error()),
        }
    }
}

/// Aborts a task when dropped.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn with_connect_help(failure: Failure, addr: &ServerAddr) -> Failure {
    let failure = failure.not_executed();
    if failure.has_help() { failure } else { failure.help(addr.connect_help()) }
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Door").field("place", &self.addr.to_string()).finish_non_exhaustive()
    }
}

/// Detects whether the peer uses TLS. Returns `None` if the result is inconclusive.
///
/// The probe is both a TLS record with an invalid handshake message and an unknown inline command, so a TLS
/// server replies with an alert and a plaintext Redis with an error. It carries no credentials.
async fn speaks_tls(mut wire: Box<dyn Wire>) -> Option<bool> {
    // A handshake record of 257 bytes. Redis stops looking for the end of a line at a zero byte, so there is none.
    let probe = [&b"\x16\x03\x01\x01\x01"[..], &[b'?'; 255], b"\r\n"].concat();
    wire.write_all(&probe).await.ok()?;
    wire.flush().await.ok()?;
    let mut reply = [0; 2];
    wire.read_exact(&mut reply).await.ok()?;
    match reply {
        [0x15, 0x03] => Some(true),
        [b'-', b'A'..=b'Z'] => Some(false),
        _ => None,
    }
}
