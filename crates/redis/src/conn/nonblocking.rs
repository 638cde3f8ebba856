//! The borrowed socket of an async caller, who writes the request. The engine's thread reads the reply.

use std::io;
use std::time::Duration;

use redis::{Cmd, Value};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use crate::conn::lender::{MAX_REPLY_BYTES, Socket, Stream, replaced};
use crate::error::{Failure, Result};
use crate::schema::script::Script;

/// How long after a request the socket is polled without sleeping. A server on the same host replies within this time,
/// and putting the thread to sleep and waking it would add half as much again.
const BUSY_POLL: Duration = Duration::from_micros(100);
/// The most requests that go without busy polling after it has missed a reply.
const MAX_SKIPS: u32 = 1024;

/// A socket that is registered with the engine's runtime.
pub(crate) struct NonBlocking {
    socket: TcpStream,
    busy_poll: BusyPoll,
}

/// Backs off from busy polling while replies come too late for it, as they do from another host.
#[derive(Debug, Default)]
struct BusyPoll {
    /// The number of requests to skip after the latest miss, and how many of them are left.
    skips: u32,
    left: u32,
}

impl BusyPoll {
    /// Calls `poll` if it is due, which returns whether the reply came in time.
    fn run(&mut self, poll: impl FnOnce() -> bool) {
        if let Some(left) = self.left.checked_sub(1) {
            self.left = left;
            return;
        }
        self.skips = if poll() { 0 } else { (2 * self.skips).clamp(1, MAX_SKIPS) };
        self.left = self.skips;
    }
}

impl Stream for NonBlocking {
    async fn prepare(socket: std::net::TcpStream) -> io::Result<Self> {
        let stream = TcpStream::from_std(socket)?;
        // `try_write` fails until the runtime has seen the socket writable.
        stream.writable().await?;
        Ok(Self { socket: stream, busy_poll: BusyPoll::default() })
    }
}

impl Socket<NonBlocking> {
    /// Writes a request, on any thread. The socket must not be used again after an error.
    pub(crate) fn send(&mut self, command: &Cmd) -> Result<()> {
        self.last_used = self.clock.now();
        self.request.clear();
        command.write_packed_command(&mut self.request);
        // The server does not execute an incomplete request.
        match self.stream.socket.try_write(&self.request) {
            Ok(written) if written == self.request.len() => Ok(()),
            Ok(_) => Err(Failure::from(io::Error::from(io::ErrorKind::WriteZero)).not_executed()),
            Err(error) => Err(Failure::from(error).not_executed()),
        }
    }

    /// Reads the reply to a script call that was [sent](Self::send). The socket must not be used again after an error.
    pub(crate) async fn receive(&mut self, script: &Script, call: &Cmd, timeout: Duration) -> Result<Value> {
        let conn = self.conn.upgrade().ok_or_else(replaced)?;
        self.poll_briefly();
        let reply = async {
            match self.read().await {
                Err(failure) if failure.is("NOSCRIPT") => {
                    self.send(&script.with_source(call))?;
                    self.read().await
                }
                reply => reply,
            }
        };
        let reply = tokio::select! {
            biased;
            () = conn.superseded() => Err(replaced()),
            reply = tokio::time::timeout(timeout, reply) => {
                reply.unwrap_or_else(|elapsed| Err(Failure::from(io::Error::from(elapsed)).unknown()))
            }
        }?;
        self.check_current().map(|()| reply)
    }

    fn poll_briefly(&mut self) {
        let (NonBlocking { socket, busy_poll }, until) = (&mut self.stream, self.last_used.after(BUSY_POLL));
        let is_silent =
            || poll(&mut [PollFd::new(socket, PollFlags::IN)], Some(&Timespec::default())) == Ok(0);
        busy_poll.run(|| {
            while is_silent() {
                if self.clock.now() >= until {
                    return false;
                }
            }
            true
        });
    }

    async fn read(&mut self) -> Result<Value> {
        let mut reader = (&mut self.stream.socket).take(MAX_REPLY_BYTES);
        let reply = redis::parse_redis_value_async(&mut Default::default(), &mut reader).await;
        Ok(reply.map_err(|error| Failure::from(error).unknown())?.extract_error()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn polls(busy_poll: &mut BusyPoll, requests: u32, in_time: bool) -> u32 {
        let mut count = 0;
        for _ in 0..requests {
            busy_poll.run(|| {
                count += 1;
                in_time
            });
        }
        count
    }

    #[test]
    fn busy_polling_backs_off_from_a_distant_server_and_recovers() {
        let mut busy_poll = BusyPoll::default();
        assert_eq!(polls(&mut busy_poll, 100, true), 100);
        assert_eq!(polls(&mut busy_poll, 10_000, false), 19);
        polls(&mut busy_poll, MAX_SKIPS + 1, true);
        assert_eq!(polls(&mut busy_poll, 100, true), 100);
    }
}
