//! Connects a client: the choice of server, TLS and the login.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::store_support::{TlsClient, speaks_tls};
use leasehold_core::{Clock, Endpoint, RoundTrip, Secret, StoreErrorKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::config::{Login, Settings};
use crate::conn::protocol::{Client, Dialer, SessionOptions};
use crate::error::{Failure, Result};

/// What is needed to reach the servers.
pub(crate) struct Connector {
    pub(crate) servers: Vec<Endpoint>,
    pub(crate) login: Option<Login>,
    pub(crate) tls: Option<TlsClient>,
    pub(crate) timeout: Duration,
    pub(crate) round_trip: Arc<RoundTrip>,
    /// Whether a session has ever been opened.
    reached: AtomicBool,
    clock: Clock,
}

impl Connector {
    pub(crate) fn new(settings: &Settings, clock: &Clock) -> Self {
        Self {
            servers: settings.servers.clone(),
            login: settings.login.clone(),
            tls: settings.tls.clone(),
            timeout: settings.timeout,
            round_trip: Arc::default(),
            reached: AtomicBool::new(false),
            clock: clock.clone(),
        }
    }

    pub(crate) fn has_connected(&self) -> bool {
        self.reached.load(Ordering::Relaxed)
    }

    /// Opens a session with the current password. If that fails, no request was sent.
    pub(crate) async fn connect(&self, options: SessionOptions) -> Result<Client> {
        let connected = match &self.login {
            Some(Login::Sasl { user, password }) => {
                let attempt = |current: Option<Secret>| {
                    let password = current.unwrap_or_else(|| password.clone());
                    self.connect_in_time(Some(Login::Sasl { user: user.clone(), password }), options)
                };
                Failure::log_in(Some(password), self.timeout, attempt).await
            }
            login => self.connect_in_time(login.clone(), options).await,
        };
        connected.map_err(Failure::not_executed)
    }

    async fn connect_in_time(&self, login: Option<Login>, options: SessionOptions) -> Result<Client> {
        let dialer =
            Dialer { servers: self.servers.clone(), tls: self.tls.clone(), login, timeout: self.timeout };
        let mut first = Box::pin(self.attempt(dialer.clone(), options));
        let mut connected = self.clock.within(self.timeout, first.as_mut()).await;
        if connected.is_none() {
            // The server may be silent, or the link slow: try again, and keep the first attempt going
            // meanwhile.
            let either = async {
                tokio::select! {
                    connected = first => connected,
                    connected = Box::pin(self.attempt(dialer, options)) => connected,
                }
            };
            connected = self.clock.within(self.timeout, either).await;
        }
        connected.unwrap_or_else(|| Err(Failure::timed_out()))
    }

    async fn attempt(&self, dialer: Dialer, options: SessionOptions) -> Result<Client> {
        let started = self.clock.now();
        match Client::connect(dialer, options).await {
            Ok(client) => {
                self.reached.store(true, Ordering::Relaxed);
                // The handshake is followed by a ping.
                self.round_trip.record(self.clock.now().since(started) / 2);
                Ok(client)
            }
            Err(failure) => {
                if failure.kind() != StoreErrorKind::Unavailable || self.reached.load(Ordering::Relaxed) {
                    return Err(failure);
                }
                let probes = join_all(self.servers.iter().map(|server| self.wrong_scheme(server)));
                Err(probes.await.into_iter().flatten().next().unwrap_or(failure))
            }
        }
    }

    /// Returns the failure to report if this server proves the URL's scheme wrong. In both directions, a server just
    /// closes the connection.
    async fn wrong_scheme(&self, server: &Endpoint) -> Option<Failure> {
        let probe = async {
            let mut stream = TcpStream::connect(server.to_string()).await.ok()?;
            let denied =
                |what, help| Failure::new(StoreErrorKind::Denied, format!("{server} {what}")).help(help);
            if self.tls.is_none() {
                return speaks_tls(stream)
                    .await?
                    .then(|| denied("requires TLS", "write zookeepers:// in the URL"));
            }
            // A plaintext server replies with text, even if this command is not allowed.
            stream.write_all(b"ruok").await.ok()?;
            let help = "use its secureClientPort, or write zookeeper:// in the URL";
            stream.read_u8().await.ok()?.is_ascii_lowercase().then(|| denied("does not use TLS", help))
        };
        self.clock.within(self.timeout / 2, probe).await?
    }
}
