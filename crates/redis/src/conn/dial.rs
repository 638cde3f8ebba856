//! Opens TCP connections, directly or through a custom dialer.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use redis::io::tcp::socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{sleep, timeout};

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
    let stream = connect_promptly(&addresses).await?;
    stream.set_nodelay(true)?;
    SockRef::from(&stream).set_tcp_keepalive(&keepalive())?;
    Ok(stream)
}

/// Connects to the first address that accepts. The kernel repeats a lost SYN only after a second or more, which may be
/// the rest of a lease, so short attempts run beside the first. On a slow link they never complete.
async fn connect_promptly(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    const INTERVAL: Duration = Duration::from_millis(300);
    let repeats = async {
        sleep(INTERVAL).await;
        loop {
            if let Ok(result) = timeout(INTERVAL, TcpStream::connect(addresses)).await {
                return result;
            }
        }
    };
    tokio::select! {
        biased;
        result = TcpStream::connect(addresses) => result,
        result = repeats => result,
    }
}

/// TCP keepalive for every connection. NAT gateways and load balancers may drop one after as little as 60 s of silence.
fn keepalive() -> TcpKeepalive {
    const PERIOD: Duration = Duration::from_secs(15);
    TcpKeepalive::new().with_time(PERIOD).with_interval(PERIOD)
}
