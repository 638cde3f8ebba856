//! Numbers by which the binding refers to Rust objects. None is used twice, so a stale one finds nothing.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use leasehold::bindings::IgnorePoison as _;

use crate::worker::{Handle, Worker};

pub(crate) fn new_handle() -> Handle {
    static NEXT: AtomicI64 = AtomicI64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// The objects of one type, each with the worker that owns it.
#[derive(Debug)]
pub(crate) struct Table<T>(Mutex<BTreeMap<Handle, (Arc<Worker>, T)>>);

impl<T> Table<T> {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    pub(crate) fn insert(&self, handle: Handle, value: T) {
        self.0.lock().ignore_poison().insert(handle, (Worker::current(), value));
    }

    pub(crate) fn add(&self, value: T) -> Handle {
        let handle = new_handle();
        self.insert(handle, value);
        handle
    }

    /// Reads an object while the table is locked, so `read` must not wait.
    pub(crate) fn read<R>(&self, handle: Handle, read: impl FnOnce(&T) -> R) -> Option<R> {
        self.0.lock().ignore_poison().get(&handle).map(|(_, value)| read(value))
    }

    pub(crate) fn remove(&self, handle: Handle) -> Option<T> {
        self.0.lock().ignore_poison().remove(&handle).map(|(_, value)| value)
    }

    /// Removes the objects of a worker.
    pub(crate) fn remove_all(&self, worker: &Worker) -> Vec<(Handle, T)> {
        let mut objects = self.0.lock().ignore_poison();
        let removed = objects.extract_if(.., |_, (owner, _)| std::ptr::eq(&**owner, worker));
        removed.map(|(handle, (_, value))| (handle, value)).collect()
    }
}
