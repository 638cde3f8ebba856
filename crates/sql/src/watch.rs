//! Waits for a queue to change: by notification where that works, and otherwise by polling.

pub(crate) mod filter;
mod headroom;
pub(crate) mod listener;
pub(crate) mod notice;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, LockName, Notification, Queue, QueuePolicy, WaiterRegistry, WaiterTag, Watch,
};
use tokio::task::JoinHandle;

use self::headroom::Headroom;
use self::listener::listen;
use self::notice::Notice;
use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::lock;
use crate::error::{Failure, Result};
use crate::schema::rows::Loaded;
use crate::state::read::read_queue;
use crate::state::status::{FALLBACK_POLL, valid_for};
use crate::state::waiters::{EarlySubscription, Waiters};

/// The first waiter's poll interval without notifications. Waiters further back poll less often.
const MIN_POLL: Duration = Duration::from_millis(25);
/// The longest poll interval without notifications.
const MAX_POLL: Duration = Duration::from_millis(500);
/// A client with few connections polls less often as its wait goes on: this many times per time waited.
const POLLS_PER_WAIT: u32 = 20;

/// A client's waiters, and the listener that wakes them.
#[derive(Debug)]
pub(crate) struct Watcher<D: Database> {
    client: Arc<Client<D>>,
    /// The listener id, to which other clients address notifications.
    pub(crate) listener_id: Arc<str>,
    pub(crate) registry: Arc<WaiterRegistry>,
    pub(crate) waiters: Waiters,
    /// Whether the listener is known to receive notifications.
    delivering: tokio::sync::watch::Sender<bool>,
    /// The listener task. It runs on the runtime of the first wait.
    task: Mutex<Option<JoinHandle<()>>>,
    headroom: Headroom,
}

impl<D: Database> Watcher<D> {
    pub(crate) fn new(client: Arc<Client<D>>, listener_id: Arc<str>) -> Self {
        Self {
            client,
            listener_id,
            registry: Arc::default(),
            waiters: Waiters::default(),
            delivering: tokio::sync::watch::Sender::new(false),
            task: Mutex::default(),
            headroom: Headroom::default(),
        }
    }

    fn is_delivering(&self) -> bool {
        *self.delivering.borrow()
    }

