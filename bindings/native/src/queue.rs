//! A queue that the engine fills without waiting, and that a thread of the binding empties.

use std::sync::{Condvar, Mutex, MutexGuard};

use leasehold::bindings::IgnorePoison as _;

#[derive(Debug)]
pub(crate) struct Queue<T> {
    state: Mutex<State<T>>,
    filled: Condvar,
    limit: usize,
}

#[derive(Debug)]
struct State<T> {
    items: Vec<T>,
    is_interrupted: bool,
    /// The number of threads in [`Queue::wait`]. A notification is a system call even if there are none.
    waiters: usize,
}

impl<T> Queue<T> {
    /// Creates a queue that drops new items while it has `limit`.
    pub(crate) const fn new(limit: usize) -> Self {
        let state = Mutex::new(State { items: Vec::new(), is_interrupted: false, waiters: 0 });
        Self { state, filled: Condvar::new(), limit }
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().ignore_poison()
    }

    /// Adds an item, and returns whether it is the first.
    pub(crate) fn push(&self, item: T) -> bool {
        let mut state = self.lock();
        let was_empty = state.items.is_empty();
        if state.items.len() < self.limit {
            state.items.push(item);
        }
        let has_waiters = state.waiters > 0;
        drop(state);
        if was_empty && has_waiters {
            self.filled.notify_one();
        }
        was_empty
    }

    /// Waits until there are items, or for an interrupt.
    pub(crate) fn wait(&self) {
        let mut state = self.lock();
        state.waiters += 1;
        while state.items.is_empty() && !state.is_interrupted {
            state = self.filled.wait(state).ignore_poison();
        }
        state.waiters -= 1;
        state.is_interrupted = false;
    }

    /// Ends the current or the next wait.
    pub(crate) fn interrupt(&self) {
        self.lock().is_interrupted = true;
        self.filled.notify_one();
    }

    /// Takes all items, if there are any.
    pub(crate) fn take(&self) -> Vec<T> {
        std::mem::take(&mut self.lock().items)
    }
}
