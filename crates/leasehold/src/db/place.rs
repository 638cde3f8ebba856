//! Finds the transaction that Rust work runs in: one of its own, or that of the enclosing work whose `db` it was given.

use std::any::type_name;
use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join_all};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, Result};
use leasehold_fence::work::{Database, Placeholders};
use tokio::sync::OwnedMutexGuard;

use super::guard::{Guard, Options};
use crate::jobs::idempotent::{Idempotent, IdempotentRun};
use crate::jobs::outcome::Ending;
use crate::jobs::run::job_run::JobRun;
use crate::lease::Lease;
use crate::primitives::kept::Kept;

thread_local! {
    /// The transactions whose work is being polled on this thread.
    static OPEN: RefCell<Vec<Arc<Open>>> = const { RefCell::new(Vec::new()) };
}

/// An outermost transaction.
#[derive(Debug)]
struct Open {
    /// The address and type of its database. The work has the only reference to that, so it cannot move.
    database: (usize, &'static str),
    kept: Arc<Kept>,
    joined: Mutex<Joined>,
}

/// The nested work that has joined a transaction, and is done only if that commits.
#[derive(Debug, Default)]
struct Joined {
    guards: Vec<Arc<tokio::sync::Mutex<Guard>>>,
    calls: Vec<IdempotentRun>,
    jobs: Vec<JobRun>,
}

/// The transaction of one `run_in`.
#[derive(Debug)]
pub(super) struct Place {
    open: Arc<Open>,
    pub(super) is_joined: bool,
}

impl Place {
    /// Returns the place of work on this database, in the future that is being polled.
    pub(super) fn of<D: Database>(database: &D) -> Self {
        let database = (std::ptr::from_ref(database).addr(), type_name::<D>());
        let find = |open: &RefCell<Vec<Arc<Open>>>| {
            open.borrow().iter().find(|open| open.database == database).cloned()
        };
        if let Ok(Some(open)) = OPEN.try_with(find) {
            return Self { open, is_joined: true };
        }
        let open = Open { database, kept: Kept::here(), joined: Mutex::default() };
        Self { open: Arc::new(open), is_joined: false }
    }

    fn joined(&self) -> MutexGuard<'_, Joined> {
        self.open.joined.lock().ignore_poison()
    }

    pub(super) fn options(&self, database: &impl Database) -> Options {
        let placeholders = Placeholders::native(database.dialect());
        // A limit can only be lowered, so joined work leaves that of the outermost work as it is.
        let max_idle = if self.is_joined { Some(Duration::MAX) } else { database.max_idle() };
        Options { placeholders, is_joined: self.is_joined, max_idle }
    }

    /// Makes a guard part of the transaction.
    pub(super) async fn admit(&self, mut guard: Guard) -> OwnedMutexGuard<Guard> {
        guard.note_opaque_errors();
        let guard = Arc::new(tokio::sync::Mutex::new(guard.keeping(self.open.kept.clone())));
        if self.is_joined {
            self.joined().guards.push(guard.clone());
        }
        guard.lock_owned().await
    }

    /// Polls work, so that the locks, calls and jobs inside it find the transaction.
    pub(super) fn enclose<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let open = self.open.clone();
        // Each async function around the work would otherwise have room for two copies of it.
        let mut work = open.kept.clone().enclose(Box::pin(work));
        poll_fn(move |context| {
            let _entered = Entered::new(open.clone());
            work.poll_unpin(context)
        })
    }

    /// Lets the work borrow the leases of the lock that has begun the transaction, until the result is dropped.
    pub(super) fn offer_own(&self, leases: &[&Lease], scope: Option<usize>) -> Option<impl Sized + use<>> {
        if self.is_joined { None } else { self.open.kept.offer_own(leases, scope) }
    }

    /// Takes the run that an earlier call with the same key has left in the transaction. It still has the key's lease.
    pub(super) fn take_call(&self, call: &Idempotent) -> Option<IdempotentRun> {
        let calls = &mut self.joined().calls;
        let index = calls.iter().position(|run| call.has_key_of(run))?;
        Some(calls.swap_remove(index))
    }

    /// Holds a nested call until the transaction ends.
    pub(super) fn hold_call(&self, run: IdempotentRun) {
        self.joined().calls.push(run);
    }

    /// Holds a nested job until the transaction ends. It is rolled back if the job loses a lease before that.
    pub(super) fn hold_job(&self, run: JobRun) {
        run.leases().into_iter().for_each(|lease| self.open.kept.watch(lease));
        self.joined().jobs.push(run);
    }

    /// Reads back the nested work, just before the commit of an outermost transaction. Fails if some of it has stopped halfway.
    pub(super) async fn confirm_nested<D: Database>(&self, database: &mut D) -> Result<()> {
        for guard in self.nested_guards() {
            let Some(mut guard) = guard.try_lock_owned().ok().filter(|guard| guard.is_settled()) else {
                let error = ConfigError::new(
                    "nested work on the same db was cancelled, or could not be rolled back, so nothing is committed",
                );
                return Err(error.code(Code::DATABASE).help("let nested work finish, and call again").into());
            };
            guard.confirm(database).await;
        }
        Ok(())
    }

    /// Tells the nested work that an outermost transaction has committed.
    pub(super) fn note_commit(&self) {
        for guard in self.nested_guards() {
            if let Ok(mut guard) = guard.try_lock() {
                guard.note_end(true);
            }
        }
    }

    fn nested_guards(&self) -> Vec<Arc<tokio::sync::Mutex<Guard>>> {
        if self.is_joined { Vec::new() } else { self.joined().guards.clone() }
    }

    /// Finishes the nested calls and jobs of an outermost transaction that has ended, and releases the locks that it has kept.
    pub(super) async fn end(&self) {
        if self.is_joined {
            return;
        }
        let Joined { guards: _, calls, jobs } = std::mem::take(&mut *self.joined());
        let runs = calls.into_iter().map(|call| call.run).chain(jobs);
        let finished = join_all(runs.map(|run| Box::pin(run.finish_with_transaction(Ending::default()))));
        join(finished, self.open.kept.release()).await;
    }
}

/// Removes its transaction from `OPEN` on drop, including on a panic.
struct Entered;

impl Entered {
    fn new(open: Arc<Open>) -> Self {
        // Thread-locals are unavailable while a thread exits.
        let _entered = OPEN.try_with(|all| all.borrow_mut().push(open));
        Self
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        drop(OPEN.try_with(|all| all.borrow_mut().pop()));
    }
}
