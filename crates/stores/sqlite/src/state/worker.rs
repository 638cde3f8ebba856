//! The worker thread that owns the connection, and the channel to it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use leasehold_core::{Clock, Op};
use tokio::sync::oneshot;

use crate::conn::file::Files;
use crate::conn::retry::Cancelled;
use crate::error::{Failure, Result};
use crate::state::db::Db;
use crate::state::fork::{self, Pausable, Pause, Registered};
use crate::state::group_commit::{BatchItem, MAX_BATCH, Operation};
use crate::state::progress::Progress;

/// The idle time after which the thread runs a cleanup.
const IDLE: Duration = Duration::from_secs(1);
/// The minimum number of writes that justifies waking up for an idle cleanup.
const MIN_WRITES_FOR_CLEANUP: u32 = 64;

type Job = Box<dyn FnOnce(&mut Db) + Send>;

enum Request {
    Run(Job),
    /// Wakes the thread for a renewal.
    Wake,
    Batch(Vec<Box<dyn BatchItem>>),
    /// Requests the identities of the files at the database's path. Does not count as activity.
    Files(oneshot::Sender<Result<Option<Files>>>),
    Pause(Pause),
    Close(oneshot::Sender<Result<()>>),
}

impl Pausable for mpsc::Sender<Request> {
    fn pause(&self, pause: Pause) {
        // A worker that has exited is not inside SQLite.
        drop(self.send(Request::Pause(pause)));
    }
}

/// A handle to the worker thread. The thread exits when this is dropped or closed.
#[derive(Debug)]
pub(crate) struct Worker {
    requests: Arc<mpsc::Sender<Request>>,
    /// Renewals run before any other request that is queued.
    renewals: mpsc::Sender<Job>,
    pub(crate) progress: Arc<Progress>,
    /// Whether the worker was closed. Jobs that are still queued then, or sent later, never start.
    closed: Arc<AtomicBool>,
}

impl Worker {
    /// Starts the thread.
    pub(crate) fn start(db: Db) -> Result<Self> {
        let (requests, inbox) = mpsc::channel();
        let (renewals, urgent) = mpsc::channel();
        let progress = db.progress.clone();
        let thread = std::thread::Builder::new().name("leasehold-sqlite".to_owned());
        let closed = Arc::new(AtomicBool::new(false));
        let closed_flag = closed.clone();
        let thread =
            thread.spawn(move || run_worker(db, &inbox, &urgent, &closed_flag)).map_err(|error| {
                Failure::new(leasehold_core::StoreErrorKind::Full, format!("cannot start a thread: {error}"))
            })?;
        let requests = Arc::new(requests);
        fork::workers()
            .push(Registered { worker: Arc::<mpsc::Sender<Request>>::downgrade(&requests), thread });
        Ok(Self { requests, renewals, progress, closed })
    }

    /// Runs a job on the worker thread. The job still runs if the caller goes away, but then does not retry
    /// on a busy database.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        op: Op,
        job: impl FnOnce(&mut Db, Cancelled<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (reply, response) = oneshot::channel();
        let job = move |db: &mut Db| {
            let done = job(db, &|| reply.is_closed());
            // If the caller is gone, it treats the outcome as unknown.
            let _ = reply.send(done);
        };
        let request = if op == Op::Renew {
            self.renewals.send(Box::new(job)).map_err(|_| closed())?;
            Request::Wake
        } else {
            Request::Run(Box::new(job))
        };
        self.requests.send(request).map_err(|_| closed())?;
        self.reply(response).await
    }

