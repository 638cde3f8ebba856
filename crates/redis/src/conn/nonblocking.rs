//! The borrowed socket of an async caller, who writes the request. The engine's thread reads the reply.

use std::io;
use std::time::Duration;

use redis::{Cmd, Value};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

use crate::conn::lender::{MAX_REPLY_BYTES, Socket, Stream, replaced};
use crate::error::{Failure, Result};
use crate::schema::script::Script;

/// A socket that is registered with the engine's runtime.
pub(crate) struct NonBlocking(TcpStream);

impl Stream for NonBlocking {
    async fn prepare(socket: std::net::TcpStream) -> io::Result<Self> {
        let stream = TcpStream::from_std(socket)?;
        // `try_write` fails until the runtime has seen the socket writable.
        stream.writable().await?;
        Ok(Self(stream))
    }
}

impl Socket<NonBlocking> {
    /// Writes a request, on any thread. The socket must not be used again after an error.
    pub(crate) fn send(&mut self, command: &Cmd) -> Result<()> {
        self.last_used = self.clock.now();
        self.request.clear();
        command.write_packed_command(&mut self.request);
        // The server does not execute an incomplete request.
        match self.stream.0.try_write(&self.request) {
            Ok(written) if written == self.request.len() => Ok(()),
            Ok(_) => Err(Failure::from(io::Error::from(io::ErrorKind::WriteZero)).not_executed()),
            Err(error) => Err(Failure::from(error).not_executed()),
        }
    }

    /// Reads the reply to a script call that was [sent](Self::send). The socket must not be used again after an error.
    pub(crate) async fn receive(&mut self, script: &Script, call: &Cmd, timeout: Duration) -> Result<Value> {
        let conn = self.conn.upgrade().ok_or_else(replaced)?;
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

    async fn read(&mut self) -> Result<Value> {
        let mut reader = (&mut self.stream.0).take(MAX_REPLY_BYTES);
        let reply = redis::parse_redis_value_async(&mut Default::default(), &mut reader).await;
        Ok(reply.map_err(|error| Failure::from(error).unknown())?.extract_error()?)
    }
}
