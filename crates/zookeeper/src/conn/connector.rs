//! Connects a client: the choice of server, TLS and the login.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::store_support::{TlsClient, speaks_tls};
use leasehold_core::{Clock, Code, Endpoint, Process, RoundTrip, Secret, StoreErrorKind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use zookeeper_client::{Client, SaslOptions};

use crate::config::{Login, Settings};
use crate::conn::relay::Relay;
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

    /// Opens a session with the current password. If that fails, no request was sent.
    pub(crate) async fn connect(&self, options: zookeeper_client::Connector) -> Result<Client> {
        check_not_forked()?;
        let options = options.with_fail_eagerly();
        let connected = match &self.login {
            None => self.connect_in_time(options).await,
            Some(Login::Digest(login)) => {
                self.connect_in_time(options.with_auth("digest", login.expose().as_bytes())).await
            }
            Some(Login::Sasl { user, password }) => {
                let attempt = |password: Option<Secret>| {
                    let password = password.as_ref().map_or("", Secret::expose).to_owned();
                    self.connect_in_time(options.with_sasl(SaslOptions::digest_md5(user.clone(), password)))
                };
                Failure::log_in(Some(password), self.timeout, attempt).await
            }
        };
        connected.map_err(Failure::not_executed)
    }

    async fn connect_in_time(&self, options: zookeeper_client::Connector) -> Result<Client> {
        let mut first = std::pin::pin!(self.attempt(options.clone()));
        let mut connected = self.clock.within(self.timeout, first.as_mut()).await;
        if connected.is_none() {
            // The server may be silent, or the link slow: try again, and keep the first attempt going
            // meanwhile.
            let either = async {
                tokio::select! {
                    connected = first => connected,
                    connected = self.attempt(options) => connected,
                }
            };
            connected = self.clock.within(self.timeout, either).await;
        }
        connected.unwrap_or_else(|| Err(Failure::timed_out()))
    }

    async fn attempt(&self, options: zookeeper_client::Connector) -> Result<Client> {
        let relay = self.tls.as_ref().map(|tls| Relay::start(&self.servers, tls)).transpose()?;
        let addresses: Vec<String> = match &relay {
            Some(relay) => relay.addresses().iter().map(ToString::to_string).collect(),
            None => self.servers.iter().map(ToString::to_string).collect(),
        };
        let started = self.clock.now();
        match options.connect(&addresses.join(",")).await {
            Ok(client) => {
                self.reached.store(true, Ordering::Relaxed);
                // The handshake is followed by a ping.
                self.round_trip.record(self.clock.now().since(started) / 2);
                if let Some(relay) = relay {
                    relay.serve(&client);
                }
                Ok(client)
            }
            Err(error) => {
                let failure = Failure::from(error);
                let relay = relay.filter(|_| failure.kind() == StoreErrorKind::Unavailable);
                let failure = relay.and_then(|relay| relay.failure()).unwrap_or(failure);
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

/// Fails in a forked child of a process that has connected. The driver's sockets and timers use one reactor for the
/// whole process, whose thread the child lacks.
fn check_not_forked() -> Result<()> {
    static FIRST: OnceLock<Process> = OnceLock::new();
    if FIRST.get_or_init(Process::this).is_this() {
        return Ok(());
    }
    let message = "this process is a fork of one that has used ZooKeeper";
    Err(Failure::new(StoreErrorKind::Unexpected, message)
        .code(Code::FORKED)
        .help("make the first request after the fork, or start processes with spawn instead of fork"))
}
