//! The methods that run work in a [`Database`].

use std::fmt;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use leasehold_core::{Code, ConfigError, Error, Result};
use leasehold_fence::work::{self, Database, Placeholders, RowAccess, Stop};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::OwnedMutexGuard;
use tracing::Instrument as _;

use super::guard::{Guard, Start};
use super::lookup::{self, Begun};
use super::place::Place;
use crate::history::RecordText;
use crate::jobs::idempotent::stored::{Replay, Value};
use crate::jobs::idempotent::{Idempotent, IdempotentRun, encode};
use crate::jobs::job::handle::{Job, JobOutcome};
use crate::jobs::job::work::Perform;
use crate::jobs::outcome::{Ending, Skip};
use crate::jobs::run::job_run::JobRun;
use crate::jobs::run::row_questions::{Question, Questions};
use crate::lease::Lease;
use crate::lease::set::LeaseSet;
use crate::primitives::kept::Purpose;
use crate::primitives::multi::LockAll;
use crate::primitives::mutex::Lock;
use crate::primitives::run::{LeaseGroup, poll_under, release_after_run, span_of, work_under};

/// Gives the connection back, also if its future is dropped. It is then closed, which rolls its transaction back.
struct Borrowed<'a, D: Database> {
    database: &'a mut D,
    place: &'a Place,
    guard: OwnedMutexGuard<Guard>,
}

impl<D: Database> Drop for Borrowed<'_, D> {
    fn drop(&mut self) {
        if !self.place.is_joined {
            Database::release(self.database, self.guard.is_clean());
        }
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
        store: impl FnOnce(&T) -> Option<Value>,
    ) -> Result<Result<T, E>> {
        let Ok(Ok(value)) = worked else {
            self.abort().await;
            return worked;
        };
        if let Err(error) = Box::pin(self.place.confirm_nested(self.database)).await {
            self.abort().await;
            return Err(error);
        }
        let stored = store(&value);
        if let Err(stop) = Box::pin(self.guard.close(self.database, stored)).await {
            return stopped(stop);
        }
        self.place.note_commit();
        Ok(Ok(value))
    }
}

/// Like [`Borrowed`], for an access to a row without a lease.
struct BorrowedForRow<'a, D: Database> {
    database: &'a mut D,
    is_joined: bool,
    access: RowAccess,
}

impl<D: Database> Drop for BorrowedForRow<'_, D> {
    fn drop(&mut self) {
        if !self.is_joined {
            Database::release(self.database, self.access.is_clean());
        }
    }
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
    /// The key's row in `db` decides whether the work is done, so a repeat reads it. After a restore of the database, the work that
    /// was lost runs again. A finished row is also replayed while the key is busy or the store is down.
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
        let place = &Place::of(db);
        let earlier = place.take_call(self);
        let is_repeat = earlier.is_some();
        let call = match earlier {
            Some(call) => call,
            None => match Box::pin(self.begin_in(db, place.is_joined)).await {
                Ok(ControlFlow::Continue(call)) => call,
                Ok(ControlFlow::Break(replay)) => return self.decode(&replay).map(Ok),
                Err(stop) => return stopped(stop),
            },
        };
        let lease = call.lease();
        let transact = async {
            let guard = place.admit(Guard::of_call(&call.run, self.request().clone(), place.options(db))?);
            let mut borrowed = Borrowed { database: db, place, guard: guard.await };
            match borrowed.open().await {
                Ok(Start::Done(Some(replay))) => return self.decode(&replay).map(Ok),
                Ok(Start::Work | Start::Done(None)) => {}
                Err(stop) => return stopped(stop),
            }
            let leases = [lease];
            let work = place.enclose(work(lease, borrowed.database)).instrument(span_of(&leases));
            let worked = poll_under(&leases, work).await;
            borrowed.end(Ok(worked), |value| Some(encode(value))).await
        };
        let result = transact.await;
        if place.is_joined && (is_repeat || matches!(result, Ok(Ok(_)))) {
            place.hold_call(call);
        } else {
            Box::pin(join(call.run.finish_with_transaction(Ending::default()), place.end())).await;
        }
        result
    }

    /// Returns the stored result, or takes the key's lock. It holds no connection while it waits.
    async fn begin_in<D: Database>(
        &self,
        database: &mut D,
        is_joined: bool,
    ) -> Result<ControlFlow<Replay, IdempotentRun>, Stop<D::Error>> {
        let mut begun = lookup::begin(self, is_joined).await;
        loop {
            let lookup = match begun.map_err(Stop::Refused)? {
                Begun::Run(run) => return Ok(ControlFlow::Continue(run)),
                Begun::Replay(replay) => return Ok(ControlFlow::Break(replay)),
                Begun::Lookup(lookup) => lookup,
            };
            let access = lookup.access(Placeholders::native(database.dialect())).map_err(Stop::Refused)?;
            let mut borrowed = BorrowedForRow { database: &mut *database, is_joined, access };
            let row = borrowed.access.read(borrowed.database).await?;
            drop(borrowed);
            begun = lookup.go_on(row).await;
        }
    }

    /// Like [`forget`](Self::forget), for work that ran in `db`. It lets that database's row expire, whichever row the key's marker
    /// names, and also if there is no marker. The rows of other databases stay as they are.
    ///
    /// The inner `Err` is the driver's.
    ///
    /// # Errors
    ///
    /// - The errors of [`forget`](Self::forget). The row is then unchanged.
    /// - An error with [`Code::DATABASE`](crate::Code::DATABASE) if the table or a grant is missing.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the result may have been deleted.
    pub async fn forget_in<D: Database>(&self, db: &mut D) -> Result<Result<bool, D::Error>> {
        let is_joined = Place::of(db).is_joined;
        let access = lookup::access(self, Placeholders::native(db.dialect()), is_joined)?;
        let mut borrowed = BorrowedForRow { database: db, is_joined, access };
        let forgotten = Box::pin(lookup::forget(self, &mut borrowed.access, borrowed.database)).await;
        forgotten.map_or_else(stopped, |was_done| Ok(Ok(was_done)))
    }
}

