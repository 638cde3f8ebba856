//! Records the calls and results of all tasks in one total order.

use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold::{BootTime, Clock};
use leasehold_core::poison::IgnorePoison as _;

use super::model::{Kind, LeaseId, Mode};

/// A call or its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// An acquire starts.
    Requested(Mode),
    /// The acquire succeeded, with this token and remaining validity.
    Granted(u64, Duration),
    /// The acquire found the lock busy.
    Busy,
    /// The acquire was abandoned, or its outcome is unknown.
    GaveUp,
    /// A check succeeded, with this token and remaining validity.
    Holds(u64, Duration),
    /// A check reported the lease lost.
    Lost,
    /// An upgrade or downgrade starts.
    Changing(Mode),
    /// The mode changed, with this token.
    Changed(u64),
    /// The mode did not change, and will not without a new request.
    NotChanged,
    /// The outcome of the mode change is unknown.
    ChangeUnknown,
    /// A release starts.
    Releasing,
    /// The store acknowledged the release.
    Released,
    /// The release found that the lease had already ended.
    ReleasedTooLate,
    /// The outcome of the release is unknown or was not awaited.
    ReleaseUnknown,
    /// The lease is abandoned: neither renewed nor released.
    Abandoned,
    /// The run-once job finished, but is not marked yet.
    Finishing,
    /// The marker was stored, and the lease is being released.
    Finished,
    /// The job was already done.
    AlreadyDone,
    /// A `forget` starts.
    Forgetting,
    /// The `forget` removed a marker.
    Forgot,
    /// The `forget` found no marker.
    NothingToForget,
    /// The outcome of the `forget` is unknown.
    MayHaveForgotten,
}

/// An event on one lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// When, by the boot clock.
    pub at: BootTime,
    /// The lock's index in the run.
    pub name: usize,
    /// The host's index.
    pub host: usize,
    /// Which acquire, and the lease that it may have led to.
    pub lease_id: LeaseId,
    /// The call or result.
    pub what: EventKind,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, name, host, lease_id, what } = self;
        write!(f, "{:>14} name {name} host {host} #{lease_id} {what:?}", at.as_nanos())
    }
}

/// Everything recorded in a run.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Records {
    /// The primitive of each lock.
    pub kinds: Vec<Kind>,
    /// In the order in which they happened.
    pub events: Vec<Event>,
    /// Each dead host, with the event index and time of its death.
    pub deaths: Vec<(usize, usize, BootTime)>,
}

/// Collects the events of a run.
#[derive(Debug)]
pub struct Recorder {
    clock: Clock,
    records: Mutex<(Records, LeaseId)>,
}

impl Recorder {
    /// Creates a recorder for locks of these kinds.
    #[must_use]
    pub fn new(clock: Clock, kinds: Vec<Kind>) -> Self {
        Self { clock, records: Mutex::new((Records { kinds, ..Records::default() }, 0)) }
    }

    fn lock(&self) -> MutexGuard<'_, (Records, LeaseId)> {
        self.records.lock().ignore_poison()
    }

    /// Records the start of an acquire and returns its ID.
    pub fn begin_acquire(&self, name: usize, host: usize, mode: Mode) -> LeaseId {
        self.begin(name, host, EventKind::Requested(mode))
    }

    /// Records the start of an operation and returns its ID.
    pub fn begin(&self, name: usize, host: usize, what: EventKind) -> LeaseId {
        let lease_id = {
            let mut records = self.lock();
            records.1 += 1;
            records.1
        };
        self.record(name, host, lease_id, what);
        lease_id
    }

    /// Records an event at the current time.
    pub fn record(&self, name: usize, host: usize, lease_id: LeaseId, what: EventKind) {
        let mut records = self.lock();
        if records.0.deaths.iter().any(|(dead, ..)| *dead == host) {
            // Ignore dead hosts: they cannot reach the store, so nothing they do is observable.
            return;
        }
        // Under the lock, so that the order is that of the clock.
        let at = self.clock.now();
        records.0.events.push(Event { at, name, host, lease_id, what });
    }

    /// Records a host's death.
    pub fn record_death(&self, host: usize) {
        let mut records = self.lock();
        let at = records.0.events.len();
        let now = self.clock.now();
        records.0.deaths.push((host, at, now));
    }

    /// Returns a copy of the records.
    #[must_use]
    pub fn records(&self) -> Records {
        self.lock().0.clone()
    }
}
