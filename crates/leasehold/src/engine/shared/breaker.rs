//! The circuit breaker, which lets acquires with a fallback skip a store that is known to be down.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Error, Result};

#[derive(Debug)]
pub(crate) struct Breaker {
    interval: Duration,
    /// The longest that a trial takes during an outage.
    timeout: Duration,
    /// `None` while the breaker is closed.
    outage: Mutex<Option<Outage>>,
}

#[derive(Debug)]
struct Outage {
    error: Error,
    next_trial: BootTime,
}

impl Breaker {
    pub(crate) fn new(interval: Duration, timeout: Duration) -> Self {
        Self { interval, timeout, outage: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Option<Outage>> {
        self.outage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the outage's error, unless the caller should try the store.
    pub(crate) fn admit(&self, now: BootTime) -> Result<()> {
        match &mut *self.lock() {
            Some(outage) if now < outage.next_trial => Err(outage.error.clone()),
            Some(outage) => {
                // A trial that is cancelled reports nothing, so the next one must not depend on its result.
                outage.next_trial = now.after(self.timeout).after(self.interval);
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Records an acquire that found the store unreachable.
    pub(crate) fn open(&self, error: &Error, now: BootTime) {
        *self.lock() = Some(Outage { error: error.clone(), next_trial: now.after(self.interval) });
    }

    /// Records that the store has answered.
    pub(crate) fn close(&self) {
        *self.lock() = None;
    }
}
