//! A blocking socket to the server of an existing connection, which one caller at a time can borrow.
//!
//! It has no handshake of its own beyond the login. It is used only if it reaches the same server process as that
//! connection, and only while that connection is usable.

use std::io::{self, Read, Write as _};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, StoreErrorKind};
use redis::{Cmd, Parser, Value};

use crate::conn::link::{Connection, MAX_UNCHECKED_IDLE};
use crate::error::{Failure, Result};
use crate::schema::keys::KeyRule;
use crate::schema::script::Script;

/// The number of requests without a long pause after which a socket is opened. A short program never gets there.
const REQUESTS_TO_OPEN: u32 = 16;
/// The same after a socket has failed, so that a lasting fault does not cause a stream of connections.
const REQUESTS_TO_REOPEN: u32 = 256;
/// The limit on a reply. Those of grants and releases have a few bytes.
const MAX_REPLY_BYTES: u64 = 64 << 10;

/// Keeps the socket between requests, and decides when to open one.
#[derive(Debug)]
pub(crate) struct Lender {
    /// A forked child must not share the socket, or touch a mutex that may have been locked when it was copied.
    process: u32,
    is_wanted: AtomicBool,
    slot: Mutex<Slot>,
}

#[derive(Debug)]
enum Slot {
    /// A socket is opened after `left` more requests.
    Empty {
        left: u32,
        latest: BootTime,
    },
    Idle(Box<Socket>),
    /// The socket is in use or being opened.
    Busy,
}

impl Slot {
    fn empty() -> Self {
        Self::Empty { left: REQUESTS_TO_OPEN, latest: BootTime::default() }
    }
}

impl Default for Lender {
    fn default() -> Self {
        Self {
            process: std::process::id(),
            is_wanted: AtomicBool::new(false),
            slot: Mutex::new(Slot::empty()),
        }
    }
}

impl Lender {
    /// Lends the socket if it is open and idle. The caller must then call [`put_back`](Self::put_back).
    pub(crate) fn take(&self, now: BootTime) -> Option<Box<Socket>> {
        if std::process::id() != self.process {
            return None;
        }
        let mut slot = self.slot();
        match std::mem::replace(&mut *slot, Slot::Busy) {
            // A proxy may have silently dropped an idle connection.
            Slot::Idle(socket) if now.since(socket.last_used) < MAX_UNCHECKED_IDLE && socket.is_current() => {
                return Some(socket);
            }
            Slot::Idle(_) => *slot = Slot::empty(),
            Slot::Empty { left, latest } => {
                let left = if now.since(latest) < MAX_UNCHECKED_IDLE { left } else { REQUESTS_TO_OPEN };
                self.is_wanted.store(left <= 1, Ordering::Relaxed);
                *slot = Slot::Empty { left: left.saturating_sub(1), latest: now };
            }
            Slot::Busy => {}
        }
        None
    }

    /// Returns whether the caller should open a socket, and then call [`put_back`](Self::put_back).
    pub(crate) fn should_open(&self) -> bool {
        if !self.is_wanted.load(Ordering::Relaxed) {
            return false;
        }
        let mut slot = self.slot();
        let is_wanted = self.is_wanted.swap(false, Ordering::Relaxed);
        if is_wanted {
            *slot = Slot::Busy;
        }
        is_wanted
    }

    /// Ends a loan or an attempt to open a socket. Drops the socket if the store has been closed since.
    pub(crate) fn put_back(&self, socket: Option<Box<Socket>>, now: BootTime) {
        let mut slot = self.slot();
        if matches!(*slot, Slot::Busy) {
            *slot = socket.map_or(Slot::Empty { left: REQUESTS_TO_REOPEN, latest: now }, Slot::Idle);
        }
    }

    /// Closes the socket, at once or when its borrower is done.
    pub(crate) fn close(&self) {
        let mut slot = self.slot();
        self.is_wanted.store(false, Ordering::Relaxed);
        *slot = Slot::empty();
    }

