//! Waits for a queue to change: for a notification, the death of a client, a commit or an expiry.

mod events;
mod poll;
mod replaced;

use std::sync::{Arc, Mutex};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    LockName, Op, Readiness, Result, StoreErrorKind, Subscription, WaiterRegistry, WaiterTag, Watch,
};
use tokio::task::JoinHandle;

use self::events::{CommitWatch, DeathWatch};
use self::poll::PollResult;
use self::replaced::FileWatch;
use crate::conn::file::Files;
use crate::conn::socket::receive;
use crate::error::Failure;
use crate::schema::time::HostTime;
use crate::state::Client;
use crate::sys::Socket;

/// A client's waiters, and the listener that wakes them.
pub(crate) struct Watcher {
    time: HostTime,
    registry: Arc<WaiterRegistry>,
    /// The task that reads the notification socket. It runs on the runtime of the first wait.
    receiver: Mutex<Option<JoinHandle<()>>>,
    files: FileWatch,
}

impl Watcher {
    /// Creates a watcher for a database that has `files` open.
    pub(crate) fn new(time: HostTime, registry: Arc<WaiterRegistry>, files: Option<Files>) -> Self {
        Self { time, registry, receiver: Mutex::default(), files: FileWatch::new(files) }
    }

    /// Waits until the caller should send its claim again, or until an observed queue has changed.
    pub(crate) async fn wait(&self, client: &Client, name: &LockName, watch: Watch) -> Result<()> {
        let mut subscription = None;
        let mut commits = None;
        match watch {
            Watch::Turn(id) | Watch::Hold(id) => {
                subscription = Some(self.registry.begin(WaiterTag::of(id)));
                if !self.listen(client, Op::Wait, name).await? {
                    commits = Some(CommitWatch::watch(&client.path));
                }
            }
            Watch::Any(_) => commits = Some(CommitWatch::watch(&client.path)),
        }
        let mut deaths = DeathWatch::default();
        loop {
            let mark = subscription.as_ref().map(Subscription::mark);
            let request = name.clone();
            let started = self.time.now();
            let (view, dir) = client
                .run(Op::Wait, Some(name), move |db, cancelled| {
                    Ok((db.poll(&request, watch, cancelled)?, db.liveness.dir().clone()))
                })
                .await?;
            let took = self.time.now().since(started);
            let PollResult { readiness, blockers, detached } = view;
            if detached && commits.is_none() {
                commits = Some(CommitWatch::watch(&client.path));
                // Poll again to catch commits made before the watch started.
                continue;
            }
            let until = match readiness {
                Readiness::Ready => return Ok(()),
                Readiness::NotBefore(until) => Some(until),
                Readiness::NotYet => None,
            };
            if deaths.watch(&dir, &blockers) {
                continue;
            }
            tokio::select! {
                ready = async {
                    match (&mut subscription, mark) {
                        (Some(subscription), Some(mark)) => subscription.heard(mark).await,
                        _ => std::future::pending().await,
                    }
                } => if ready { return Ok(()) },
                () = async {
                    match &mut commits {
                        Some(commits) => commits.next(took).await,
                        None => std::future::pending().await,
                    }
                } => {}
                () = deaths.any() => {}
                () = async {
                    match until {
                        Some(until) => self.time.sleep_until(until).await,
                        None => std::future::pending().await,
                    }
                } => {}
            }
        }
    }

    /// Waits until the database's files are deleted or replaced.
    pub(crate) async fn files_replaced(&self, client: &Client) {
        self.files.changed(&client.worker, &self.time).await;
    }

    /// Starts the notification listener on the current runtime, unless it is already running. Returns `false` if
    /// the client has no socket.
    async fn listen(&self, client: &Client, op: Op, name: &LockName) -> Result<bool> {
        if self.is_listening() {
            return Ok(true);
        }
        let socket = client
            .run(op, Some(name), |db, _| {
                db.liveness.register()?;
                let socket = db.liveness.socket().map(Socket::try_clone).transpose();
                socket.map_err(|error| {
                    Failure::new(
                        StoreErrorKind::Full,
                        format!("cannot duplicate the notification socket: {error}"),
                    )
                })
            })
            .await?;
        let socket = socket.map(Socket::listen).transpose().map_err(|error| {
            let failure =
                Failure::new(StoreErrorKind::Unexpected, format!("cannot listen for notifications: {error}"));
            failure.into_error(op, Some(name), &client.label)
        })?;
        let Some(socket) = socket else { return Ok(false) };
        let mut receiver = self.receiver.lock().ignore_poison();
        if receiver.as_ref().is_none_or(JoinHandle::is_finished) {
            *receiver = Some(tokio::spawn(receive(self.registry.clone(), socket)));
        }
        Ok(true)
    }

    /// Returns whether the notification listener is running.
    fn is_listening(&self) -> bool {
        let receiver = self.receiver.lock().ignore_poison();
        receiver.as_ref().is_some_and(|task| !task.is_finished())
    }

    pub(crate) fn stop_listener(&self) {
        if let Some(receiver) = self.receiver.lock().ignore_poison().take() {
            receiver.abort();
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.stop_listener();
    }
}
