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
use crate::state::status::{NET, ends};
use crate::state::waiters::{Places, Since};

/// The first waiter's poll interval without notifications. Waiters further back poll less often.
const FIRST_LOOK: Duration = Duration::from_millis(25);
/// The longest poll interval without notifications.
const SELDOM: Duration = Duration::from_millis(500);

/// A client's waiters, and the listener that wakes them.
#[derive(Debug)]
pub(crate) struct Watcher<D: Database> {
    client: Arc<Client<D>>,
    /// The listener id, to which other clients address notifications.
    pub(crate) ear: Arc<str>,
    pub(crate) waits: Arc<WaiterRegistry>,
    pub(crate) places: Places,
    /// Whether the listener is known to receive notifications.
    delivering: tokio::sync::watch::Sender<bool>,
    /// The listener task. It runs on the runtime of the first wait.
    task: Mutex<Option<JoinHandle<()>>>,
}

impl<D: Database> Watcher<D> {
    pub(crate) fn new(client: Arc<Client<D>>, ear: Arc<str>) -> Self {
        Self {
            client,
            ear,
            waits: Arc::default(),
            places: Places::default(),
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
    pub(crate) fn hears_since(&self, claim: &Claim) -> Option<Since> {
        let hears = claim.turn != QueuePolicy::Now && self.client.shedlock.is_none() && self.is_delivering();
        hears.then(|| {
            let listening = self.waits.begin(WaiterTag::of(claim.id));
            Since { told: listening.mark(), listening, stands: self.client.clock.now() }
        })
    }

    /// Waits until the caller should send its claim again, or until an observed queue has changed.
    pub(crate) async fn wait(self: &Arc<Self>, name: &LockName, watch: Watch) -> Result<()> {
        let (mut listening, mut since) = match watch {
            Watch::Turn(id) | Watch::Hold(id) => match self.places.since(id) {
                Some(Since { listening, told, stands }) => (Some(listening), Some((told, stands))),
                None => (Some(self.waits.begin(WaiterTag::of(id))), None),
            },
            // An observer is not in the queue, so it gets no notifications.
            Watch::Any(_) => (None, None),
        };
        if listening.is_some() {
            self.start_listener();
        }
        loop {
            // Skip the first poll if the subscription has been active since before the claim.
            let (told, next) = match since.take().filter(|_| self.is_delivering()) {
                Some((told, stands)) => (Some(told), stands),
                None => {
                    let told = listening.as_ref().map(leasehold_core::Subscription::mark);
                    let (Loaded { line, at, .. }, silent) = read_queue(&self.client, name).await?;
                    let Some(ends) = ends(&line, watch, at) else { return Ok(()) };
                    let hears = listening.is_some() && self.is_delivering() && !silent;
                    let pause = ends.min(if hears { NET } else { by_oneself(&line, watch) });
                    (told, self.client.clock.now().after(pause.max(Duration::from_millis(1))))
                }
            };
            tokio::select! {
                go = async {
                    match (&mut listening, told) {
                        (Some(listening), Some(told)) => listening.heard(told).await,
                        _ => std::future::pending().await,
                    }
                } => if go {
                    if let Watch::Turn(id) = watch {
                        // The waiter can be granted now. Skip the refresh fast path, which would leave the
                        // lock idle for an extra transaction.
                        self.places.forget(id);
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
fn by_oneself(line: &Queue, watch: Watch) -> Duration {
    let ahead = match watch {
        Watch::Turn(id) => {
            line.members.iter().filter(|member| member.held.is_none()).position(|member| member.id == id)
        }
        Watch::Hold(_) => return SELDOM,
        Watch::Any(_) => None,
    };
    let pause = FIRST_LOOK * u32::try_from(ahead.unwrap_or(0) + 1).unwrap_or(u32::MAX).min(20);
    pause.min(SELDOM).mul_f64(0.75 + fastrand::f64() / 2.0)
}
