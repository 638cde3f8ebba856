//! The methods that run work in a [`Database`].

use std::fmt;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{Error, Result};
use leasehold_fence::work::{self, Database, Placeholders, Stop};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::Instrument as _;

use super::guard::{Guard, Options, Start};
use crate::history::RecordText;
use crate::jobs::idempotent::stored::Value;
use crate::jobs::idempotent::{Idempotent, encode};
use crate::jobs::job::handle::{Job, JobOutcome};
use crate::jobs::outcome::{Ending, Skip};
use crate::jobs::run::job_run::JobRun;
use crate::lease::Lease;
use crate::lease::set::LeaseSet;
use crate::primitives::multi::LockAll;
use crate::primitives::mutex::Lock;
use crate::primitives::run::{LeaseGroup, poll_under, release_after_run, span_of, work_under};

/// Gives the connection back, also if its future is dropped. It is then closed, which rolls its transaction back.
struct Borrowed<'a, D: Database> {
    database: &'a mut D,
    guard: Guard,
}

impl<D: Database> Drop for Borrowed<'_, D> {
    fn drop(&mut self) {
        Database::release(self.database, self.guard.is_clean());
    }
}

impl<D: Database> Borrowed<'_, D> {
    async fn open(&mut self) -> Result<Start, Stop<D::Error>> {
        Box::pin(self.guard.open(self.database)).await
    }

    async fn abort(&mut self) {
        Box::pin(self.guard.abort(self.database)).await;
    }

    /// Commits after a success, with what `store` makes of the value, and otherwise rolls back.
    async fn end<T, E: From<D::Error>>(
        &mut self,
        worked: Result<Result<T, E>>,
        store: impl FnOnce(T) -> (Option<Value>, T),
    ) -> Result<Result<T, E>> {
        let Ok(Ok(value)) = worked else {
            self.abort().await;
            return worked;
        };
        let (stored, value) = store(value);
        let closed = Box::pin(self.guard.close(self.database, stored)).await;
        closed.map_or_else(stopped, |()| Ok(Ok(value)))
    }
}

fn options(database: &impl Database) -> Options {
    let placeholders = Placeholders::native(database.dialect());
    Options { placeholders, is_joined: false, max_idle: database.max_idle() }
}

/// A driver's error is the work's.
fn stopped<T, E: From<F>, F>(stop: Stop<F>) -> Result<Result<T, E>> {
    match stop {
        Stop::Driver(error) => Ok(Err(error.into())),
        Stop::Refused(error) => Err(error),
    }
}

impl Idempotent {
    /// Like [`run`](Self::run), but does the work in a transaction of `db`, which also stores the result. So the work commits
    /// once per key, through any crash. See [`db`](crate::db).
    ///
    /// The inner `Err` is that of `work` or of the driver. If a commit fails, call again: that either returns the result or
    /// does the work.
    ///
    /// # Errors
    ///
    /// - The errors of [`run`](Self::run).
    /// - [`Error::Busy`] if another caller's transaction is still open when the [wait](Self::wait) runs out.
    /// - An error with [`Code::DATABASE`](crate::Code::DATABASE) if the table or a grant is missing.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future rolls the work back, unless its commit was already sent. Either way, a retry is safe.
    pub async fn run_in<D: Database, T, E: From<D::Error>>(
        &self,
        db: &mut D,
        work: impl AsyncFnOnce(&Lease, &mut D) -> Result<T, E>,
    ) -> Result<Result<T, E>>
    where
        T: Serialize + DeserializeOwned,
    {
        let call = match Box::pin(self.begin()).await? {
            ControlFlow::Continue(call) => call,
            ControlFlow::Break(replay) => return self.decode(&replay).map(Ok),
        };
        let lease = call.lease();
        let transact = async {
            let guard = Guard::of_call(&call.run, call.request.clone(), options(db))?;
            let mut borrowed = Borrowed { database: db, guard };
            match borrowed.open().await {
                Ok(Start::Done(Some(replay))) => return self.decode(&replay).map(Ok),
                Ok(Start::Work | Start::Done(None)) => {}
                Err(stop) => return stopped(stop),
            }
            let leases = [lease];
            let worked =
                poll_under(&leases, work(lease, borrowed.database).instrument(span_of(&leases))).await;
            let store = |value| {
                let (stored, value) = encode(lease.name(), value);
                (Some(stored), value)
            };
            borrowed.end(Ok(worked), store).await
        };
        let result = transact.await;
        // The transaction has told the run whether it is done.
        Box::pin(call.fail()).await;
        result
    }
}

