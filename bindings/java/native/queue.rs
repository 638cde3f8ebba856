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

    /// Waits for at least one item, and returns all.
    pub(crate) fn take(&self) -> Vec<T> {
        let items = self.items.lock().unwrap_or_else(PoisonError::into_inner);
        let filled = self.filled.wait_while(items, |items| items.is_empty());
        std::mem::take(&mut filled.unwrap_or_else(PoisonError::into_inner))
    }
}
