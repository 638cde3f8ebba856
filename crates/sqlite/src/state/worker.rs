//! The worker thread that owns the connection, and the channel to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold_core::Clock;
use tokio::sync::oneshot;

use crate::conn::file::Files;
use crate::conn::retry::Gone;
use crate::error::{Fail, Result};
use crate::state::db::Db;
use crate::state::group_commit::{Part, Step};

/// The idle time after which the thread runs a cleanup.
const IDLE: Duration = Duration::from_secs(1);
/// Maximum operations per transaction. More would block other processes for too long.
const MOST_AT_ONCE: usize = 64;
/// The minimum number of writes that justifies waking up for an idle cleanup.
const WORTH_IT: u32 = 64;

type Job = Box<dyn FnOnce(&mut Db) + Send>;

enum Order {
    Run(Job),
    Share(Box<dyn Part>),
    /// Requests the identities of the files at the database's path. Does not count as activity.
    Files(oneshot::Sender<Result<Option<Files>>>),
    Close(oneshot::Sender<Result<()>>),
}

/// A handle to the worker thread. The thread exits when this is dropped or closed.
#[derive(Debug)]
pub(crate) struct Worker {
    orders: mpsc::Sender<Order>,
    /// Whether the worker was closed. Jobs that are still queued then, or sent later, never start.
    closed: Arc<AtomicBool>,
    /// Never joined: `close` waits for a message instead.
    _thread: Arc<JoinHandle<()>>,
}

impl Worker {
    /// Starts the thread.
    pub(crate) fn start(db: Db) -> Result<Self> {
        let (orders, inbox) = mpsc::channel();
        let thread = std::thread::Builder::new().name("leasehold-sqlite".to_owned());
        let closed = Arc::new(AtomicBool::new(false));
        let told = closed.clone();
        let thread = thread.spawn(move || work(db, &inbox, &told)).map_err(|error| {
            Fail::new(leasehold_core::StoreErrorKind::Full, format!("cannot start a thread: {error}"))
        })?;
        Ok(Self { orders, closed, _thread: Arc::new(thread) })
    }

    /// Runs a job on the worker thread. The job still runs if the caller goes away, but then does not retry
    /// on a busy database.
    pub(crate) async fn ask<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Db, Gone<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (answer, answered) = oneshot::channel();
        let job = move |db: &mut Db| {
            let done = job(db, &|| answer.is_closed());
            // If the caller is gone, it treats the outcome as unknown.
            let _ = answer.send(done);
        };
        self.orders.send(Order::Run(Box::new(job))).map_err(|_| closed())?;
        self.answer(answered).await
    }

    /// Runs an operation on one queue, in a transaction shared with concurrent operations.
    pub(crate) async fn share<T: Send + 'static>(&self, step: Step<T>) -> Result<T> {
        let (answer, answered) = oneshot::channel();
        self.orders.send(Order::Share(Box::new(step.answering(answer)))).map_err(|_| closed())?;
        self.answer(answered).await
    }

    /// Returns the identities of the files at the database's path, or `None` if they cannot be determined.
    pub(crate) async fn files(&self) -> Result<Option<Files>> {
        let (answer, answered) = oneshot::channel();
        self.orders.send(Order::Files(answer)).map_err(|_| closed())?;
        self.answer(answered).await
    }

    async fn answer<T>(&self, answered: oneshot::Receiver<Result<T>>) -> Result<T> {
        answered.await.map_err(|_| {
            if self.closed.load(Ordering::Acquire) {
                return closed();
            }
            Fail::new(leasehold_core::StoreErrorKind::Unexpected, "the store's worker thread has stopped")
                .unknown()
        })?
    }

    /// Closes the database and stops the thread.
    pub(crate) async fn close(&self) -> Result<()> {
        let (answer, answered) = oneshot::channel();
        if self.orders.send(Order::Close(answer)).is_err() {
            return Ok(());
        }
        // No response means that another caller closed it first.
        answered.await.unwrap_or(Ok(()))
    }
}

fn closed() -> Fail {
    Fail::new(leasehold_core::StoreErrorKind::Unavailable, "the store was closed")
}

fn work(mut db: Db, inbox: &mpsc::Receiver<Order>, closed: &AtomicBool) {
    let (mut retry, mut next) = (None, None);
    let clock = Clock::system();
    let mut active = clock.now();
    loop {
        let idle_in = || active.after(IDLE).since(clock.now());
        let busy = retry.or((db.writes >= WORTH_IT).then(idle_in));
        let order = match (next.take(), busy) {
            (Some(next), _) => Ok(next),
            (None, Some(limit)) => inbox.recv_timeout(limit),
            (None, None) => inbox.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        if !matches!(order, Ok(Order::Files(_))) {
            active = clock.now();
        }
        match order {
            Ok(Order::Files(answer)) => drop(answer.send(Ok(Files::at(&db.settings.path).ok()))),
            Ok(Order::Run(job)) => job(&mut db),
            Ok(Order::Share(first)) => {
                let mut parts = vec![first];
                while parts.len() < MOST_AT_ONCE && next.is_none() {
                    match inbox.try_recv() {
                        // Two operations on one lock get separate transactions, so observers can see each.
                        Ok(Order::Share(part)) if parts.iter().all(|other| other.name() != part.name()) => {
                            parts.push(part);
                        }
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                db.share(parts);
            }
            Ok(Order::Close(answer)) => {
                closed.store(true, Ordering::Release);
                let _ = answer.send(db.close());
                return;
            }
            Err(RecvTimeoutError::Timeout) if retry.is_none() => db.tidy(true),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                // Dropped without `close`, so there is no caller to report an error to.
                let _ = db.close();
                return;
            }
        }
        retry = db.retry_letters();
    }
}