impl Job {
    /// Like [`run_retrying`](Self::run_retrying), but does the work in a transaction of `db`, behind a fence. With a period or
    /// a key, the work commits once for that, through any crash. See [`db`](crate::db).
    ///
    /// The row in `db` decides whether the work is done, so a repeat reads it. Work that a restore has lost runs again, and
    /// tenants that have their own tables each get their run. They take turns, because they share the job's lock.
    ///
    /// # Errors
    ///
    /// - The errors of [`run`](Self::run). After a lost lease, the work is rolled back. After a commit, there is no error.
    /// - [`Error::Busy`] if an earlier run's transaction stays open for two TTLs, or for the [wait](Self::wait).
    /// - An error with [`Code::STALE_TOKEN`](crate::Code::STALE_TOKEN) if a later holder has passed the fence.
    /// - An error with [`Code::DATABASE`](crate::Code::DATABASE) if a table or a grant is missing, or the job is marked
    ///   [at its start](Self::after).
    /// - The same if the work is not done in `db`, and a run for another database holds the lock for two TTLs or has left a
    ///   cooldown. A [wait](Self::wait) or a [standby](Self::standby) comes before that limit.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future rolls the work back, unless its commit was already sent. Either way, a retry is safe.
    pub async fn run_in<D: Database, T, E: From<D::Error>>(
        &self,
        db: &mut D,
        work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone,
    ) -> Result<JobOutcome<T, E>> {
        let job = self.in_database(db);
        job.perform_retrying(InDatabase { database: db, work }).await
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
        let job = self.in_database(db);
        job.perform_scheduled(InDatabase { database: db, work }).await
    }

    fn in_database(&self, database: &impl Database) -> Self {
        let questions = Questions::new(Place::of(database).is_joined);
        Self { uses_db: true, questions: Some(questions), ..self.clone() }
    }
}

/// The work of a job with `db`. Each run calls a clone of it, in a transaction of its own.
struct InDatabase<'a, D, W> {
    database: &'a mut D,
    work: W,
}

impl<D, W, T, E> Perform<T, E> for InDatabase<'_, D, W>
where
    D: Database,
    W: AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone,
    E: From<D::Error>,
{
    async fn perform(&mut self, run: JobRun) -> Result<JobOutcome<T, E>> {
        perform_in(run, self.database, self.work.clone()).await
    }

    async fn answer(&mut self, question: Question) -> Result<Result<(), E>> {
        let query = &question.query;
        let access = query.access(Placeholders::native(self.database.dialect()))?;
        let mut borrowed =
            BorrowedForRow { database: &mut *self.database, is_joined: query.is_joined, access };
        match query.read(&mut borrowed.access, borrowed.database, None).await {
            Ok(state) => question.answer(state),
            Err(stop) => return stopped(stop),
        }
        Ok(Ok(()))
    }
}