    /// Runs an operation on one queue, in a transaction shared with concurrent operations.
    pub(crate) async fn run_batched<T: Send + 'static>(&self, operation: Operation<T>) -> Result<T> {
        let (item, response) = operation.into_item();
        self.requests.send(Request::Batch(vec![item])).map_err(|_| closed())?;
        self.reply(response).await
    }

    /// Queues operations, which share transactions with each other and with concurrent ones. Returns the future of each
    /// result.
    pub(crate) fn submit<T: Send + 'static>(
        &self,
        operations: Vec<Operation<T>>,
    ) -> Result<impl Iterator<Item = impl Future<Output = Result<T>>>> {
        let (items, responses): (Vec<_>, Vec<_>) = operations.into_iter().map(Operation::into_item).unzip();
        self.requests.send(Request::Batch(items)).map_err(|_| closed())?;
        Ok(responses.into_iter().map(|response| self.reply(response)))
    }

    /// Returns the identities of the files at the database's path, or `None` if they cannot be determined.
    pub(crate) async fn files(&self) -> Result<Option<Files>> {
        let (reply, response) = oneshot::channel();
        self.requests.send(Request::Files(reply)).map_err(|_| closed())?;
        self.reply(response).await
    }

    async fn reply<T>(&self, response: oneshot::Receiver<Result<T>>) -> Result<T> {
        response.await.map_err(|_| {
            if self.closed.load(Ordering::Acquire) {
                return closed();
            }
            Failure::new(leasehold_core::StoreErrorKind::Unexpected, "the store's worker thread has stopped")
                .unknown()
        })?
    }

    /// Closes the database and stops the thread.
    pub(crate) async fn close(&self) -> Result<()> {
        let (reply, response) = oneshot::channel();
        if self.requests.send(Request::Close(reply)).is_err() {
            return Ok(());
        }
        // No response means that another caller closed it first.
        response.await.unwrap_or(Ok(()))
    }
}

fn closed() -> Failure {
    Failure::new(leasehold_core::StoreErrorKind::Unavailable, "the store was closed")
}

fn run_worker(
    mut db: Db,
    inbox: &mpsc::Receiver<Request>,
    renewals: &mpsc::Receiver<Job>,
    closed: &AtomicBool,
) {
    // Only those that are queued now, so that a stream of renewals cannot starve the other requests.
    let renew = |db: &mut Db| Vec::from_iter(renewals.try_iter()).into_iter().for_each(|job| job(db));
    let mut retry = None;
    let mut next = None;
    let clock = Clock::system();
    let mut active = clock.now();
    let directory = db.liveness.dir().clone();
    // A later store may have opened the same directory under the same number.
    let identity = || (fork::generation(), directory.identity());
    let own = identity();
    loop {
        let idle_in = || active.after(IDLE).since(clock.now());
        let timeout = retry.or((db.writes >= MIN_WRITES_FOR_CLEANUP).then(idle_in));
        let request = match (next.take(), timeout) {
            (Some(next), _) => Ok(next),
            (None, Some(limit)) => inbox.recv_timeout(limit),
            (None, None) => inbox.recv().map_err(|_| RecvTimeoutError::Disconnected),
        };
        // A daemon may have closed every descriptor meanwhile. Their numbers then belong to its own files.
        while request.is_err() && identity() != own {
            std::thread::park();
        }
        if !matches!(request, Ok(Request::Files(_))) {
            active = clock.now();
        }
        renew(&mut db);
        match request {
            Ok(Request::Wake) => {}
            Ok(Request::Files(reply)) => {
                drop(reply.send(Ok(Files::current(&db.settings.path, db.files).ok())))
            }
            Ok(Request::Run(job)) => job(&mut db),
            Ok(Request::Batch(mut items)) => {
                while items.len() < MAX_BATCH && next.is_none() {
                    match inbox.try_recv() {
                        Ok(Request::Batch(more)) => items.extend(more),
                        Ok(other) => next = Some(other),
                        Err(_) => break,
                    }
                }
                db.run_batched(items, renew);
            }
            Ok(Request::Pause(Pause { paused, resume })) => db.while_forking(|| {
                drop(paused);
                _ = resume.recv();
            }),
            Ok(Request::Close(reply)) => {
                closed.store(true, Ordering::Release);
                let _ = reply.send(db.close());
                return;
            }
            Err(RecvTimeoutError::Timeout) if retry.is_none() => db.cleanup_when_idle(),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                // Dropped without `close`, so there is no caller to report an error to.
                let _ = db.close();
                return;
            }
        }
        retry = db.retry_messages();
    }
}
