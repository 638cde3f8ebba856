//! An in-memory recorder that puts the events of one process's tasks in a total order.

use std::sync::{Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Claim, Clock};

use crate::{EventKind, FaultKind, Record};

/// Collects records with strictly increasing timestamps. Otherwise, on a frozen clock, all events would be
/// simultaneous and their order could not be checked.
#[derive(Debug)]
pub struct Recorder {
    clock: Clock,
    records: Mutex<Vec<Record>>,
}

impl Recorder {
    /// Creates an empty recorder that stamps records with `clock`.
    #[must_use]
    pub fn new(clock: Clock) -> Self {
        Self { clock, records: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Record>> {
        self.records.lock().ignore_poison()
    }

    /// Records an event of a claim and returns its timestamp.
    pub fn record(&self, process: u32, claim: u64, what: EventKind) -> BootTime {
        let mut records = self.lock();
        let last = records.last().map_or(0, |record| record.at.as_nanos());
        let at = BootTime::from_nanos(self.clock.now().as_nanos().max(last + 1));
        records.push(Record { at, process, claim, what });
        at
    }

    /// Records an attempt to acquire `claim`.
    pub fn asked(&self, process: u32, number: u64, attempt: u32, claim: &Claim) {
        let Claim { name, lock_mode, queue_policy, .. } = claim;
        self.record(
            process,
            number,
            EventKind::Asked {
                name: name.clone(),
                attempt,
                queue_policy: *queue_policy,
                lock_mode: *lock_mode,
            },
        );
    }

    /// Records an injected fault.
    pub fn fault(&self, process: u32, what: &str) {
        self.record(process, 0, EventKind::Fault(FaultKind::Other(what.to_owned())));
    }

    /// Returns the records so far, oldest first.
    pub fn records(&self) -> Vec<Record> {
        self.lock().clone()
    }
}
