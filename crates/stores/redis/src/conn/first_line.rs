//! Keeps the first line that a server sends, which is its reply to the login.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use leasehold_core::poison::IgnorePoison as _;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::conn::dial::Transport;

/// The rest of a longer line is left out.
const MAX_BYTES: usize = 400;

#[derive(Debug, Clone, Default)]
pub(super) struct FirstLine(Arc<Mutex<Vec<u8>>>);

impl FirstLine {
    /// Returns a stream that reads from `wire`, and copies its first line here.
    pub(super) fn record(&self, wire: Box<dyn Transport>) -> Box<dyn Transport> {
        Box::new(Recorder { wire, line: Some(self.clone()) })
    }

    pub(super) fn text(&self) -> String {
        let bytes = self.0.lock().ignore_poison();
        String::from_utf8_lossy(&bytes).lines().next().unwrap_or_default().to_owned()
    }

    /// Adds bytes, and returns whether the line is complete.
    fn extend(&self, bytes: &[u8]) -> bool {
        let mut line = self.0.lock().ignore_poison();
        let room = MAX_BYTES - line.len();
        line.extend(bytes.iter().take(room));
        line.len() == MAX_BYTES || line.contains(&b'\n')
    }
}

struct Recorder {
    wire: Box<dyn Transport>,
    /// `None` once the line is complete.
    line: Option<FirstLine>,
}

impl AsyncRead for Recorder {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.wire).poll_read(context, buffer));
        self.line.take_if(|line| line.extend(&buffer.filled()[before..]));
        Poll::Ready(result)
    }
}

impl AsyncWrite for Recorder {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}