impl Job {
    /// Like [`run_retrying`](Self::run_retrying), but does the work in a transaction of `db`, behind a fence. With a period or
    /// a key, the work commits once for that, through any crash. See [`db`](crate::db).
    ///
    /// # Errors
    ///
    /// - The errors of [`run`](Self::run). After a lost lease, the work is rolled back. After a commit, there is no error.
    /// - [`Error::Busy`] if an earlier run's transaction stays open for two TTLs, or for the [wait](Self::wait).
    /// - An error with [`Code::STALE_TOKEN`](crate::Code::STALE_TOKEN) if a later holder has passed the fence.
    /// - An error with [`Code::DATABASE`](crate::Code::DATABASE) if a table or a grant is missing, or the job is marked
    ///   [at its start](Self::after).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future rolls the work back, unless its commit was already sent. Either way, a retry is safe.
    pub async fn run_in<D: Database, T, E: From<D::Error>>(
        &self,
        db: &mut D,
        work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone,
    ) -> Result<JobOutcome<T, E>> {
        let job = Self { uses_db: true, ..self.clone() };
        let mut begun = Box::pin(job.begin()).await?;
        loop {
            let run = match begun {
                ControlFlow::Continue(run) => run,
                ControlFlow::Break(skip) => return Ok(JobOutcome::Skipped(skip)),
            };
            let steps = run.steps();
            let outcome = perform_in(run, db, work.clone()).await;
            match Box::pin(job.begin_after(&steps)).await {
                Some(next) => begun = next,
                None => return outcome,
            }
        }
    }

    /// Like [`schedule`](Self::schedule), but does the work of each firing as [`run_in`](Self::run_in) does.
    ///
    /// # Errors
    ///
    /// Same as [`schedule`](Self::schedule).
    ///
    /// # Cancel safety
    ///
    /// Same as [`schedule`](Self::schedule).
    pub async fn schedule_in<D: Database, T, E: From<D::Error> + fmt::Display>(
        &self,
        db: &mut D,
        work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone,
    ) -> Result<()> {
        let job = Self { uses_db: true, ..self.clone() };
        let mut runs = job.runs(job.firings()?)?;
        runs.check_login().await?;
        while let Some(run) = Box::pin(runs.next()).await {
            let outcome = Box::pin(AssertUnwindSafe(perform_in(run, db, work.clone())).catch_unwind()).await;
            runs.log(outcome);
        }
        Ok(())
    }
}

