//! Waits for a queue to change: by notification where that works, and otherwise by polling.

pub(crate) mod filter;
pub(crate) mod listener;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::{Claim, LockName, Queue, QueuePolicy, WaiterRegistry, WaiterTag, Watch};
use tokio::task::JoinHandle;

use self::listener::listen;
use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::lock;
use crate::error::Result;
use crate::schema::rows::Loaded;
use crate::state::read::read_queue;
use crate::state::status::{FALLBACK_POLL, valid_for};
use crate::state::waiters::{EarlySubscription, Waiters};

/// The first waiter's poll interval without notifications. Waiters further back poll less often.
const MIN_POLL: Duration = Duration::from_millis(25);
/// The longest poll interval without notifications.
const MAX_POLL: Duration = Duration::from_millis(500);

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
                    let (Loaded { queue, at, .. }, unnotified) = read_queue(&self.client, name).await?;
                    let Some(validity) = valid_for(&queue, watch, at) else { return Ok(()) };
                    let notified = subscription.is_some() && self.is_delivering() && !unnotified;
                    let delay =
                        validity.min(if notified { FALLBACK_POLL } else { poll_interval(&queue, watch) });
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
                        // The waiter can be granted now. Skip the refresh fast path, which would leave the
                        // lock idle for an extra transaction.
                        self.waiters.forget(id);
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
