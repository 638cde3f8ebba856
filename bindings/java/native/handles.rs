//! Numbers by which Java refers to Rust objects. None is used twice, so a stale one finds nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) type Handle = i64;

pub(crate) fn new_handle() -> Handle {
    static NEXT: AtomicI64 = AtomicI64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Locks a mutex, even after a panic.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The objects of one type.
#[derive(Debug)]
pub(crate) struct Table<T>(Mutex<BTreeMap<Handle, T>>);

impl<T> Table<T> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub(crate) fn insert(&self, handle: Handle, value: T) {
        lock(&self.0).insert(handle, value);
    }

    pub(crate) fn add(&self, value: T) -> Handle {
        let handle = new_handle();
        self.insert(handle, value);
        handle
    }

    /// Reads an object while the table is locked, so `read` must not wait.
    pub(crate) fn read<R>(&self, handle: Handle, read: impl FnOnce(&T) -> R) -> Option<R> {
        lock(&self.0).get(&handle).map(read)
    }

    pub(crate) fn remove(&self, handle: Handle) -> Option<T> {
        lock(&self.0).remove(&handle)
    }
}
