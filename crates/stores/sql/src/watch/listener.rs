//! The notification listener. It forwards notifications to local waiters, and its health decides how often
//! they poll.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Backoff, BootTime};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::conn::database::{Connection as _, Database, ListenCallback};
use crate::conn::pool::{MAX_SPARE_IDLE, Priority};
use crate::error::{Failure, Result};
use crate::schema::statement::Statement;
use crate::watch::Watcher;
use crate::watch::notice::Notice;

const LOG_TARGET: &str = "leasehold_sql::hearing";
/// The probe payload that a client sends to its own listener to test delivery.
pub const PROBE: &str = "hello";
/// How long to wait for the probe to arrive.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The delays before reconnecting a listener or repeating a probe. The first is short because a freshly
/// started server may be slow, and waiters without a listener add load by polling. The last is long because
/// behind some poolers notifications never arrive.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(30));

/// The listener's task, which runs on the runtime of the wait that started it.
#[derive(Debug, Default)]
pub(super) struct Listener {
    task: Option<JoinHandle<()>>,
    /// When a claim was last seen waiting. A wait renews this at each poll.
    last_wait: BootTime,
}

/// Runs the listener until the client has no more use for it, or the task is aborted.
async fn listen_while_needed<D: Database>(watcher: Arc<Watcher<D>>) {
    tokio::select! {
        biased;
        () = watcher.until_listener_is_unused() => {}
        () = listen(&watcher) => {}
    }
}

/// Runs the listener forever, reconnecting with backoff.
async fn listen<D: Database>(watcher: &Watcher<D>) {
    let mut backoff = BACKOFF.with_jitter(0.5);
    loop {
        let listening = Notify::new();
        let callback = |payload: Option<&str>| match payload {
            None => listening.notify_one(),
            Some(PROBE) => {
                if !watcher.delivering.send_replace(true) {
                    // Earlier notifications were missed, so make all waiters poll.
                    watcher.registry.notify_all();
                }
            }
            Some(payload) => Notice::parse(payload).into_iter().for_each(|notice| watcher.deliver(notice)),
        };
        tokio::select! {
            ended = watcher.listen_dedicated(&callback) => {
                if let Err(failure) = ended {
                    tracing::debug!(
                        target: LOG_TARGET,
                        why = failure.message(),
                        "cannot listen for database notifications"
                    );
                }
            }
            () = probe(watcher, &listening) => {}
        }
        if watcher.delivering.send_replace(false) {
            watcher.client.pool.suspect_loss(leasehold_core::SuspectedLoss::Cut);
            backoff.reset();
        }
        watcher.registry.notify_all();
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

/// Probes this client's listener from another connection. Behind a pooler, listening can succeed although
/// nothing is ever delivered.
async fn probe<D: Database>(watcher: &Watcher<D>, listening: &Notify) {
    listening.notified().await;
    let mut delivering = watcher.delivering.subscribe();
    let mut backoff = BACKOFF;
    loop {
        let _ = watcher.send_probe().await;
        let arrived = tokio::time::timeout(PROBE_TIMEOUT, async {
            delivering.wait_for(|delivering| *delivering).await.is_ok()
        })
        .await;
        if arrived.is_ok() {
            return std::future::pending().await;
        }
        tracing::debug!(
            target: LOG_TARGET,
            "database notifications do not arrive: waiters poll instead"
        );
        tokio::time::sleep(backoff.next_delay()).await;
    }
}

impl<D: Database> Watcher<D> {
    /// Starts the listener on the current runtime, unless it is already running.
    pub(super) fn start_listener(self: &Arc<Self>) {
        let mut listener = self.listener.lock().ignore_poison();
        listener.last_wait = self.client.clock.now();
        if listener.task.as_ref().is_none_or(JoinHandle::is_finished) {
            listener.task = Some(tokio::spawn(listen_while_needed(self.clone())));
        }
    }

    /// Notes that a claim is still waiting.
    pub(super) fn keep_listening(&self) {
        self.listener.lock().ignore_poison().last_wait = self.client.clock.now();
    }

    pub(crate) fn stop_listener(&self) {
        if let Some(task) = self.listener.lock().ignore_poison().task.take() {
            task.abort();
        }
    }

    /// Returns once no claim has waited for a while. The next wait then starts a new listener. A holder keeps its listener,
    /// because the end of that connection is the first sign of a failover.
    async fn until_listener_is_unused(&self) {
        let clock = &self.client.clock;
        loop {
            let next_check = {
                let mut listener = self.listener.lock().ignore_poison();
                let now = clock.now();
                let deadline = listener.last_wait.after(MAX_SPARE_IDLE);
                if now < deadline {
                    deadline
                } else if self.client.pool.leases.is_any_held() {
                    now.after(MAX_SPARE_IDLE)
                } else {
                    listener.task = None;
                    self.delivering.send_replace(false);
                    return;
                }
            };
            clock.sleep_until(next_check).await;
        }
    }

    /// Listens until the connection ends. A client with few connections listens on its pooled one, if it can.
    async fn listen_dedicated(&self, callback: ListenCallback<'_>) -> Result<()> {
        let pool = &self.client.pool;
        if !pool.has_few_connections() {
            return pool.database.listen_dedicated(&self.listener_id, callback).await;
        }
        let mut conn = pool.checkout(Priority::Normal).await?;
        let listening =
            tokio::time::timeout(pool.database.timeout(), conn.connection()?.listen(&self.listener_id));
        let payloads =
            listening.await.map_err(|_| Failure::disconnected("the server does not respond"))??;
        conn.recycle();
        let Some(mut payloads) = payloads else { return std::future::pending().await };
        callback(None);
        while let Some(payload) = payloads.recv().await {
            callback(Some(&payload));
        }
        Err(Failure::disconnected("the connection ended"))
    }

    async fn send_probe(&self) -> Result<()> {
        let Some(notify) = &self.client.queries.notify else { return Ok(()) };
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        let values = vec![(&*self.listener_id).into(), PROBE.into()];
        conn.run(&[Statement::new(notify, values)]).await?;
        conn.recycle();
        Ok(())
    }
}
