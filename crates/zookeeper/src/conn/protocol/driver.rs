//! The task of a session: it sends requests in order, matches their responses, pings and reconnects.
//!
//! A request is never sent twice. If its connection fails, it fails with an unknown outcome. Requests that are made
//! without a connection wait for the next one.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::conn::protocol::link::{Broken, Dialer, Link, Ticket, receive};
use crate::conn::protocol::watches::{Key, Watches};
use crate::conn::protocol::wire::{Reader, Reply, Writer, op, xid};
use crate::error::Error;

const MAX_PING_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after all servers have failed. It doubles up to the maximum, and is randomly shortened by up to half.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The state of a session, as far as the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionState {
    Connected,
    Disconnected,
    Ended(Error),
}

impl SessionState {
    pub(crate) fn has_ended(self) -> bool {
        matches!(self, Self::Ended(_))
    }
}

type Responder = oneshot::Sender<Result<Vec<u8>, Error>>;

pub(super) enum Command {
    Request {
        op: i32,
        body: Writer,
        watch: Option<(Key, oneshot::Sender<()>)>,
        responder: Responder,
    },
    /// A watcher was dropped.
    Unwatch(Key),
}

pub(super) struct Driver {
    pub(super) dialer: Dialer,
    pub(super) ticket: Ticket,
    pub(super) detached: bool,
    pub(super) commands: mpsc::UnboundedReceiver<Command>,
    pub(super) state: watch::Sender<SessionState>,
}

