//! Waits for a queue to change: by notification where that works, and otherwise by polling.

pub(crate) mod filter;
mod headroom;
pub(crate) mod listener;
pub(crate) mod notice;
mod polling;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::{Claim, LockName, QueuePolicy, WaiterRegistry, WaiterTag, Watch};

use self::headroom::Headroom;
use self::listener::Listener;
use self::notice::Notice;
use self::polling::MAX_POLL;
use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::{Failure, Result};
use crate::schema::rows::Loaded;
use crate::state::read::read_queue;
use crate::state::status::{FALLBACK_POLL, valid_for};
use crate::state::waiters::{EarlySubscription, Waiters};

/// A client's waiters, and the listener that wakes them.
#[derive(Debug)]
pub(crate) struct Watcher<D: Database> {
    client: Arc<Client<D>>,
    /// The listener id, to which other clients address notifications.
    listener_id: Arc<str>,
    pub(crate) registry: Arc<WaiterRegistry>,
    pub(crate) waiters: Waiters,
    /// Whether the listener is known to receive notifications.
    delivering: tokio::sync::watch::Sender<bool>,
    listener: Mutex<Listener>,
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
            listener: Mutex::default(),
            headroom: Headroom::default(),
        }
    }

    /// Returns the listener id that this client's claims name, unless they poll.
    pub(crate) fn address(&self) -> Option<&str> {
        D::DIALECT.has_notifications().then_some(&*self.listener_id)
    }

    fn is_delivering(&self) -> bool {
        *self.delivering.borrow()
    }

    /// Passes a notification to its waiter.
    pub(crate) fn deliver(&self, notice: Notice) {
        self.registry.notify(notice.tag, notice.kind);
    }

    /// Subscribes for a claim that may have to wait, if that would save its first poll.
    pub(crate) fn subscribe_early(&self, claim: &Claim) -> Option<EarlySubscription> {
        let notified =
            claim.queue_policy != QueuePolicy::Now && self.client.shedlock.is_none() && self.is_delivering();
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

    /// Reads a queue. Cancelling a query closes its connection, so a client lets it finish if it has only one
    /// or always polls.
    async fn poll(&self, name: &LockName) -> Result<(Loaded, bool)> {
        if D::DIALECT.has_notifications() && !self.client.pool.has_few_connections() {
            return read_queue(&self.client, name).await;
        }
        let client = self.client.clone();
        let name = name.clone();
        let read = tokio::spawn(async move { read_queue(&client, &name).await });
        read.await.map_err(|_| Failure::disconnected("the store's runtime has shut down"))?
    }

    /// Returns how long to wait for the next poll if no notification is expected.
    fn poll_interval(&self, loaded: &Loaded, watch: Watch) -> Duration {
        let pool = &self.client.pool;
        match watch {
            Watch::Turn(id) if !D::DIALECT.has_notifications() => {
                polling::by_expected_turn(loaded, id, pool.pace.round_trip())
            }
            Watch::Turn(id) => polling::by_position(loaded, id, pool.has_few_connections()),
            Watch::Hold(_) => MAX_POLL,
            Watch::Any(_) => polling::for_observer(),
        }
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
        if D::DIALECT.has_notifications() && subscription.is_some() {
            self.start_listener();
        }
        loop {
            if subscription.is_some() {
                self.keep_listening();
            }
            // Skip the first poll if the subscription has been active since before the claim.
            let (counts, next) = match early.take().filter(|_| self.is_delivering()) {
                Some((counts, valid_until)) => (Some(counts), valid_until),
                None => {
                    let counts = subscription.as_ref().map(leasehold_core::Subscription::mark);
                    let (loaded, unnotified) = self.poll(name).await?;
                    if let Watch::Turn(id) = watch
                        && !loaded.queue.members.iter().any(|it| it.id == id && it.until > loaded.at.boot)
                    {
                        // It has no turn to take, and must join like any newcomer.
                        self.waiters.forget(id);
                    }
                    let Some(validity) = valid_for(&loaded.queue, watch, loaded.at) else { break };
                    let notified = subscription.is_some() && self.is_delivering() && !unnotified;
                    let interval = if notified { FALLBACK_POLL } else { self.poll_interval(&loaded, watch) };
                    let delay = validity.min(interval);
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
                    break;
                },
                () = self.client.clock.sleep_until(next) => {}
            }
        }
        if let Watch::Turn(id) = watch {
            self.waiters.set_ready(id);
        }
        Ok(())
    }
}
