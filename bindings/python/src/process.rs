//! Keeps the engine's objects safe across `fork`, the closing of all descriptors, and at the interpreter's exit.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold::bindings::Epoch;
use leasehold::bindings::IgnorePoison as _;
use leasehold::{Lost, LostReason};
use pyo3::prelude::*;

static KEEP_LEASES: AtomicBool = AtomicBool::new(false);

/// From now on, a lease that is garbage collected is left to the end of the process. A thread may still be working under it.
#[pyfunction]
pub(crate) fn keep_leases() {
    KEEP_LEASES.store(true, Ordering::SeqCst);
}

/// Waits briefly for the releases that are under way.
#[pyfunction]
pub(crate) fn flush_before_exit(py: Python<'_>) {
    // This forgets the clients whose descriptors have been closed.
    Epoch::checked();
    py.detach(leasehold::bindings::flush_before_exit);
}

/// Returns a number that changes with a fork, and once the closing of the process's descriptors has been noticed.
#[pyfunction]
pub(crate) fn epoch() -> u32 {
    Epoch::current().number()
}

/// A value that is dropped only in its own epoch. In a forked child, its destructor could wait for a thread that is gone.
/// After the program has closed all descriptors, it would write to the program's files.
#[derive(Debug)]
pub(crate) struct Owned<T> {
    value: Mutex<Option<T>>,
    epoch: &'static Epoch,
}

impl<T> Owned<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Mutex::new(Some(value)), epoch: Epoch::current() }
    }

    /// Returns the value, unless it has been taken. Only threads that hold the GIL lock the mutex, so it is never
    /// locked at a fork.
    pub(crate) fn get(&self, _gil: Python<'_>) -> MutexGuard<'_, Option<T>> {
        self.value.lock().ignore_poison()
    }

    /// Reads a value that stands for a lease. Fails if it has been taken or belongs to another epoch.
    pub(crate) fn read<R>(&self, py: Python<'_>, read: impl FnOnce(&T) -> R) -> Result<R, Lost> {
        self.check_epoch()?;
        self.get(py).as_ref().map(read).ok_or(Lost::new(LostReason::Released))
    }

    /// Takes the value, unless it has been taken. Fails if it belongs to another epoch.
    pub(crate) fn take(&self, py: Python<'_>) -> Result<Option<T>, Lost> {
        self.check_epoch().map(|()| self.get(py).take())
    }

    /// Returns the value, if dropping this will drop it.
    pub(crate) fn dropped_value(&mut self) -> Option<&T> {
        let is_taken = self.value.get_mut().ignore_poison().is_none();
        if is_taken || self.check_epoch().is_err() || KEEP_LEASES.load(Ordering::SeqCst) {
            return None;
        }
        self.value.get_mut().ignore_poison().as_ref()
    }

    fn check_epoch(&self) -> Result<(), Lost> {
        if !self.epoch.is_this_process() {
            return Err(Lost::new(LostReason::Forked));
        }
        if self.epoch.has_descriptors() { Ok(()) } else { Err(Lost::new(LostReason::Broken)) }
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        if self.dropped_value().is_none() {
            std::mem::forget(std::mem::take(&mut self.value));
        }
    }
}

/// A value of which each process has its own. A forked child starts with the default.
#[derive(Debug)]
pub(crate) struct PerProcess<T>(Mutex<Owned<Arc<T>>>);

impl<T: Default> PerProcess<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Mutex::new(Owned::new(Arc::new(value))))
    }

    /// Returns `None` if the program has closed the descriptors of a value that `has_descriptors`.
    pub(crate) fn get(&self, py: Python<'_>, has_descriptors: fn(&T) -> bool) -> Option<Arc<T>> {
        let mut owned = self.0.lock().ignore_poison();
        if owned.check_epoch().is_err() {
            if owned.epoch.is_this_process() && owned.get(py).as_deref().is_some_and(has_descriptors) {
                return None;
            }
            Epoch::checked();
            *owned = Owned::new(Arc::default());
        }
        Some(owned.get(py).get_or_insert_default().clone())
    }
}
