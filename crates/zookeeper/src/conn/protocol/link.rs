//! Opens a connection to one server: TLS, the session handshake and the login.

use std::io;
use std::time::Duration;

use leasehold_core::store_support::TlsClient;
use leasehold_core::{Endpoint, StoreErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::config::Login;
use crate::conn::protocol::digest::{Answer, URI};
use crate::conn::protocol::wire::{Reader, Reply, Writer, op, xid};
use crate::conn::tls::{connect_tls, tls_failure};
use crate::error::{Error, Failure};

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The properties of a new session.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SessionOptions {
    /// The session timeout to ask for.
    pub(crate) timeout: Duration,
    /// Whether the session is left to expire when its client is dropped, instead of being closed.
    pub(crate) detached: bool,
}

impl Default for SessionOptions {
    fn default() -> Self {
        Self { timeout: Duration::from_secs(6), detached: false }
    }
}

/// What a server needs to create a session, or to continue it.
pub(super) struct Ticket {
    /// Zero until the session exists.
    pub(super) id: i64,
    password: Vec<u8>,
    pub(super) timeout: Duration,
    /// The last transaction seen. A server that is behind it refuses the connection.
    pub(super) zxid: i64,
}

impl Ticket {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { id: 0, password: vec![0; 16], timeout, zxid: 0 }
    }

    /// Returns how long a server may stay silent. That leaves time to try another before the session expires.
    pub(super) fn max_silence(&self) -> Duration {
        self.timeout * 2 / 5
    }
}

/// Why a connection failed.
pub(super) enum Broken {
    Protocol(Error),
    Io(io::Error),
    Local(Failure),
}

impl Broken {
    /// Returns the error that ends the session, if this is one.
    pub(super) fn fatal(&self) -> Option<Error> {
        match self {
            Self::Protocol(error) if error.ends_session() => Some(*error),
            _ => None,
        }
    }
}

impl From<Error> for Broken {
    fn from(error: Error) -> Self {
        Self::Protocol(error)
    }
}

impl From<io::Error> for Broken {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// A connection with its buffers.
pub(super) struct Link {
    pub(super) stream: Box<dyn Stream>,
    pub(super) input: Vec<u8>,
}

impl Link {
    /// Sends `output`, and returns the next message.
    async fn exchange(&mut self, output: &[u8], limit: Duration) -> Result<Vec<u8>, Broken> {
        let exchange = async {
            // After a failed write, the read says why: TLS 1.3 rejects a client only after its handshake.
            drop(self.stream.write_all(output).await);
            drop(self.stream.flush().await);
            loop {
                if let Some(frame) = Reader(&self.input).frame()?.map(<[u8]>::to_vec) {
                    self.input.drain(..size_of::<i32>() + frame.len());
                    return Ok(frame);
                }
                receive(&mut self.stream, &mut self.input).await?;
            }
        };
        timeout(limit, exchange).await.map_err(|_| Error::ConnectionLoss)?
    }

    /// Like `exchange`, but returns the body of a successful response.
    async fn request(&mut self, output: &[u8], limit: Duration) -> Result<Vec<u8>, Broken> {
        Ok(Reply::parse(&self.exchange(output, limit).await?)?.body?.to_vec())
    }
}

/// Appends at least one byte to `input`. Nothing is lost if this is cancelled.
pub(super) async fn receive(from: &mut (impl AsyncRead + Unpin), input: &mut Vec<u8>) -> Result<(), Broken> {
    input.reserve(4096);
    if from.read_buf(input).await? == 0 { Err(Error::ConnectionLoss.into()) } else { Ok(()) }
}

/// The servers of a session, and how to log in to them.
#[derive(Clone)]
pub(crate) struct Dialer {
    pub(crate) servers: Vec<Endpoint>,
    pub(crate) tls: Option<TlsClient>,
    pub(crate) login: Option<Login>,
    /// The request timeout. For a new session, each server may use at least its share of it.
    pub(crate) timeout: Duration,
}

impl Dialer {
    /// Returns the servers in a random order.
    pub(super) fn shuffled(&self) -> Vec<&Endpoint> {
        let mut servers: Vec<_> = self.servers.iter().collect();
        fastrand::shuffle(&mut servers);
        servers
    }

