//! Keeps the engine's objects safe across `fork` and at the interpreter's exit.
#![expect(unsafe_code, reason = "only `pthread_atfork` sees a fork that C code makes, as uWSGI's does")]

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold::bindings::{ForkPause, Process};
use leasehold::{Lost, LostReason};
use pyo3::prelude::*;

static KEEP_LEASES: AtomicBool = AtomicBool::new(false);

thread_local! {
    static PAUSE: RefCell<Option<ForkPause>> = const { RefCell::new(None) };
}

/// From now on, a lease that is garbage collected is left to its TTL. A thread may still be working under it.
#[pyfunction]
pub(crate) fn keep_leases() {
    KEEP_LEASES.store(true, Ordering::SeqCst);
}

pub(crate) fn register_fork_handlers() -> std::io::Result<()> {
    extern "C" fn prepare() {
        _ = PAUSE.try_with(|pause| _ = pause.borrow_mut().get_or_insert_with(ForkPause::begin));
    }
    extern "C" fn parent() {
        _ = PAUSE.try_with(RefCell::take);
    }
    extern "C" fn child() {
        _ = PAUSE.try_with(|pause| pause.take().map(ForkPause::end_in_child));
    }
    // SAFETY: the handlers do not unwind, and Python never unloads an extension module.
    match unsafe { libc::pthread_atfork(Some(prepare), Some(parent), Some(child)) } {
        0 => Ok(()),
        error => Err(std::io::Error::from_raw_os_error(error)),
    }
}

/// A value that only its own process drops. In a forked child, its destructor could wait for a thread that is gone.
#[derive(Debug)]
pub(crate) struct Owned<T> {
    value: Mutex<Option<T>>,
    process: Process,
}

impl<T> Owned<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { value: Mutex::new(Some(value)), process: Process::this() }
    }

    /// Returns the value, unless it has been taken. Only threads that hold the GIL lock the mutex, so it is never
    /// locked at a fork.
    pub(crate) fn get(&self, _gil: Python<'_>) -> MutexGuard<'_, Option<T>> {
        self.value.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads a value that stands for a lease. Fails if it has been taken or belongs to another process.
    pub(crate) fn read<R>(&self, py: Python<'_>, read: impl FnOnce(&T) -> R) -> Result<R, Lost> {
        if self.is_inherited() {
            return Err(Lost::new(LostReason::Forked));
        }
        self.get(py).as_ref().map(read).ok_or(Lost::new(LostReason::Released))
    }

    /// Takes the value, unless it has been taken or belongs to another process.
    pub(crate) fn take(&self, py: Python<'_>) -> Option<T> {
        if self.is_inherited() { None } else { self.get(py).take() }
    }

    /// Returns the value, if dropping this will drop it.
    pub(crate) fn dropped_value(&mut self) -> Option<&T> {
        if self.is_inherited() || KEEP_LEASES.load(Ordering::SeqCst) {
            return None;
        }
        self.value.get_mut().unwrap_or_else(PoisonError::into_inner).as_ref()
    }

    pub(crate) fn is_inherited(&self) -> bool {
        !self.process.is_this()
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

    pub(crate) fn get(&self, py: Python<'_>) -> Arc<T> {
        let mut owned = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if owned.is_inherited() {
            *owned = Owned::new(Arc::default());
        }
        owned.get(py).get_or_insert_default().clone()
    }
}
