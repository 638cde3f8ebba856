//! The simulated network between a host and a server: latency, partitions and message loss.

use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_redis::{Dial, Transport};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, ReadHalf, WriteHalf, duplex, split};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use crate::redis::Server;

/// A connection's buffer size, in bytes.
const BUFFER: usize = 1 << 16;

/// A direction of traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From the host to the server.
    ToServer,
    /// From the server to the host.
    ToHost,
}

/// The current conditions of a link.
#[derive(Debug, Clone, Copy)]
pub struct Conditions {
    /// The minimum one-way latency.
    pub latency: Duration,
    /// The maximum additional latency.
    pub jitter: Duration,
    /// Whether traffic to the server is blocked. As with TCP, it arrives once unblocked.
    pub blocked_to_server: bool,
    /// Whether traffic from the server is blocked.
    pub blocked_to_host: bool,
    /// How often all connections were reset.
    cuts: u64,
    /// How often all existing connections were permanently silenced.
    silences: u64,
}

impl Conditions {
    fn blocked(&self, direction: Direction) -> bool {
        match direction {
            Direction::ToServer => self.blocked_to_server,
            Direction::ToHost => self.blocked_to_host,
        }
    }
}

/// The network link between one host and one server.
#[derive(Debug, Clone)]
pub struct Link {
    conditions: watch::Sender<Conditions>,
    /// Per direction, whether to drop the next message and close its connection.
    drop_next: Arc<[AtomicBool; 2]>,
    listener: mpsc::UnboundedSender<Arrival>,
}

/// An incoming connection.
struct Arrival {
    wire: DuplexStream,
    answer: oneshot::Sender<bool>,
}

impl Link {
    /// Creates a link to `server`, and spawns its accept loop on the current `LocalSet`.
    #[must_use]
    pub fn to(server: &Rc<Server>, latency: Duration) -> Self {
        let (listener, mut arrivals) = mpsc::unbounded_channel::<Arrival>();
        let server = server.clone();
        tokio::task::spawn_local(async move {
            while let Some(Arrival { wire, answer }) = arrivals.recv().await {
                let is_up = server.is_up();
                // The client may have stopped waiting.
                if answer.send(is_up).is_ok() && is_up {
                    tokio::task::spawn_local(server.clone().serve(wire));
                }
            }
        });
        let conditions = Conditions {
            latency,
            jitter: latency,
            blocked_to_server: false,
            blocked_to_host: false,
            cuts: 0,
            silences: 0,
        };
        Self { conditions: watch::Sender::new(conditions), drop_next: Arc::default(), listener }
    }

    /// Changes the link's conditions.
    pub fn change(&self, change: impl FnOnce(&mut Conditions)) {
        self.conditions.send_modify(change);
    }

    /// Resets all connections. Data in flight is lost.
    pub fn cut(&self) {
        self.change(|conditions| conditions.cuts += 1);
    }

    /// Silently drops all traffic on existing connections, like a firewall that lost its state.
    pub fn silence(&self) {
        self.change(|conditions| conditions.silences += 1);
    }

    /// Drops the next message in this direction and closes its connection.
    pub fn drop_next_message(&self, direction: Direction) {
        self.drop_next[direction as usize].store(true, Ordering::SeqCst);
    }

    fn arrival(&self) -> Instant {
        let Conditions { latency, jitter, .. } = *self.conditions.borrow();
        Instant::now() + latency + jitter.mul_f64(fastrand::f64())
    }

    /// Waits until a message sent in this direction arrives.
    async fn travel(&self, direction: Direction, arrives: Instant, silences: u64) {
        sleep_until(arrives).await;
        let gets_through =
            |conditions: &Conditions| !conditions.blocked(direction) && conditions.silences == silences;
        // Cannot fail, because `self` owns the sender.
        drop(self.conditions.subscribe().wait_for(gets_through).await);
    }

    /// Forwards both directions until one side closes, a message is dropped, or the link is reset.
    async fn carry(self, near: DuplexStream, far: DuplexStream, made: Conditions) {
        let (from_host, to_host) = split(near);
        let (from_server, to_server) = split(far);
        let mut conditions = self.conditions.subscribe();
        tokio::select! {
            biased;
            _ = conditions.wait_for(|conditions| conditions.cuts != made.cuts) => {}
            () = self.carry_one_way(Direction::ToServer, from_host, to_server, made.silences) => {}
            () = self.carry_one_way(Direction::ToHost, from_server, to_host, made.silences) => {}
        }
    }

    async fn carry_one_way(
        &self,
        direction: Direction,
        mut from: ReadHalf<DuplexStream>,
        mut to: WriteHalf<DuplexStream>,
        silences: u64,
    ) {
        let (sent, mut coming) = mpsc::unbounded_channel();
        let reading = async move {
            loop {
                let mut bytes = Vec::new();
                match from.read_buf(&mut bytes).await {
                    Ok(1..) => drop(sent.send((self.arrival(), bytes))),
                    _ => break,
                }
            }
        };
        let writing = async {
            while let Some((arrives, bytes)) = coming.recv().await {
                self.travel(direction, arrives, silences).await;
                let dropped = self.drop_next[direction as usize].swap(false, Ordering::SeqCst);
                if dropped || to.write_all(&bytes).await.is_err() {
                    break;
                }
            }
        };
        // Deliver pending data before closing: `writing` finishes once `sent` is dropped and drained.
        let mut reading = pin!(reading);
        let mut writing = pin!(writing);
        tokio::select! {
            biased;
            () = &mut writing => return,
            () = &mut reading => {}
        }
        writing.await;
    }
}

#[async_trait]
impl Dial for Link {
    async fn dial(&self, _host: &str, _port: u16) -> io::Result<Box<dyn Transport>> {
        let made = *self.conditions.borrow();
        self.travel(Direction::ToServer, self.arrival(), made.silences).await;
        let (ours, near) = duplex(BUFFER);
        let (far, wire) = duplex(BUFFER);
        let (answer, accepted) = oneshot::channel();
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        self.listener.send(Arrival { wire, answer }).map_err(|_| refused())?;
        let accepted = accepted.await.unwrap_or(false);
        self.travel(Direction::ToHost, self.arrival(), made.silences).await;
        if !accepted {
            return Err(refused());
        }
        tokio::spawn(self.clone().carry(near, far, made));
        Ok(Box::new(ours))
    }
}
