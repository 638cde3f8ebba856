//! Tells a client that has only finished sending, as `nc -N` does, from one that has left.
//!
//! Both look the same until the server writes, but the first must get its response, and the second must not be granted
//! a lock. Every response begins with the same bytes, so these are sent early, one at a time. A client that has left
//! resets the connection, and the next write fails.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use super::{Peer, Phase};

/// The start of every response, and the pause after each byte in milliseconds.
const PROBES: [(u8, u64); 7] =
    [(b'H', 0), (b'T', 5), (b'T', 25), (b'P', 100), (b'/', 400), (b'1', 1500), (b'.', 0)];

/// A stream that withholds the end of its input while a response is due.
#[derive(Debug)]
pub(crate) struct HalfClose<S> {
    stream: S,
    peer: Arc<Peer>,
    has_ended: bool,
    /// Whether a response is partly written.
    is_writing: bool,
    /// How many bytes of the next response have been sent.
    sent_early: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl<S: AsyncWrite + Unpin> HalfClose<S> {
    pub(crate) fn new(stream: S, peer: Arc<Peer>) -> Self {
        Self { stream, peer, has_ended: false, is_writing: false, sent_early: 0, pause: None }
    }

    /// Completes if the client turns out to have left.
    fn poll_probe(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            ready!(Pin::new(&mut self.stream).poll_flush(context))?;
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
            }
            let Some(&(byte, pause)) = PROBES.get(self.sent_early) else { return Poll::Pending };
            if ready!(Pin::new(&mut self.stream).poll_write(context, &[byte]))? == 0 {
                return Poll::Ready(Ok(()));
            }
            self.sent_early += 1;
            self.pause = (pause > 0).then(|| Box::pin(tokio::time::sleep(Duration::from_millis(pause))));
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for HalfClose<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_ended {
            let before = buffer.filled().len();
            match ready!(Pin::new(&mut self.stream).poll_read(context, buffer)) {
                Ok(()) if buffer.filled().len() == before && buffer.remaining() > 0 => {}
                // TLS without a `close_notify`.
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => {}
                result => return Poll::Ready(result),
            }
            self.has_ended = true;
            // The handler first reads the body that came just before, which sets the phase.
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        match self.peer.phase() {
            Phase::Open => Poll::Ready(Ok(())),
            Phase::Working if !self.is_writing => self.poll_probe(context),
            Phase::Working | Phase::Responding => Poll::Pending,
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HalfClose<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.is_writing = true;
        if self.sent_early > 0 {
            let skipped = self.sent_early.min(slices.iter().map(|slice| slice.len()).sum());
            self.sent_early -= skipped;
            return Poll::Ready(Ok(skipped));
        }
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        if std::mem::take(&mut self.is_writing) {
            if self.peer.phase() == Phase::Responding {
                self.peer.set_phase(Phase::Open);
            }
            if self.has_ended {
                context.waker().wake_by_ref();
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
