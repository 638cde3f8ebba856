//! The borrowed socket of a blocking caller, who writes the request and reads the reply.

use std::io::{self, Read, Write as _};
use std::net::TcpStream;
use std::sync::{Arc, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, StoreErrorKind};
use redis::{Cmd, Parser, Value};

use crate::conn::link::Connection;
use crate::error::{Failure, Result};
use crate::schema::keys::KeyRule;
use crate::schema::script::Script;

/// The limit on a reply. Those of grants and releases have a few bytes.
const MAX_REPLY_BYTES: u64 = 64 << 10;

/// An open socket that has logged in.
pub(crate) struct Socket {
    /// It may be a Unix socket, for which reads, writes and timeouts are the same system calls.
    stream: TcpStream,
    /// The timeout that is set on the stream.
    timeout: Duration,
    parser: Parser,
    conn: Weak<Connection>,
    pub(crate) rule: KeyRule,
    clock: Clock,
    pub(super) last_used: BootTime,
    /// The buffer for encoding a request.
    request: Vec<u8>,
}

impl Socket {
    /// Opens a socket to the server of `conn`. Returns `None` if the server has shards, if opening fails, or if another
    /// server answers.
    pub(crate) async fn open(conn: &Arc<Connection>, clock: &Clock) -> Option<Box<Self>> {
        if conn.run_id.is_none() || conn.safe_key_rule().is_sharded() {
            return None;
        }
        let (socket, run_id) = conn.connector().open_plain().await.ok()?;
        if run_id != conn.run_id {
            return None;
        }
        let stream = TcpStream::from(socket);
        stream.set_nonblocking(false).ok()?;
        Some(Box::new(Self {
            stream,
            timeout: Duration::MAX,
            parser: Parser::new(),
            conn: Arc::downgrade(conn),
            rule: conn.safe_key_rule(),
            clock: clock.clone(),
            last_used: clock.now(),
            request: Vec::new(),
        }))
    }

    pub(super) fn is_current(&self) -> bool {
        self.conn.upgrade().is_some_and(|conn| conn.is_usable())
    }

    /// Runs a script. The socket must not be used again after an error.
    pub(crate) fn run(&mut self, script: &Script, call: &Cmd, timeout: Duration) -> Result<Value> {
        if timeout != self.timeout {
            let socket = &self.stream;
            let set = socket.set_read_timeout(Some(timeout)).and(socket.set_write_timeout(Some(timeout)));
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
        let (socket, parser) = (&mut self.stream, &mut self.parser);
        // The server does not execute an incomplete request.
        socket.write_all(&self.request).map_err(|error| Failure::from(error).not_executed())?;
        let reader = ReadUntil { stream: socket, clock: &self.clock, deadline, has_read: false };
        let reply = parser.parse_value(reader.take(MAX_REPLY_BYTES));
        Ok(reply.map_err(|error| Failure::from(error).unknown())?.extract_error()?)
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
