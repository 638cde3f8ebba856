//! Using a lock after a thread has panicked while holding it. This module is internal to the Leasehold workspace.

use std::sync::{LockResult, PoisonError};

/// Extends the results of `Mutex`, `RwLock` and `Condvar`.
///
/// A panic in one thread must not keep the others from renewing and releasing their leases.
pub trait IgnorePoison<T> {
    /// Returns the guard or value, even if the lock is poisoned.
    fn ignore_poison(self) -> T;
}

impl<T> IgnorePoison<T> for LockResult<T> {
    fn ignore_poison(self) -> T {
        self.unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[test]
    fn a_poisoned_mutex_keeps_its_value() {
        let mutex = Mutex::new(1);
        let _ = std::panic::catch_unwind(|| {
            let mut value = mutex.lock().ignore_poison();
            *value = 2;
            panic!("while the mutex is locked");
        });
        assert!(mutex.is_poisoned());
        assert_eq!(*mutex.lock().ignore_poison(), 2);
    }
}