/// Does the work of a run that has begun, and finishes it.
async fn perform_in<D: Database, T, E: From<D::Error>>(
    run: JobRun,
    database: &mut D,
    work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E>,
) -> Result<JobOutcome<T, E>> {
    let transact = async {
        let guard = Guard::of_job(&[], &run, options(database))?;
        let mut borrowed = Borrowed { database, guard };
        match borrowed.open().await {
            Ok(Start::Work) => {}
            Ok(Start::Done(_)) => {
                let by = borrowed.guard.owner_id().to_owned();
                let remembered = run.steps().committed_text();
                return Ok(JobOutcome::Skipped(Skip::Done { by, age: Duration::ZERO, remembered }));
            }
            Err(stop) => return stopped(stop).map(JobOutcome::Ran),
        }
        let worked = work_under(&run.leases(), work(&run, borrowed.database)).await.map_err(Error::from);
        borrowed.end(worked, |value| (run.remembered().map(Value::Text), value)).await.map(JobOutcome::Ran)
    };
    // A panic may end the process, so its record cannot be left to the background.
    let outcome = AssertUnwindSafe(transact).catch_unwind().await;
    let ending = match &outcome {
        Ok(Ok(JobOutcome::Ran(result))) => Ending::of(result),
        Ok(Ok(JobOutcome::Skipped(_))) => Ending::default(),
        Ok(Err(error)) => Ending::failed(&RecordText::short_error(&error.to_string())),
        Err(_) => Ending::failed("panic"),
    };
    // It fails only for a lost lease, which the outcome reports unless the work has failed first.
    drop(Box::pin(run.finish(ending)).await);
    outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl Lock {
    /// Like [`run_within`](Self::run_within), but does the work in a transaction of `db`, behind a fence. It commits only while
    /// the lease is held. See [`db`](crate::db).
    ///
    /// The inner `Err` is that of `work` or of the driver.
    ///
    /// # Errors
    ///
    /// - The errors of [`run_within`](Self::run_within). After a lost lease, the work is rolled back. After a commit, there is
    ///   no error.
    /// - [`Error::Busy`] if an earlier holder's transaction stays open for `wait`.
    /// - An error with [`Code::STALE_TOKEN`](crate::Code::STALE_TOKEN) if a later holder has passed the fence.
    /// - An error with [`Code::DATABASE`](crate::Code::DATABASE) if the table or a grant is missing, or the lock is not
    ///   exclusive.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future releases the lease. It rolls the work back, unless its commit was already sent.
    pub async fn run_in<D: Database, T, E: From<D::Error>>(
        &self,
        wait: Duration,
        db: &mut D,
        work: impl AsyncFnOnce(&Lease, &mut D) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        run_fenced(self.acquire_within(wait).await?, wait, db, work).await
    }
}

impl LockAll {
    /// Like [`Lock::run_in`], behind the fence of each lock.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::run_in`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run_in`].
    pub async fn run_in<D: Database, T, E: From<D::Error>>(
        &self,
        wait: Duration,
        db: &mut D,
        work: impl AsyncFnOnce(&LeaseSet, &mut D) -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        run_fenced(self.acquire_within(wait).await?, wait, db, work).await
    }
}

async fn run_fenced<G: LeaseGroup, D: Database, T, E: From<D::Error>>(
    group: G,
    wait: Duration,
    database: &mut D,
    work: impl AsyncFnOnce(&G, &mut D) -> Result<T, E>,
) -> Result<Result<T, E>> {
    let transact = async {
        let leases = group.leases();
        let guard = Guard::of_lock(&[], &leases, Some(wait), options(database))?;
        let mut borrowed = Borrowed { database, guard };
        if let Err(stop) = borrowed.open().await {
            return stopped(stop);
        }
        let worked = work_under(&leases, work(&group, borrowed.database)).await.map_err(Error::from);
        borrowed.end(worked, |value| (None, value)).await
    };
    let result = transact.await;
    // After a loss the store may be down, and the caller must learn of it at once.
    if !matches!(result, Err(Error::Lost(_)))
        && let Err(lost) = release_after_run(group).await
    {
        tracing::warn!(target: "leasehold::db", %lost, "the lease had ended by its release; the fence has protected the work");
    }
    result
}

/// Deletes the expired rows of `leasehold_done`, and returns their number. Run it as a daily job.
///
/// The inner `Err` is the driver's.
///
/// # Errors
///
/// An error with [`Code::DATABASE`](crate::Code::DATABASE) if the table or a grant is missing.
///
/// # Cancel safety
///
/// If the future is dropped, some of the rows may have been deleted.
pub async fn sweep<D: Database>(db: &mut D) -> Result<Result<u64, D::Error>> {
    struct Sweeping<'a, D: Database> {
        database: &'a mut D,
        is_clean: bool,
    }

    impl<D: Database> Drop for Sweeping<'_, D> {
        fn drop(&mut self) {
            Database::release(self.database, self.is_clean);
        }
    }

    let placeholders = Placeholders::native(db.dialect());
    let mut sweeping = Sweeping { database: db, is_clean: false };
    let swept = work::sweep(sweeping.database, placeholders).await;
    sweeping.is_clean = swept.is_ok();
    swept.map_or_else(stopped, |count| Ok(Ok(count)))
}