impl Driver {
    pub(super) async fn run(mut self, mut link: Link) {
        // The servers time the session, so a test's clock does not apply.
        let clock = Clock::system();
        let error = loop {
            let mut traffic = Traffic::new(clock.now());
            let Err(broken) = self.serve(link, &mut traffic, &clock).await;
            let fatal = broken.fatal();
            self.state.send_replace(fatal.map_or(SessionState::Disconnected, SessionState::Ended));
            for responder in traffic.in_flight.drain(..).flatten() {
                drop(responder.send(Err(fatal.unwrap_or(Error::ConnectionLoss))));
            }
            if let Some(error) = fatal {
                break error;
            }
            // Only a server can say that the session has expired, but by then it is very likely.
            let left = traffic.last_received.after(self.ticket.timeout * 7 / 5).since(clock.now());
            match timeout(left, self.reconnect()).await.unwrap_or(Err(Error::SessionExpired)) {
                Ok(next) => link = next,
                Err(error) => {
                    self.state.send_replace(SessionState::Ended(error));
                    break error;
                }
            }
            self.state.send_replace(SessionState::Connected);
            // Dropping `traffic` wakes its watchers, which read their nodes again and set new watches.
        };
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            if let Command::Request { responder, .. } = command {
                drop(responder.send(Err(error)));
            }
        }
    }

    async fn reconnect(&mut self) -> Result<Link, Error> {
        let mut pause = FIRST_PAUSE;
        loop {
            for server in self.dialer.shuffled() {
                if self.detached && self.commands.is_closed() && self.commands.is_empty() {
                    return Err(Error::ClientClosed);
                }
                match self.dialer.open(server, &mut self.ticket).await {
                    Ok(link) => return Ok(link),
                    Err(broken) => broken.fatal().map_or(Ok(()), Err)?,
                }
            }
            sleep(pause.mul_f64(1.0 - fastrand::f64() / 2.0)).await;
            pause = (pause * 2).min(MAX_PAUSE);
        }
    }

    /// Serves one connection until it fails, or the client is dropped and all responses have arrived.
    async fn serve(
        &mut self,
        link: Link,
        traffic: &mut Traffic,
        clock: &Clock,
    ) -> Result<Infallible, Broken> {
        let Link { stream, mut input } = link;
        let (mut reader, mut writer) = tokio::io::split(stream);
        let tick = (self.ticket.timeout / 20).max(Duration::from_millis(1));
        let mut ticks = interval(tick);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut last_sent, mut flushed, mut closing) = (clock.now(), true, false);
        while !(closing && traffic.in_flight.is_empty()) {
            let writing = !flushed || !traffic.output.is_empty();
            tokio::select! {
                biased;
                received = receive(&mut reader, &mut input) => {
                    received?;
                    traffic.last_received = clock.now();
                    let mut unread = Reader(&input);
                    while let Some(frame) = unread.frame()? {
                        traffic.handle(&Reply::parse(frame)?, &mut self.ticket.zxid)?;
                    }
                    input.drain(..input.len() - unread.0.len());
                }
                sent = send(&mut writer, &mut traffic.output), if writing => {
                    (flushed, last_sent) = (sent?, clock.now());
                }
                _ = ticks.tick() => {
                    let now = clock.now();
                    if now.since(traffic.last_received) >= self.ticket.max_silence() {
                        return Err(Error::ConnectionLoss.into());
                    }
                    if !writing && now.since(last_sent) >= (tick * 3).min(MAX_PING_INTERVAL) {
                        Writer::default().frame(&[xid::PING, op::PING], &mut traffic.output);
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
        written => drop(output.drain(..written)),
    }
    Ok(false)
}

/// The requests and watches of one connection. A server responds in the order of the requests.
struct Traffic {
    output: Vec<u8>,
    in_flight: VecDeque<Option<Responder>>,
    /// The number of responses so far, which is also the number of the first request in flight.
    answered: u64,
    watches: Watches,
    last_received: BootTime,
}

impl Traffic {
    fn new(now: BootTime) -> Self {
        let (output, in_flight, watches) = Default::default();
        Self { output, in_flight, answered: 0, watches, last_received: now }
    }

    fn accept(&mut self, command: Command) {
        match command {
            Command::Request { op, body, watch, responder } => {
                let number = self.push(op, &body, Some(responder));
                if let Some((key, watcher)) = watch {
                    self.watches.add(key, number, watcher);
                }
            }
            Command::Unwatch(key) => {
                if self.watches.prune(&key) {
                    self.push(op::REMOVE_WATCHES, &Writer::default().bytes(&key.1).int(key.0 as i32), None);
                }
            }
        }
    }

    /// Queues a request, and returns its number.
    fn push(&mut self, op: i32, body: &Writer, responder: Option<Responder>) -> u64 {
        let number = self.answered + self.in_flight.len() as u64;
        body.frame(&[xid_of(number), op], &mut self.output);
        self.in_flight.push_back(responder);
        number
    }

    fn handle(&mut self, reply: &Reply<'_>, zxid: &mut i64) -> Result<(), Error> {
        match reply.xid {
            xid::PING => {}
            xid::EVENT => {
                let mut event = Reader(reply.body?);
                let (event_type, _state, path) = (event.int()?, event.int()?, event.text()?);
                self.watches.fire(event_type, &path, self.answered);
            }
            xid if xid == xid_of(self.answered) => {
                let responder = self.in_flight.pop_front().ok_or(Error::Malformed)?;
                self.answered += 1;
                *zxid = reply.zxid.max(*zxid);
                if let Some(responder) = responder {
                    drop(responder.send(reply.body.map(<[u8]>::to_vec)));
                }
            }
            _ => return Err(Error::Malformed),
        }
        Ok(())
    }
}

/// Returns the id of a request. It wraps around without reaching the reserved ids, which are negative.
fn xid_of(number: u64) -> i32 {
    (number % i32::MAX as u64) as i32 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_stay_positive() {
        let last = i32::MAX as u64 - 1;
        assert_eq!([0, last, last + 1].map(xid_of), [1, i32::MAX, 1]);
    }

    #[test]
    fn response_out_of_order_fails_the_connection() {
        let (mut traffic, mut zxid) = (Traffic::new(BootTime::from_nanos(0)), 0);
        for _ in 0..2 {
            traffic.push(op::SYNC, &Writer::default(), None);
        }
        let mut handle = |xid| traffic.handle(&Reply { xid, zxid: 9, body: Ok(&[]) }, &mut zxid);
        assert_eq!(
            [2, 1, 2, 3].map(&mut handle),
            [Err(Error::Malformed), Ok(()), Ok(()), Err(Error::Malformed)]
        );
        assert_eq!(zxid, 9);
    }
}
