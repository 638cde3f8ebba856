//! Queues the engine's log events for Python's `logging`, which a Python thread feeds from here.

use std::sync::OnceLock;

use leasehold::bindings::{Epoch, log};
use pyo3::prelude::*;

use crate::notifier::Queue;

/// While this many records are undelivered, new ones are dropped.
const MAX_QUEUED: usize = 10_000;

static RECORDS: OnceLock<Box<Records>> = OnceLock::new();

/// The records of one epoch. A forked child appends its own, because the parent's may be locked forever.
#[derive(Debug)]
struct Records {
    epoch: &'static Epoch,
    queue: Queue<(u8, String)>,
    child: OnceLock<Box<Records>>,
}

/// Returns the slot for the records of the current epoch.
fn slot() -> &'static OnceLock<Box<Records>> {
    let mut slot = &RECORDS;
    let is_current = |epoch: &Epoch| epoch.is_this_process() && epoch.has_descriptors();
    while let Some(inherited) = slot.get().filter(|records| !is_current(records.epoch)) {
        slot = &inherited.child;
    }
    slot
}

/// Starts to queue events of at least `level`. Returns a descriptor that is readable while there are records.
#[pyfunction]
pub(crate) fn start_logging(level: i64) -> PyResult<i64> {
    log::forward(u8::try_from(level.clamp(0, 30)).unwrap_or(30), |level, message| {
        if let Some(records) = slot().get() {
            records.queue.push((level, message), MAX_QUEUED);
        }
    });
    if let Some(records) = slot().get() {
        return Ok(records.queue.descriptor());
    }
    let records = Records { epoch: Epoch::checked(), queue: Queue::new()?, child: OnceLock::new() };
    Ok(slot().get_or_init(|| Box::new(records)).queue.descriptor())
}

/// Returns the queued records, each as a level and a message.
#[pyfunction]
pub(crate) fn take_log_records() -> Vec<(u8, String)> {
    Epoch::watched();
    slot().get().map(|records| records.queue.take()).unwrap_or_default()
}
