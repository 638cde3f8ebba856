//! Detects whether a connection goes directly to the server or through a pooler.
//!
//! At startup, each connection receives its backend's process id for use in cancel requests. A pooler has no
//! single backend to name, so it makes up an id. See `BackendKeyData` and `CancelRequest` in
//! <https://www.postgresql.org/docs/current/protocol-message-formats.html>.

use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// Returns whether `process` is the backend process id that the connection received at startup.
pub(crate) fn is_served_by(client: &Client, process: i64) -> bool {
    announced_process(client).map(i64::from) == Some(process)
}

/// Returns the backend process id that the connection received at startup.
pub(super) fn announced_process(client: &Client) -> Option<i32> {
    // The driver exposes that id only in a cancel request, so write one to a buffer without sending it.
    let mut request = Vec::new();
    let written = client.cancel_token().cancel_query_raw(Recorder(&mut request), NoopTls).now_or_never();
    written?.ok()?;
    let key = request.last_chunk::<8>()?;
    Some(i32::from_be_bytes(*key.first_chunk()?))
}

/// A fake stream that records writes and accepts the TLS request.
struct Recorder<'a>(&'a mut Vec<u8>);

/// A no-op TLS connector.
struct NoopTls;

impl<'a> TlsConnect<Recorder<'a>> for NoopTls {
    type Stream = Recorder<'a>;
    type Error = io::Error;
    type Future = Ready<io::Result<Recorder<'a>>>;

    fn connect(self, stream: Recorder<'a>) -> Self::Future {
        ready(Ok(stream))
    }
}

impl TlsStream for Recorder<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for Recorder<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &b"S"[..]).poll_read(cx, read)
    }
}

impl AsyncWrite for Recorder<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
