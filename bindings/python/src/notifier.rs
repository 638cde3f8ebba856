//! Wakes an event loop from any thread, through a file descriptor and without the GIL.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Wake, Waker};

use leasehold::bindings::IgnorePoison as _;
use pyo3::prelude::*;

use crate::sys::Bell;

/// A queue whose descriptor is readable while it has items.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    items: Mutex<Vec<T>>,
    bell: Bell,
}

impl<T> Queue<T> {
    pub(crate) fn new() -> std::io::Result<Self> {
        Ok(Self { items: Mutex::default(), bell: Bell::new()? })
    }

    pub(crate) fn descriptor(&self) -> i64 {
        self.bell.descriptor()
    }

    /// Adds an item, unless the queue has `limit` already.
    pub(crate) fn push(&self, item: T, limit: usize) {
        let mut items = self.items.lock().ignore_poison();
        let was_empty = items.is_empty();
        if items.len() < limit {
            items.push(item);
        }
        drop(items);
        if was_empty {
            self.bell.ring();
        }
    }

    pub(crate) fn take(&self) -> Vec<T> {
        self.bell.clear();
        std::mem::take(&mut self.items.lock().ignore_poison())
    }
}

/// Reports which callers should poll again.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Notifier(Arc<Queue<u64>>);

#[pymethods]
impl Notifier {
    #[new]
    fn new() -> PyResult<Self> {
        Ok(Self(Arc::new(Queue::new()?)))
    }

    fn fileno(&self) -> i64 {
        self.0.descriptor()
    }

    fn caller(&self) -> Caller {
        static KEYS: AtomicU64 = AtomicU64::new(0);
        let key = KEYS.fetch_add(1, Ordering::Relaxed);
        Caller { key, waker: Arc::new(QueueWaker { queue: self.0.clone(), key }).into() }
    }

    /// Returns the keys of the callers that were woken.
    fn take(&self) -> Vec<u64> {
        self.0.take()
    }
}

/// A task, which waits for one call at a time. The engine tells tasks apart by their wakers.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Caller {
    #[pyo3(get)]
    key: u64,
    pub(crate) waker: Waker,
}

#[derive(Debug)]
struct QueueWaker {
    queue: Arc<Queue<u64>>,
    key: u64,
}

impl Wake for QueueWaker {
    fn wake(self: Arc<Self>) {
        self.queue.push(self.key, usize::MAX);
    }
}