    fn slot(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An open socket that has logged in.
pub(crate) struct Socket {
    /// It may be a Unix socket, for which reads, writes and timeouts are the same system calls.
    stream: TcpStream,
    conn: Weak<Connection>,
    pub(crate) rule: KeyRule,
    clock: Clock,
    last_used: BootTime,
    /// The timeout that is set on the stream.
    timeout: Duration,
    request: Vec<u8>,
    parser: Parser,
}

impl Socket {
    /// Returns whether a socket can be opened beside this connection.
    pub(crate) fn suits(conn: &Connection) -> bool {
        conn.run_id.is_some() && !conn.safe_key_rule().is_sharded()
    }

    /// Opens a socket to the server of `conn`. Returns `None` if that fails or another server answers.
    pub(crate) async fn open(conn: &Arc<Connection>, clock: &Clock) -> Option<Box<Self>> {
        let (socket, run_id) = conn.connector().open_blocking().await.ok()?;
        if run_id.is_none() || run_id != conn.run_id {
            return None;
        }
        let stream = TcpStream::from(socket);
        stream.set_nonblocking(false).ok()?;
        Some(Box::new(Self {
            stream,
            conn: Arc::downgrade(conn),
            rule: conn.safe_key_rule(),
            clock: clock.clone(),
            last_used: clock.now(),
            timeout: Duration::MAX,
            request: Vec::new(),
            parser: Parser::new(),
        }))
    }

    fn is_current(&self) -> bool {
        self.conn.upgrade().is_some_and(|conn| conn.is_usable())
    }

    /// Runs a script. The socket must not be used again after an error.
    pub(crate) fn run(&mut self, script: &Script, call: &Cmd, timeout: Duration) -> Result<Value> {
        if timeout != self.timeout {
            let set =
                self.stream.set_read_timeout(Some(timeout)).and(self.stream.set_write_timeout(Some(timeout)));
            set.map_err(|error| Failure::from(error).not_executed())?;
            self.timeout = timeout;
        }
        self.last_used = self.clock.now();
        let deadline = self.last_used.after(timeout);
        let reply = match self.call(call, deadline) {
            Err(failure) if failure.is("NOSCRIPT") => self.call(&script.with_source(call), deadline),
            reply => reply,
        }?;
        if !self.is_current() {
            // After a failover, a response from the old master proves nothing.
            let message = "the connection to the server was replaced during the request";
            return Err(Failure::new(StoreErrorKind::Unavailable, message).help("try again").unknown());
        }
        Ok(reply)
    }

    fn call(&mut self, command: &Cmd, deadline: BootTime) -> Result<Value> {
        self.request.clear();
        command.write_packed_command(&mut self.request);
        // The server does not execute an incomplete request.
        self.stream.write_all(&self.request).map_err(|error| Failure::from(error).not_executed())?;
        let reader = ReadUntil { stream: &self.stream, clock: &self.clock, deadline, has_read: false };
        let reply = self.parser.parse_value(reader.take(MAX_REPLY_BYTES));
        Ok(reply.map_err(|error| Failure::from(error).unknown())?.extract_error()?)
    }
}

impl std::fmt::Debug for Socket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Socket").field("stream", &self.stream).finish_non_exhaustive()
    }
}

/// Reads one reply. The stream's timeout starts again after a signal or a part of the reply, so it needs a deadline too.
struct ReadUntil<'a> {
    stream: &'a TcpStream,
    clock: &'a Clock,
    deadline: BootTime,
    has_read: bool,
}

impl Read for ReadUntil<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !std::mem::replace(&mut self.has_read, true) || self.clock.now() < self.deadline {
            match self.stream.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                read => return read,
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wants_socket(lender: &Lender, pause: Duration) -> bool {
        for request in 0..2 * REQUESTS_TO_OPEN {
            assert!(lender.take(BootTime::default().after(request * pause)).is_none());
        }
        lender.should_open()
    }

    #[test]
    fn only_frequent_requests_of_the_same_process_count() {
        assert!(wants_socket(&Lender::default(), Duration::ZERO));
        assert!(!wants_socket(&Lender::default(), MAX_UNCHECKED_IDLE));
        let inherited = Lender { process: std::process::id() + 1, ..Lender::default() };
        assert!(!wants_socket(&inherited, Duration::ZERO));
    }
}
