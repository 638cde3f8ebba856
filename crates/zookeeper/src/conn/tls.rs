//! Opens TLS connections, and explains their failures.

use std::io;

use leasehold_core::store_support::{TlsClient, explain_tls};
use leasehold_core::{Endpoint, StoreErrorKind};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::error::{Failure, Result};

/// Opens a TLS connection to a server, with the current certificate files.
pub(crate) async fn connect_tls(server: &Endpoint, tls: &TlsClient) -> Result<TlsStream<TcpStream>> {
    let name = tls.server_name(&server.host);
    let name = name.map_err(|reason| Failure::explained(StoreErrorKind::Denied, &reason))?;
    let connected = async {
        let stream = TcpStream::connect(server.to_string()).await?;
        stream.set_nodelay(true)?;
        TlsConnector::from(tls.current().config.clone()).connect(name, stream).await
    };
    connected.await.map_err(|error| tls_failure(server, error))
}

pub(super) fn tls_failure(server: &Endpoint, error: io::Error) -> Failure {
    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        let (kind, reason) = explain_tls(error);
        return Failure::explained(kind, &reason);
    }
    Failure::new(StoreErrorKind::Unavailable, format!("{server}: {error}"))
        .help("check that this is the server's secureClientPort, and whether it needs cert= and key=")
        .because(error)
}
