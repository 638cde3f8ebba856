//! Warns about a lock name that repeats the store's key prefix, as a Redis key that was copied from older code does.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_core::LockName;

#[derive(Debug)]
pub(crate) struct KeyPrefix {
    prefix: &'static str,
    has_warned: AtomicBool,
}

impl KeyPrefix {
    pub(crate) fn new(prefix: &'static str) -> Self {
        Self { prefix, has_warned: AtomicBool::new(false) }
    }

    /// Warns at most once.
    pub(crate) fn check(&self, name: &LockName) {
        let prefix = self.prefix;
        if let Some(rest) = name.as_str().strip_prefix(prefix)
            && !self.has_warned.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "the key of the lock {name} is {prefix}{name}, so it does not exclude other code that locks the key \
                 {name}; for that key, name the lock {rest}; to keep this one, add prefix={prefix} to the store's URL"
            );
        }
    }
}
