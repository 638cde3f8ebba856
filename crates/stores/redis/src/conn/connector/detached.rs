//! Opens a connection and logs in like any other, and then detaches it from the runtime for a blocking caller.

use std::net::TcpStream;

use leasehold_core::Secret;
use redis::AsyncConnectionConfig;
use rustls::ClientConnection;
use tokio::time::timeout;

use super::{Connector, multiplex, tls_handshake};
use crate::config::ServerAddr;
use crate::conn::dial::{Transport, connect_tcp};
use crate::error::{Failure, Result};
use crate::schema::reply::{info_field, text};
use crate::sys;

/// The size of the buffer between the login and the stream.
const RELAY_BYTES: usize = 4096;

/// A connection that has logged in and has no request in flight.
pub(crate) struct Detached {
    /// It may be a Unix socket.
    pub(crate) stream: TcpStream,
    pub(crate) tls: Option<ClientConnection>,
    /// The id of the server process, if it tells.
    pub(crate) run_id: Option<String>,
}

impl Connector {
    pub(crate) async fn open_detached(&self) -> Result<Detached> {
        let attempt = |password: Option<Secret>| async move {
            match &self.addr {
                ServerAddr::Unix(path) => {
                    let mut stream = sys::connect_unix(path).await?;
                    let run_id = self.identify(&mut stream, password).await?;
                    Ok(Detached { stream: sys::detach_unix(stream)?, tls: None, run_id })
                }
                ServerAddr::Tcp { host, port, tls: None } => {
                    let mut stream = connect_tcp(host, *port).await?;
                    let run_id = self.identify(&mut stream, password).await?;
                    Ok(Detached { stream: stream.into_std()?, tls: None, run_id })
                }
                ServerAddr::Tcp { host, port, tls: Some(tls) } => {
                    let mut stream = tls_handshake(tls, host, connect_tcp(host, *port)).await?;
                    let run_id = self.identify(&mut stream, password).await?;
                    let (stream, tls) = stream.into_inner();
                    Ok(Detached { stream: stream.into_std()?, tls: Some(tls), run_id })
                }
            }
        };
        let opened = Failure::log_in(self.login.password.as_ref(), self.request_timeout, attempt);
        timeout(2 * self.request_timeout, opened).await.map_err(|_| self.timeout_error())?
    }

    /// Logs in and returns the server's `run_id`. The library would keep the stream, so it gets a relay to it instead.
    async fn identify(
        &self,
        stream: &mut impl Transport,
        password: Option<Secret>,
    ) -> Result<Option<String>> {
        let (mut relay, wire) = tokio::io::duplex(RELAY_BYTES);
        let info = async {
            let config = AsyncConnectionConfig::new().set_response_timeout(None);
            let (mut connection, driver) =
                multiplex(self.login.with_password(password), Box::new(wire), config).await?;
            let info = redis::cmd("INFO").arg("server").clone();
            tokio::select! {
                info = connection.send_packed_command(&info) => text(info?),
                () = driver => Ok(String::new()),
            }
        };
        // The relay is dropped before it can shut the stream down.
        let info = tokio::select! {
            biased;
            info = info => info?,
            relayed = tokio::io::copy_bidirectional(&mut relay, stream) => relayed.map(|_| String::new())?,
        };
        Ok(info_field(&info, "run_id").map(str::to_owned))
    }
}