    /// Starts the listener on the current runtime, unless it is already running.
    fn start_listener(self: &Arc<Self>) {
        let mut task = lock(&self.task);
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            *task = Some(tokio::spawn(listen(self.clone())));
        }
    }

    pub(crate) fn stop_listener(&self) {
        if let Some(task) = lock(&self.task).take() {
            task.abort();
        }
    }

    /// Passes a notification to its waiter.
    pub(crate) fn deliver(&self, notice: Notice) {
        match notice {
            Notice::Tell(tag, kind) => self.registry.notify(tag, kind),
            Notice::Grant(handoff) => match self.waiters.put_handoff(handoff) {
                Some(id) => self.registry.notify(WaiterTag::of(id), Notification::Go),
                // The response that queued it was lost, so any wait may be the one.
                None => self.registry.notify_all(),
            },
        }
    }

    /// Subscribes for a claim that may have to wait, if that would save its first poll.
    pub(crate) fn subscribe_early(&self, claim: &Claim) -> Option<EarlySubscription> {
        let notified =
            claim.turn != QueuePolicy::Now && self.client.shedlock.is_none() && self.is_delivering();
        notified.then(|| {
            let subscription = self.registry.begin(WaiterTag::of(claim.id));
            EarlySubscription {
                counts: subscription.mark(),
                subscription,
                valid_until: self.client.clock.now(),
            }
        })
    }

    /// Waits until the caller should send its claim again, or until an observed queue has changed.
    pub(crate) async fn wait(self: &Arc<Self>, name: &LockName, watch: Watch) -> Result<()> {
        let pool = &self.client.pool;
        if !pool.has_few_connections() || matches!(watch, Watch::Hold(_)) {
            return self.wait_connected(name, watch).await;
        }
        pool.keep_connection(true);
        tokio::select! {
            biased;
            () = self.headroom.exhausted(&self.client) => {}
            result = self.wait_connected(name, watch) => return result,
        }
        self.stop_listener();
        self.delivering.send_replace(false);
        pool.keep_connection(false);
        self.client.clock.sleep_until(self.client.clock.now().after(MAX_POLL)).await;
        Ok(())
    }

    /// Reads a queue. Cancelling a query closes its connection, so a client with only one lets it finish.
    async fn poll(&self, name: &LockName) -> Result<(Loaded, bool)> {
        if !self.client.pool.has_few_connections() {
            return read_queue(&self.client, name).await;
        }
        let (client, name) = (self.client.clone(), name.clone());
        let read = tokio::spawn(async move { read_queue(&client, &name).await });
        read.await.map_err(|_| Failure::disconnected("the store's runtime has shut down"))?
    }

    /// Returns the shortest poll interval. Clients with few connections may be many, and may all poll.
    fn min_poll(&self, queue: &Queue, watch: Watch, now: BootTime) -> Duration {
        let own = queue.members.iter().find(|entry| watch == Watch::Turn(entry.id));
        let own = own.filter(|_| self.client.pool.has_few_connections());
        own.map_or(Duration::ZERO, |entry| (now.since(entry.since) / POLLS_PER_WAIT).min(MAX_POLL / 2))
    }

    async fn wait_connected(self: &Arc<Self>, name: &LockName, watch: Watch) -> Result<()> {
        let (mut subscription, mut early) = match watch {
            Watch::Turn(id) | Watch::Hold(id) => match self.waiters.take_subscription(id) {
                Some(EarlySubscription { subscription, counts, valid_until }) => {
                    (Some(subscription), Some((counts, valid_until)))
                }
                None => (Some(self.registry.begin(WaiterTag::of(id))), None),
            },
            // An observer is not in the queue, so it gets no notifications.
            Watch::Any(_) => (None, None),
        };
        if subscription.is_some() {
            self.start_listener();
        }
        loop {
            // Skip the first poll if the subscription has been active since before the claim.
            let (counts, next) = match early.take().filter(|_| self.is_delivering()) {
                Some((counts, valid_until)) => (Some(counts), valid_until),
                None => {
                    let counts = subscription.as_ref().map(leasehold_core::Subscription::mark);
                    let (Loaded { queue, at, .. }, unnotified) = self.poll(name).await?;
                    let Some(validity) = valid_for(&queue, watch, at) else { return Ok(()) };
                    let notified = subscription.is_some() && self.is_delivering() && !unnotified;
                    let interval = poll_interval(&queue, watch).max(self.min_poll(&queue, watch, at.boot));
                    let delay = validity.min(if notified { FALLBACK_POLL } else { interval });
                    (counts, self.client.clock.now().after(delay.max(Duration::from_millis(1))))
                }
            };
            tokio::select! {
                ready = async {
                    match (&mut subscription, counts) {
                        (Some(subscription), Some(counts)) => subscription.heard(counts).await,
                        _ => std::future::pending().await,
                    }
                } => if ready {
                    if let Watch::Turn(id) = watch {
                        self.waiters.set_ready(id);
                    }
                    return Ok(());
                },
                () = self.client.clock.sleep_until(next) => {}
            }
        }
    }
}

/// Returns the poll interval without notifications, with jitter. It grows with the waiter's position in the
/// queue.
fn poll_interval(queue: &Queue, watch: Watch) -> Duration {
    let ahead = match watch {
        Watch::Turn(id) => {
            queue.members.iter().filter(|entry| entry.held.is_none()).position(|entry| entry.id == id)
        }
        Watch::Hold(_) => return MAX_POLL,
        Watch::Any(_) => None,
    };
    let delay = MIN_POLL * u32::try_from(ahead.unwrap_or(0) + 1).unwrap_or(u32::MAX).min(20);
    delay.min(MAX_POLL).mul_f64(0.75 + fastrand::f64() / 2.0)
}
