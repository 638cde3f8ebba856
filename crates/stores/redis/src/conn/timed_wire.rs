//! Times the responses that no request sees: the first of a connection, and those that come too late.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use leasehold_core::store_support::Patience;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::time::Instant;

use crate::conn::dial::Transport;

/// A byte stream that tells a slow server from a silent one.
pub(crate) struct TimedWire {
    /// `None` only while it is dropped.
    wire: Option<Box<dyn Transport>>,
    patience: Arc<Patience>,
    /// When the first write since the last read was made.
    owed_since: Option<Instant>,
    has_responded: bool,
}

impl TimedWire {
    pub(crate) fn new(wire: Box<dyn Transport>, patience: Arc<Patience>) -> Self {
        Self { wire: Some(wire), patience, owed_since: None, has_responded: false }
    }

    fn wire(&mut self) -> io::Result<Pin<&mut Box<dyn Transport>>> {
        self.wire.as_mut().map(Pin::new).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }
}

impl AsyncRead for TimedWire {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(self.wire()?.poll_read(context, buffer));
        if let Some(since) = self.owed_since.take().filter(|_| buffer.filled().len() > before) {
            // With several requests in flight, this is only a lower bound.
            let took = since.elapsed();
            if !self.has_responded || took >= self.patience.timeout() {
                self.patience.record(took);
            }
            self.has_responded = true;
        }
        Poll::Ready(result)
    }
}

impl AsyncWrite for TimedWire {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.owed_since.get_or_insert_with(Patience::now);
        self.wire()?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.wire()?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.wire()?.poll_shutdown(context)
    }
}

impl Drop for TimedWire {
    /// Keeps a connection that has timed out open a little longer, to see whether its response still comes.
    fn drop(&mut self) {
        // The request's timer has started just before the write.
        let overdue = self.patience.timeout() / 2..self.patience.longest();
        if let Some(since) = self.owed_since.filter(|since| overdue.contains(&since.elapsed()))
            && self.patience.longest() > self.patience.timeout()
            && let Some(mut wire) = self.wire.take()
            && let Ok(runtime) = Handle::try_current()
        {
            let patience = self.patience.clone();
            runtime.spawn(async move {
                patience.record_late(since, async { wire.read_u8().await.is_ok() }).await
            });
        }
    }
}
