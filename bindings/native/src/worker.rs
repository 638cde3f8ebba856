//! Who owns a handle, and is told when it is woken. A JVM is one worker. In Node.js, each thread is one.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, LazyLock};

use leasehold::bindings::mistakes::Warned;

use crate::queue::Queue;

/// The number by which a binding refers to an object.
pub type Handle = i64;

static PROCESS: LazyLock<Arc<Worker>> = LazyLock::new(|| Worker::new(|| ()));

thread_local! {
    static CURRENT: RefCell<Option<Arc<Worker>>> = const { RefCell::new(None) };
}

/// The owner of the objects that operations create inside [`enter`](Self::enter).
pub struct Worker {
    /// The handles that the binding should poll again.
    pub(crate) woken: Queue<Handle>,
    /// Each thread of Node.js has its own logger, so each gets its own warnings.
    pub(crate) warned: Box<Warned>,
    notify: Box<dyn Fn() + Send + Sync>,
}

impl Worker {
    /// Creates a worker. Any thread calls `notify` when its first handle is woken, so that must not block.
    pub fn new(notify: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { woken: Queue::new(usize::MAX), warned: Box::default(), notify: Box::new(notify) })
    }

    /// Returns the worker of the running operation. Outside [`enter`](Self::enter), that is the whole process.
    pub(crate) fn current() -> Arc<Self> {
        CURRENT.with_borrow(Clone::clone).unwrap_or_else(|| PROCESS.clone())
    }

    /// Runs operations for this worker. They must not panic.
    pub fn enter<T>(self: &Arc<Self>, operations: impl FnOnce() -> T) -> T {
        let outer = CURRENT.replace(Some(self.clone()));
        let result = operations();
        CURRENT.set(outer);
        result
    }

    /// Makes the binding run its listener for this handle.
    pub(crate) fn wake(&self, handle: Handle) {
        let is_first = self.woken.push(handle);
        if is_first {
            (self.notify)();
        }
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}