/// Does the work of a run that has begun, and finishes it.
async fn perform_in<D: Database, T, E: From<D::Error>>(
    run: JobRun,
    database: &mut D,
    work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E>,
) -> Result<JobOutcome<T, E>> {
    let place = &Place::of(database);
    let transact = async {
        let guard = place.admit(Guard::of_job(&[], &run, place.options(database))?).await;
        let mut borrowed = Borrowed { database, place, guard };
        match borrowed.open().await {
            Ok(Start::Work) => {}
            Ok(Start::Done(_)) => {
                let by = borrowed.guard.owner_id().to_owned();
                let remembered = run.committed_text().or_else(|| borrowed.guard.pending_text());
                return Ok(JobOutcome::Skipped(Skip::Done { by, age: Duration::ZERO, remembered }));
            }
            Err(stop) => return stopped(stop).map(JobOutcome::Ran),
        }
        let work = place.enclose(work(&run, borrowed.database));
        let worked = work_under(&run.leases(), work).await.map_err(Error::from);
        borrowed.end(worked, |_| run.remembered().map(Value::Text)).await.map(JobOutcome::Ran)
    };
    // A panic may end the process, so its record cannot be left to the background.
    let outcome = AssertUnwindSafe(transact).catch_unwind().await;
    let ending = match &outcome {
        Ok(Ok(JobOutcome::Ran(result))) => Ending::of(result),
        Ok(Ok(JobOutcome::Skipped(_))) => Ending::default(),
        Ok(Err(Error::Lost(_))) => Ending::lost(),
        Ok(Err(error)) => Ending::failed(&RecordText::short_error(&error.to_string())),
        Err(_) => Ending::failed("panic"),
    };
    if place.is_joined && ending.failure.is_none() {
        place.hold_job(run);
    } else {
        Box::pin(join(run.finish_with_transaction(ending), place.end())).await;
    }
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
        let place = &Place::of(db);
        let lease = if place.is_joined {
            place.enclose(self.acquire_with(Purpose::Joined, Some(wait), false, true)).await?
        } else {
            self.acquire_with(Purpose::OwnTransaction, Some(wait), false, true).await?
        };
        run_fenced(lease, self.scope_id(), wait, place, db, work).await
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
        let place = &Place::of(db);
        let leases = if place.is_joined {
            place.enclose(self.acquire_for(Purpose::Joined, wait)).await?
        } else {
            self.acquire_for(Purpose::OwnTransaction, wait).await?
        };
        run_fenced(leases, None, wait, place, db, work).await
    }
}

async fn run_fenced<G: LeaseGroup, D: Database, T, E: From<D::Error>>(
    group: G,
    scope: Option<usize>,
    wait: Duration,
    place: &Place,
    database: &mut D,
    work: impl AsyncFnOnce(&G, &mut D) -> Result<T, E>,
) -> Result<Result<T, E>> {
    let transact = async {
        let leases = group.leases();
        let guard = place.admit(Guard::of_lock(&[], &leases, Some(wait), place.options(database))?).await;
        let mut borrowed = Borrowed { database, place, guard };
        if let Err(stop) = borrowed.open().await {
            return stopped(stop);
        }
        let _offered = place.offer_own(&leases, scope);
        let work = place.enclose(work(&group, borrowed.database));
        let worked = work_under(&leases, work).await.map_err(Error::from);
        borrowed.end(worked, |_| None).await
    };
    let result = transact.await;
    if matches!(result, Err(Error::Lost(_))) {
        // The store may be down, and the caller must learn of the loss at once. What is dropped here ends in the background.
        return result;
    }
    if let (Err(lost), ()) = Box::pin(join(release_after_run(group), place.end())).await {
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
/// An error with [`Code::DATABASE`](crate::Code::DATABASE) if the table or a grant is missing, or if `db` is that of enclosing work.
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

    if Place::of(db).is_joined {
        let error = ConfigError::new("sweep would commit the transaction of the work around it");
        return Err(error
            .code(Code::DATABASE)
            .help("call it from a job without db, or give it another connection")
            .into());
    }
    let placeholders = Placeholders::native(db.dialect());
    let mut sweeping = Sweeping { database: db, is_clean: false };
    let swept = work::sweep(sweeping.database, placeholders).await;
    sweeping.is_clean = swept.is_ok();
    swept.map_or_else(stopped, |count| Ok(Ok(count)))
}