    /// Creates a session on the first server that accepts one. Tries each server once.
    pub(super) async fn create(&self, ticket: &mut Ticket) -> Result<Link, Failure> {
        let mut reported = Failure::from(Error::NoHosts);
        for server in self.shuffled() {
            let failure = match self.open(server, ticket).await {
                Ok(link) => return Ok(link),
                Err(Broken::Protocol(error)) if error.ends_session() => return Err(error.into()),
                Err(Broken::Io(error)) if self.tls.is_some() => tls_failure(server, error),
                Err(Broken::Local(failure)) => failure,
                Err(_) => continue,
            };
            // One server that is down must not hide that the others refuse this client.
            if reported.kind() != StoreErrorKind::Denied {
                reported = failure;
            }
        }
        Err(reported)
    }

    /// Connects to one server, and creates or continues the ticket's session there.
    pub(super) async fn open(&self, server: &Endpoint, ticket: &mut Ticket) -> Result<Link, Broken> {
        let share =
            if ticket.id == 0 { self.timeout.div_f64(self.servers.len() as f64) } else { Duration::ZERO };
        let limit = ticket.max_silence().max(share);
        let stream = timeout(limit, self.connect(server)).await;
        let mut link = Link { stream: stream.map_err(|_| Error::ConnectionLoss)??, input: Vec::new() };
        let millis = ticket.timeout.as_millis().try_into().unwrap_or(i32::MAX);
        let mut output = Vec::new();
        // The protocol version comes first. The last field refuses a read-only server.
        let hello = Writer::default().int(0).long(ticket.zxid).int(millis).long(ticket.id);
        hello.bytes(&ticket.password).flag(false).frame(&[], &mut output);
        match &self.login {
            Some(Login::Digest(login)) => {
                let body = Writer::default().int(0).bytes("digest").bytes(login.expose());
                body.frame(&[xid::AUTH, op::AUTH], &mut output);
            }
            Some(Login::Sasl { .. }) => output.extend(sasl_request("")),
            None => {}
        }
        accept_session(&link.exchange(&output, limit).await?, ticket)?;
        let limit = ticket.max_silence().max(share);
        if let Some(Login::Sasl { user, password }) = &self.login {
            finish_sasl(&mut link, user, password.expose(), limit).await?;
        }
        // A server that requires a login says so only in response to another request.
        output.clear();
        Writer::default().frame(&[xid::PING, op::PING], &mut output);
        link.request(&output, limit).await?;
        if let Some(Login::Digest(_)) = self.login {
            // That was the response to the login, and this is the ping's.
            link.request(&[], limit).await?;
        }
        Ok(link)
    }

    async fn connect(&self, server: &Endpoint) -> Result<Box<dyn Stream>, Broken> {
        if let Some(tls) = &self.tls {
            return Ok(Box::new(Box::pin(connect_tls(server, tls)).await.map_err(Broken::Local)?));
        }
        let stream = TcpStream::connect(server.to_string()).await?;
        stream.set_nodelay(true)?;
        Ok(Box::new(stream))
    }
}

fn accept_session(response: &[u8], ticket: &mut Ticket) -> Result<(), Error> {
    let mut reader = Reader(response);
    let (version, millis, id, password) = (reader.int()?, reader.int()?, reader.long()?, reader.bytes()?);
    if id == 0 || millis <= 0 {
        return Err(Error::SessionExpired);
    }
    let read_only = reader.flag() == Ok(true);
    if version != 0 || read_only || (ticket.id != 0 && ticket.id != id) {
        return Err(Error::Malformed);
    }
    (ticket.id, ticket.password) = (id, password.to_vec());
    ticket.timeout = Duration::from_millis(millis.unsigned_abs().into());
    Ok(())
}

fn sasl_request(token: &str) -> Vec<u8> {
    let mut output = Vec::new();
    Writer::default().bytes(token).frame(&[0, op::SASL], &mut output);
    output
}

/// Reads the server's challenge and answers it. A server that has no SASL users, or that admits clients whose login
/// failed, sends no token, and the session continues without a login.
async fn finish_sasl(link: &mut Link, user: &str, password: &str, limit: Duration) -> Result<(), Broken> {
    let response = link.request(&[], limit).await?;
    let challenge = Reader(&response).bytes()?;
    if challenge.is_empty() {
        return Ok(());
    }
    let mut random = [0; 16];
    getrandom::fill(&mut random).map_err(|error| io::Error::other(error.to_string()))?;
    let answer =
        Answer::new(challenge, user, password, URI, &format!("{:032x}", u128::from_ne_bytes(random)))?;
    let response = link.request(&sasl_request(&answer.message), limit).await?;
    match Reader(&response).bytes()? {
        [] => Ok(()),
        proof => Ok(answer.verify(proof)?),
    }
}
