//! What the schedulers of one client share. A client may have thousands of them.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, LockName, Marker};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::client::shared_read::SharedRead;
use crate::config::period::{Period, Zone};
use crate::engine::state::LeaseInner;

const TURNS: usize = 16;
const NOTE_TURNS: usize = 4;
/// For how long schedules start without a check of the login, after one that the store has not answered.
const LOGIN_CHECK_PAUSE: Duration = Duration::from_secs(60);

/// A schedule of a program. It counts until it is stopped or dropped.
#[derive(Debug)]
pub(crate) struct ActiveSchedule {
    pub(crate) period: Period,
    pub(crate) zone: Zone,
    /// When it fires, as the store has that.
    pub(crate) schedule: String,
    pub(crate) stop: CancellationToken,
}

#[derive(Debug)]
pub(crate) struct Schedulers {
    turns: Semaphore,
    note_turns: Semaphore,
    /// The latest read of the requests to run a job. It is `None` if it has failed.
    pub(crate) requests: SharedRead<Option<Arc<[Marker]>>>,
    /// The reader of those requests, whose type belongs to a higher layer.
    inbox: Mutex<Option<Weak<dyn Any + Send + Sync>>>,
    /// By the job's name.
    active: Mutex<BTreeMap<LockName, Vec<Weak<ActiveSchedule>>>>,
    clock_checked_at: Mutex<Option<BootTime>>,
    login_unanswered_at: Mutex<Option<BootTime>>,
    /// The leases of their runs, which a close leaves alone.
    leases: Mutex<Vec<Weak<LeaseInner>>>,
}

impl Default for Schedulers {
    fn default() -> Self {
        Self {
            turns: Semaphore::new(TURNS),
            note_turns: Semaphore::new(NOTE_TURNS),
            requests: SharedRead::default(),
            inbox: Mutex::default(),
            active: Mutex::default(),
            clock_checked_at: Mutex::default(),
            login_unanswered_at: Mutex::default(),
            leases: Mutex::default(),
        }
    }
}

impl Schedulers {
    /// Waits for a turn to use the store, because thousands of jobs may fire together.
    pub(crate) async fn turn(&self) -> Option<SemaphorePermit<'_>> {
        self.turns.acquire().await.ok()
    }

    /// Waits for a turn to note that a firing is waiting. The notes have a queue of their own, so that on a slow store a
    /// thousand of them do not go before the requests of the job that may start.
    pub(crate) async fn note_turn(&self) -> Option<SemaphorePermit<'_>> {
        self.note_turns.acquire().await.ok()
    }

    /// Returns the reader of the requests, and creates it if no scheduler has one.
    pub(crate) fn inbox<T: Any + Send + Sync>(&self, create: impl FnOnce(&Weak<T>) -> T) -> Arc<T> {
        let mut shared = self.inbox.lock().ignore_poison();
        let existing = shared.as_ref().and_then(Weak::upgrade).and_then(|inbox| inbox.downcast().ok());
        let inbox = existing.unwrap_or_else(|| Arc::new_cyclic(create));
        let weak: Weak<T> = Arc::downgrade(&inbox);
        *shared = Some(weak);
        inbox
    }

    pub(crate) fn add(&self, job: &LockName, schedule: &Arc<ActiveSchedule>) {
        let mut active = self.active.lock().ignore_poison();
        let schedules = active.entry(job.clone()).or_default();
        schedules.retain(|schedule| schedule.strong_count() > 0);
        schedules.push(Arc::downgrade(schedule));
    }

    /// Returns the schedules that a job has now.
    pub(crate) fn of_job(&self, job: &LockName) -> Vec<Arc<ActiveSchedule>> {
        let active = self.active.lock().ignore_poison();
        let schedules = active.get(job).into_iter().flatten().filter_map(Weak::upgrade);
        schedules.filter(|schedule| !schedule.stop.is_cancelled()).collect()
    }

    /// Notes that a lease belongs to a scheduled run.
    pub(crate) fn add_run(&self, lease: &Arc<LeaseInner>) {
        let mut leases = self.leases.lock().ignore_poison();
        leases.retain(|lease| lease.strong_count() > 0);
        leases.push(Arc::downgrade(lease));
    }

    pub(crate) fn may_have_runs(&self) -> bool {
        self.leases.lock().ignore_poison().iter().any(|lease| lease.strong_count() > 0)
    }

    pub(crate) fn is_of_run(&self, lease: &Arc<LeaseInner>) -> bool {
        self.leases.lock().ignore_poison().iter().any(|own| std::ptr::eq(own.as_ptr(), Arc::as_ptr(lease)))
    }

    /// Returns `false` in an outage, so that schedules that start one after another do not each wait for the timeout.
    pub(crate) fn is_login_check_due(&self, now: BootTime) -> bool {
        self.login_unanswered_at.lock().ignore_poison().is_none_or(|at| now.since(at) >= LOGIN_CHECK_PAUSE)
    }

    pub(crate) fn note_unanswered_login(&self, now: BootTime) {
        *self.login_unanswered_at.lock().ignore_poison() = Some(now);
    }

    /// Returns `true` to one caller per `interval`, who then compares the host's clock with the store's.
    pub(crate) fn claim_clock_check(&self, now: BootTime, interval: Duration) -> bool {
        let mut checked_at = self.clock_checked_at.lock().ignore_poison();
        let is_due = checked_at.is_none_or(|at| now.since(at) >= interval);
        if is_due {
            *checked_at = Some(now);
        }
        is_due
    }
}
