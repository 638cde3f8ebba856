//! The task of a session: it sends requests in order, matches their responses, pings and reconnects.
//!
//! A request is never sent twice. If its connection fails, it fails with an unknown outcome. Requests that are made
//! without a connection wait for the next one. A server that owes a response and is silent for one request timeout is
//! left for another.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::store_support::{Login as Password, Patience};
use leasehold_core::{BootTime, Clock};
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::config::Login;
use crate::conn::protocol::link::{Broken, Dialer, Link, Ticket, receive};
use crate::conn::protocol::servers::in_order;
use crate::conn::protocol::traffic::{Command, Traffic};
use crate::conn::protocol::wire::{Writer, op};
use crate::error::Error;

const MAX_PING_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after all servers have failed. It doubles up to the maximum, and is randomly shortened by up to half.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// It is short, because the session may be about to expire when a server returns.
const MAX_PAUSE: Duration = Duration::from_millis(400);

/// The state of a session, as far as the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionState {
    Connected,
    /// The client is reconnecting. The error is the last thing that went wrong.
    Disconnected(Error),
    Ended(Error),
}

impl SessionState {
    pub(crate) fn has_ended(self) -> bool {
        matches!(self, Self::Ended(_))
    }
}

pub(super) struct Driver {
    pub(super) dialer: Dialer,
    pub(super) ticket: Ticket,
    pub(super) detached: bool,
    pub(super) commands: mpsc::UnboundedReceiver<Command>,
    pub(super) state: watch::Sender<SessionState>,
    pub(super) last_received: BootTime,
}

