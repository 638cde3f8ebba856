//! TLS for the driver, which connects to a loopback port of this process instead of a server.
//!
//! The driver's own TLS needs a second cryptography library, written in C, and cannot set a server name. The
//! driver also takes no stream other than TCP.

mod peer;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::store_support::{TlsClient, explain_tls};
use leasehold_core::{Endpoint, StoreErrorKind};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use zookeeper_client::Client;

use crate::error::{Failure, Result};

/// The pause after a failed `accept` or write.
const ERROR_DELAY: Duration = Duration::from_millis(20);

/// The most telling reason why a connection failed. The driver sees only that it was closed.
type LastFailure = Arc<Mutex<Option<Failure>>>;

/// One session's loopback ports, one for each server. Dropping it closes them.
pub(super) struct Relay {
    addresses: Vec<SocketAddr>,
    failure: LastFailure,
    _tasks: JoinSet<()>,
}

impl Relay {
    pub(super) fn start(servers: &[Endpoint], tls: &TlsClient) -> Result<Self> {
        let (mut addresses, mut tasks, failure) = (Vec::new(), JoinSet::new(), LastFailure::default());
        for server in servers {
            let (listener, address) =
                listen().map_err(|error| local_failure("listen on 127.0.0.1", error))?;
            addresses.push(address);
            tasks.spawn(accept_all(listener, server.clone(), tls.clone(), failure.clone()));
        }
        Ok(Self { addresses, failure, _tasks: tasks })
    }

    pub(super) fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    pub(super) fn failure(&self) -> Option<Failure> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Keeps the ports until the driver has stopped reconnecting, which can be after `client` is dropped.
    /// Another process could otherwise take a port and be sent the login.
    pub(super) fn serve(self, client: &Client) {
        let mut states = client.state_watcher();
        tokio::spawn(async move {
            let mut state = states.state();
            while !state.is_terminated() {
                state = states.changed().await;
            }
            drop(self);
        });
    }
}

/// Opens a TLS connection to a server, with the current certificate files.
pub(crate) async fn connect_tls(server: &Endpoint, tls: &TlsClient) -> Result<TlsStream<TcpStream>> {
    let name = tls.server_name(&server.host);
    let name = name.map_err(|reason| Failure::explained(StoreErrorKind::Denied, &reason))?;
    let connected = async {
        let stream = TcpStream::connect(server.to_string()).await?;
        stream.set_nodelay(true)?;
        TlsConnector::from(tls.current().config.clone()).connect(name, stream).await
    };
    connected.await.map_err(|error| remote_failure(server, error))
}

fn listen() -> io::Result<(TcpListener, SocketAddr)> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    Ok((TcpListener::from_std(listener)?, address))
}

async fn accept_all(listener: TcpListener, server: Endpoint, tls: TlsClient, last: LastFailure) {
    // The driver has one connection at a time, so a new one replaces one whose server went silent.
    let mut current = JoinSet::new();
    loop {
        let Ok((mut local, _)) = listener.accept().await else {
            tokio::time::sleep(ERROR_DELAY).await;
            continue;
        };
        // Another process must not get to use the client certificate.
        match peer::is_this_process(&local).await {
            Ok(true) => {}
            Ok(false) => continue,
            Err(error) => {
                record(&last, local_failure("read /proc", error));
                continue;
            }
        }
        current.shutdown().await;
        let (server, tls, last) = (server.clone(), tls.clone(), last.clone());
        current.spawn(async move {
            // Record the reason before the driver sees the connection close.
            if let Err(failure) = forward(&mut local, &server, &tls).await {
                record(&last, failure);
            }
        });
    }
}

/// Copies in both directions until either side closes.
async fn forward(local: &mut TcpStream, server: &Endpoint, tls: &TlsClient) -> Result<()> {
    local.set_nodelay(true).map_err(|error| local_failure("set up a socket", error))?;
    let (mut from_server, mut to_server) = tokio::io::split(connect_tls(server, tls).await?);
    let (mut from_driver, mut to_driver) = local.split();
    let requests = async {
        // After a failed write, a read says why: TLS 1.3 rejects a client only after its handshake.
        if tokio::io::copy(&mut from_driver, &mut to_server).await.is_err() {
            tokio::time::sleep(ERROR_DELAY).await;
        }
        drop(to_server.shutdown().await);
    };
    tokio::select! {
        biased;
        copied = tokio::io::copy(&mut from_server, &mut to_driver) => {
            copied.map(drop).map_err(|error| remote_failure(server, error))
        }
        () = requests => Ok(()),
    }
}

fn record(last: &LastFailure, failure: Failure) {
    let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
    // One server that is down must not hide that the others refuse this client.
    if last.as_ref().is_none_or(|last| last.kind() != StoreErrorKind::Denied) {
        *last = Some(failure);
    }
}

fn local_failure(action: &str, error: io::Error) -> Failure {
    Failure::new(StoreErrorKind::Unavailable, format!("cannot {action} for TLS: {error}"))
        .help("zookeepers:// needs the loopback interface and /proc")
        .because(error)
}

fn remote_failure(server: &Endpoint, error: io::Error) -> Failure {
    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        let (kind, reason) = explain_tls(error);
        return Failure::explained(kind, &reason);
    }
    Failure::new(StoreErrorKind::Unavailable, format!("{server}: {error}"))
        .help("check that this is the server's secureClientPort, and whether it needs cert= and key=")
        .because(error)
}
