//! Opens TCP connections, directly or through a custom dialer.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::store_support::connect_promptly;
use redis::io::tcp::socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};

/// The byte stream of one connection.
pub trait Transport: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Transport for T {}

/// Opens connections to servers. Implement it to connect through a tunnel or to a simulation.
///
/// It is not used for TLS connections, Unix sockets or a cluster's Pub/Sub connections, which always connect
/// directly.
#[async_trait]
pub trait Dial: Send + Sync {
    /// Opens a connection. The attempt is cancelled after the `timeout` in the store's URL.
    ///
    /// # Errors
    ///
    /// Returns the network error. No request has been sent at that point.
    async fn dial(&self, host: &str, port: u16) -> std::io::Result<Box<dyn Transport>>;
}

/// The dialer of a store. The default opens a TCP connection directly.
#[derive(Clone, Default)]
pub(crate) struct Dialer(pub(crate) Option<Arc<dyn Dial>>);

impl Dialer {
    pub(crate) async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Transport>> {
        match &self.0 {
            Some(custom) => custom.dial(host, port).await,
            None => Ok(Box::new(connect_tcp(host, port).await?)),
        }
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

pub(crate) async fn connect_tcp(host: &str, port: u16) -> io::Result<TcpStream> {
    let addresses: Vec<_> = lookup_host((host, port)).await?.collect();
    let stream = connect_promptly(|| TcpStream::connect(&addresses[..])).await?;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&keepalive())?;
    Ok(stream)
}

/// TCP keepalive for every connection. NAT gateways and load balancers may drop one after as little as 60 s of silence.
fn keepalive() -> TcpKeepalive {
    const PERIOD: Duration = Duration::from_secs(15);
    TcpKeepalive::new().with_time(PERIOD).with_interval(PERIOD)
}