impl Driver {
    /// Runs until the session ends, or `disconnect` is notified.
    pub(super) async fn run(mut self, link: Link, disconnect: Arc<Notify>) {
        let error = tokio::select! {
            error = self.keep_connected(link) => error,
            () = disconnect.notified() => Error::ClientClosed,
        };
        self.state.send_replace(SessionState::Ended(error));
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            if let Command::Request { responder, .. } = command {
                drop(responder.send(Err(error)));
            }
        }
    }

    /// Returns the error that ends the session.
    async fn keep_connected(&mut self, mut link: Link) -> Error {
        // The servers time the session, so a test's clock does not apply.
        let clock = Clock::system();
        loop {
            let mut traffic = Traffic::default();
            let server = link.server;
            let Err(broken) = self.serve(link, &mut traffic, &clock).await;
            let error = broken.error();
            if error.ends_session() {
                self.state.send_replace(SessionState::Ended(error));
                traffic.fail(error);
                return error;
            }
            self.dialer.servers[server].set_doubted(true);
            self.state.send_replace(SessionState::Disconnected(error));
            traffic.fail(if error == Error::Silent { error } else { Error::ConnectionLoss });
            // Only a server can say that the session has expired, but by then it is very likely.
            let left = self.last_received.after(self.ticket.timeout * 7 / 5).since(clock.now());
            match timeout(left, self.reconnect(&clock)).await.unwrap_or(Err(Error::SessionExpired)) {
                Ok(next) => link = next,
                Err(error) => return error,
            }
            self.state.send_replace(SessionState::Connected);
            // Dropping `traffic` wakes its watchers, which read their nodes again and set new watches.
        }
    }

    /// Tries one server at a time, because each server that sees the session takes it away from the others.
    async fn reconnect(&mut self, clock: &Clock) -> Result<Link, Error> {
        let mut pause = FIRST_PAUSE;
        let mut is_first_round = true;
        loop {
            let mut password = self.read_password().await;
            for server in in_order(&self.dialer.servers) {
                if self.detached && self.commands.is_closed() && self.commands.is_empty() {
                    return Err(Error::ClientClosed);
                }
                // The link may have become slow.
                let limit = self.dialer.patience() * if is_first_round { 1 } else { 2 };
                let limit = limit.min(self.ticket.max_silence());
                let started = clock.now();
                let error = match self.dialer.open(server, &mut self.ticket, limit).await {
                    Ok(link) => {
                        self.dialer.pace.record(clock.now().since(started) / self.dialer.exchanges());
                        return Ok(link);
                    }
                    Err(broken) => broken.error(),
                };
                if error == Error::SessionExpired {
                    return Err(error);
                }
                // The session lives on. Another server may know the password, or a new one may be on its way.
                if error == Error::AuthFailed {
                    self.state.send_replace(SessionState::Disconnected(error));
                    if let Some((password, source)) = password.take().zip(self.dialer.password.as_ref()) {
                        drop(password.refused(source));
                    }
                }
                // A server that is behind the client closes the connection without a word.
                let may_be_behind = error == Error::ConnectionLoss && !is_first_round;
                if may_be_behind && self.dialer.is_behind(server, self.ticket.zxid, limit).await {
                    return Err(Error::Rebuilt);
                }
            }
            sleep(pause.mul_f64(1.0 - fastrand::f64() / 2.0)).await;
            pause = (pause * 2).min(MAX_PAUSE);
            is_first_round = false;
        }
    }

    /// Gives the dialer the current SASL password.
    async fn read_password(&mut self) -> Option<Password> {
        let current =
            Password::current(self.dialer.password.as_ref()?, self.dialer.timeout / 2).await.ok()?;
        if let Some(Login::Sasl { user: _, password }) = &mut self.dialer.login {
            password.clone_from(&current.password);
        }
        Some(current)
    }

    /// Serves one connection until it fails, or the client is dropped and all responses have arrived.
    async fn serve(
        &mut self,
        link: Link,
        traffic: &mut Traffic,
        clock: &Clock,
    ) -> Result<Infallible, Broken> {
        let Link { stream, mut input, server: _ } = link;
        let (mut reader, mut writer) = tokio::io::split(stream);
        let ping_interval = (self.ticket.timeout * 3 / 20).min(MAX_PING_INTERVAL);
        let tick = (self.ticket.timeout / 20).min(self.dialer.timeout / 6).max(Duration::from_millis(1));
        let mut ticks = interval(tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_sent = clock.now();
        let mut flushed = true;
        let mut closing = false;
        self.last_received = last_sent;
        // For how long the server has owed a response and sent nothing. It is counted in ticks, so that a pause of
        // this process does not count.
        let mut silence: Option<Duration> = None;
        while !closing || traffic.is_waiting() {
            let writing = !flushed || !traffic.output.is_empty();
            tokio::select! {
                biased;
                received = receive(&mut reader, &mut input) => {
                    received?;
                    self.last_received = clock.now();
                    silence = None;
                    traffic.consume(&mut input, &mut self.ticket.zxid)?;
                }
                sent = send(&mut writer, &mut traffic.output), if writing => {
                    flushed = sent?;
                    last_sent = clock.now();
                }
                _ = ticks.tick() => {
                    silence = traffic.is_waiting().then(|| silence.map_or(Duration::ZERO, |so_far| so_far + tick));
                    let limit = self.dialer.patience().min(self.ticket.max_silence());
                    if silence >= Some(limit) {
                        // The server may only be slow, which the next connection needs to know.
                        let patience = self.dialer.pace.patience.clone();
                        let sent = Patience::now() - limit;
                        let answered = async move { reader.read_u8().await.is_ok() };
                        tokio::spawn(async move { patience.record_late(sent, answered).await });
                        return Err(Error::Silent.into());
                    }
                    if !writing && clock.now().since(last_sent) >= ping_interval {
                        traffic.ping();
                    }
                }
                command = self.commands.recv(), if !closing => {
                    closing = command.is_none();
                    if closing && !self.detached {
                        traffic.push(op::CLOSE_SESSION, &Writer::default(), None);
                    }
                    // Send all that are ready in one write.
                    let ready = std::iter::from_fn(|| self.commands.try_recv().ok());
                    command.into_iter().chain(ready).for_each(|command| traffic.accept(command));
                }
            }
        }
        Err(Error::ClientClosed.into())
    }
}

impl Drop for Driver {
    /// Ends the session for its client if the runtime shuts down.
    fn drop(&mut self) {
        if !self.state.borrow().has_ended() {
            self.state.send_replace(SessionState::Ended(Error::ClientClosed));
        }
    }
}

/// Writes a part of `output`, or flushes if it is empty. Returns whether it flushed. Nothing is lost if this is
/// cancelled.
async fn send(to: &mut (impl AsyncWrite + Unpin), output: &mut Vec<u8>) -> Result<bool, Broken> {
    if output.is_empty() {
        to.flush().await?;
        return Ok(true);
    }
    match to.write(output).await? {
        0 => return Err(Error::ConnectionLoss.into()),
        written => {
            output.drain(..written);
        }
    }
    Ok(false)
}
