//! The borrowed socket of a blocking caller, who writes the request and reads the reply.

use std::io::{self, Read, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use redis::{Cmd, Parser, Value};

use crate::conn::lender::{MAX_REPLY_BYTES, Socket, Stream};
use crate::error::{Failure, Result};
use crate::schema::script::Script;

pub(crate) struct Blocking {
    socket: TcpStream,
    /// The timeout that is set on the socket.
    timeout: Duration,
    parser: Parser,
}

impl Stream for Blocking {
    async fn prepare(socket: TcpStream) -> io::Result<Self> {
        socket.set_nonblocking(false)?;
        Ok(Self { socket, timeout: Duration::MAX, parser: Parser::new() })
    }
}

impl Socket<Blocking> {
    /// Runs a script. The socket must not be used again after an error.
    pub(crate) fn run(&mut self, script: &Script, call: &Cmd, timeout: Duration) -> Result<Value> {
        if timeout != self.stream.timeout {
            let socket = &self.stream.socket;
            let set = socket.set_read_timeout(Some(timeout)).and(socket.set_write_timeout(Some(timeout)));
            set.map_err(|error| Failure::from(error).not_executed())?;
            self.stream.timeout = timeout;
        }
        self.last_used = self.clock.now();
        let deadline = self.last_used.after(timeout);
        let reply = match self.call(call, deadline) {
            Err(failure) if failure.is("NOSCRIPT") => self.call(&script.with_source(call), deadline),
            reply => reply,
        }?;
        self.check_current().map(|()| reply)
    }

    fn call(&mut self, command: &Cmd, deadline: BootTime) -> Result<Value> {
        self.request.clear();
        command.write_packed_command(&mut self.request);
        let Blocking { socket, parser, .. } = &mut self.stream;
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
