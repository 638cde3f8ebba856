//! A queue that the engine fills without waiting, and that a Java thread empties.

use std::sync::{Condvar, Mutex, PoisonError};

#[derive(Debug)]
pub(crate) struct Queue<T> {
    items: Mutex<Vec<T>>,
    filled: Condvar,
    limit: usize,
}

impl<T> Queue<T> {
    /// Creates a queue that drops new items while it has `limit`.
    pub(crate) const fn new(limit: usize) -> Self {
        Self { items: Mutex::new(Vec::new()), filled: Condvar::new(), limit }
    }

    pub(crate) fn push(&self, item: T) {
        let mut items = self.items.lock().unwrap_or_else(PoisonError::into_inner);
        let was_empty = items.is_empty();
        if items.len() < self.limit {
            items.push(item);
        }
        drop(items);
        if was_empty {
            self.filled.notify_one();
        }
    }

    /// Waits until there are items.
    pub(crate) fn wait(&self) {
        let items = self.items.lock().unwrap_or_else(PoisonError::into_inner);
        drop(self.filled.wait_while(items, |items| items.is_empty()));
    }

    /// Takes all items, if there are any.
    pub(crate) fn take(&self) -> Vec<T> {
        std::mem::take(&mut *self.items.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
