//! Opens TCP connections, directly or through a custom dialer.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use redis::io::tcp::socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The byte stream of one connection.
pub trait Wire: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Wire for T {}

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
    async fn dial(&self, host: &str, port: u16) -> std::io::Result<Box<dyn Wire>>;
}

/// The dialer of a store.
#[derive(Clone)]
pub(crate) struct Dialer(pub(crate) Arc<dyn Dial>);

impl Default for Dialer {
    fn default() -> Self {
        Self(Arc::new(TcpDialer))
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

/// The default dialer, which opens a TCP connection directly.
struct TcpDialer;

#[async_trait]
impl Dial for TcpDialer {
    async fn dial(&self, host: &str, port: u16) -> io::Result<Box<dyn Wire>> {
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&keepalive())?;
        Ok(Box::new(stream))
    }
}

/// TCP keepalive for every connection. NAT gateways and load balancers may drop one after as little as 60 s of silence.
fn keepalive() -> TcpKeepalive {
    const PERIOD: Duration = Duration::from_secs(15);
    TcpKeepalive::new().with_time(PERIOD).with_interval(PERIOD)
}
