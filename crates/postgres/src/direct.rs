//! Whether a connection reaches the server itself, or a pooler.
//!
//! Each connection is told the number of its process when it begins, by which its statements can be cancelled. A pooler has no
//! one process to name, and makes a number up. Source: `BackendKeyData` and `CancelRequest` in
//! <https://www.postgresql.org/docs/current/protocol-message-formats.html>.

use std::future::{Ready, ready};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Client;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

/// Whether the process that answered is the one that the connection was told of.
pub(crate) fn is_served_by(client: &Client, process: i64) -> bool {
    // The library tells that number only in the request to cancel, which is written down here and sent to nobody.
    let mut request = Vec::new();
    let written = client.cancel_token().cancel_query_raw(Paper(&mut request), Plainly).now_or_never();
    let told =
        request.last_chunk::<8>().and_then(|key| key.first_chunk()).map(|told| i32::from_be_bytes(*told));
    matches!(written, Some(Ok(()))) && told.map(i64::from) == Some(process)
}

/// Keeps what is written, and says yes to the question whether it speaks TLS.
struct Paper<'a>(&'a mut Vec<u8>);

/// TLS that encrypts nothing.
struct Plainly;

impl<'a> TlsConnect<Paper<'a>> for Plainly {
    type Stream = Paper<'a>;
    type Error = io::Error;
    type Future = Ready<io::Result<Paper<'a>>>;

    fn connect(self, paper: Paper<'a>) -> Self::Future {
        ready(Ok(paper))
    }
}

impl TlsStream for Paper<'_> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for Paper<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, read: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut &b"S"[..]).poll_read(cx, read)
    }
}

impl AsyncWrite for Paper<'_> {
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
