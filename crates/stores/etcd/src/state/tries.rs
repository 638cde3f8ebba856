//! Lets one of a client's tries at a time take a lock. Of concurrent conditional writes only one can succeed, and each
//! of the others would cost the cluster three writes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use leasehold_core::LockName;
use leasehold_core::poison::IgnorePoison as _;

/// Held by the try that writes. The value is whether the last one found the lock busy.
pub(crate) type TryMutex = tokio::sync::Mutex<bool>;

#[derive(Debug, Default)]
pub(crate) struct Tries(Mutex<HashMap<LockName, Weak<TryMutex>>>);

impl Tries {
    pub(crate) fn mutex(&self, name: &LockName) -> Arc<TryMutex> {
        let mut all = self.0.lock().ignore_poison();
        if let Some(mutex) = all.get(name).and_then(Weak::upgrade) {
            return mutex;
        }
        if all.len() == all.capacity() {
            all.retain(|_, mutex| mutex.strong_count() > 0);
        }
        let mutex = Arc::default();
        all.insert(name.clone(), Arc::downgrade(&mutex));
        mutex
    }
}
