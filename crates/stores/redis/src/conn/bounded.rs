//! Limits the size of each reply on a connection. The driver would buffer a reply of any size.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{io, mem};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::conn::dial::Transport;
use crate::error::Oversized;

/// The limit on a request connection. Scripts refuse half as much themselves, which leaves the connection open.
pub(crate) const MAX_REPLY_BYTES: u64 = 32 << 20;
/// The limit on a Pub/Sub connection. Leasehold's own messages have about 100 bytes.
pub(crate) const MAX_MESSAGE_BYTES: u64 = 64 << 10;
/// What an element costs in memory besides its text, as in bounded.lua.
const ELEMENT_BYTES: u64 = 32;

/// A stream that fails as soon as a reply announces or reaches a size above the limit.
pub(crate) struct Bounded {
    wire: Box<dyn Transport>,
    meter: Meter,
    /// Whether the next read fails. The replies before an oversized one are delivered first.
    exceeded: bool,
}

impl Bounded {
    pub(crate) fn new(wire: Box<dyn Transport>, limit: u64) -> Self {
        Self { wire, meter: Meter { limit, ..Meter::default() }, exceeded: false }
    }
}

/// Follows the framing of RESP2 and RESP3. Invalid input is left for the driver to reject.
#[derive(Debug, Default)]
struct Meter {
    limit: u64,
    /// The size of the current reply, including what it has announced.
    size: u64,
    /// The number of elements that the current reply has announced and that have not started.
    elements: u64,
    /// The number of bytes left of a string's contents.
    contents: u64,
    /// The first byte of the current line, which gives its type.
    kind: Option<u8>,
    /// The number in the current line.
    number: u64,
    negative: bool,
}

impl Meter {
    /// Returns the offset of the byte at which a reply exceeds the limit, if one does.
    fn feed(&mut self, bytes: &[u8]) -> Option<usize> {
        let mut at = 0;
        while let Some(byte) = bytes.get(at) {
            if self.contents > 0 {
                let skipped = usize::try_from(self.contents).unwrap_or(usize::MAX).min(bytes.len() - at);
                self.contents -= skipped as u64;
                at += skipped;
                continue;
            }
            self.read_line_byte(*byte);
            if self.size > self.limit {
                return Some(at);
            }
            at += 1;
        }
        None
    }

    fn read_line_byte(&mut self, byte: u8) {
        match (self.kind, byte) {
            (None, _) => {
                match self.elements.checked_sub(1) {
                    Some(left) => self.elements = left,
                    None => self.size = 0,
                }
                self.kind = Some(byte);
                self.number = 0;
                self.negative = false;
            }
            (Some(kind), b'\n') => self.end_line(kind),
            (Some(_), b'-') => self.negative = true,
            (Some(_), b'0'..=b'9') => {
                self.number = self.number.saturating_mul(10).saturating_add(u64::from(byte - b'0'));
            }
            (Some(_), _) => {}
        }
        self.size = self.size.saturating_add(1);
    }

    fn end_line(&mut self, kind: u8) {
        let number = mem::take(&mut self.number);
        let (contents, elements) = match kind {
            _ if self.negative => (0, 0),
            b'$' | b'=' | b'!' => (number.saturating_add(2), 0),
            b'*' | b'~' | b'>' => (0, number),
            b'%' | b'|' => (0, number.saturating_mul(2)),
            _ => (0, 0),
        };
        self.kind = None;
        self.contents = contents;
        self.elements = self.elements.saturating_add(elements);
        self.size = self.size.saturating_add(contents).saturating_add(elements.saturating_mul(ELEMENT_BYTES));
    }
}

impl AsyncRead for Bounded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        if !self.exceeded {
            ready!(Pin::new(&mut self.wire).poll_read(cx, buf))?;
            let Some(at) = self.meter.feed(&buf.filled()[start..]) else { return Poll::Ready(Ok(())) };
            self.exceeded = true;
            buf.set_filled(start + at);
            if at > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        Poll::Ready(Err(io::Error::other(Oversized { limit: self.meter.limit })))
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn exceeds(input: &str, chunk: usize) -> bool {
        let mut meter = Meter { limit: 200, ..Meter::default() };
        input.as_bytes().chunks(chunk).any(|bytes| meter.feed(bytes).is_some())
    }

    #[test]
    fn each_reply_is_measured_alone() {
        let replies = "+OK\r\n:9999\r\n$-1\r\n*-1\r\n*0\r\n$0\r\n\r\n*2\r\n*1\r\n$7\r\n$9999\r\n\r\n-ERR 9999\r\n%1\r\n_\r\n#t\r\n";
        for chunk in [1, 7, 10_000] {
            assert!(!exceeds(&replies.repeat(50), chunk));
        }
    }

    #[test]
    fn large_replies_are_refused_before_their_contents() {
        let string = format!("$70\r\n{}\r\n", "x".repeat(70));
        let parts = format!("*2\r\n{string}$70\r\n");
        let line = "+".repeat(201);
        for reply in ["$201\r\n", "*7\r\n", ">2\r\n%3\r\n", "$99999999999999999999999\r\n", &parts, &line] {
            assert!(exceeds(reply, 1) && exceeds(reply, 10_000), "{reply}");
        }
    }
}
