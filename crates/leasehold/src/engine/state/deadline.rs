//! The time at which a lease is released, which its holder may move.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock};

/// The clock is read under the mutex, so a deadline that any thread has seen pass can no longer be moved.
#[derive(Debug, Default)]
pub(super) struct Deadline(Mutex<Option<BootTime>>);

impl Deadline {
    fn lock(&self) -> MutexGuard<'_, Option<BootTime>> {
        self.0.lock().ignore_poison()
    }

    pub(super) fn get(&self) -> Option<BootTime> {
        *self.lock()
    }

    pub(super) fn has_passed(&self, clock: &Clock) -> bool {
        self.lock().is_some_and(|deadline| clock.now() >= deadline)
    }

    /// Moves the deadline to `after` from now, or removes it. Does nothing if it has passed.
    pub(super) fn set(&self, clock: &Clock, after: Option<Duration>) -> bool {
        let mut deadline = self.lock();
        let now = clock.now();
        let is_ahead = deadline.is_none_or(|deadline| now < deadline);
        if is_ahead {
            *deadline = after.map(|after| now.after(after));
        }
        is_ahead
    }
}
