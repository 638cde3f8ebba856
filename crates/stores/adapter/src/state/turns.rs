//! Lets one task of a client change a document at a time, since concurrent writes would only conflict.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use leasehold_core::poison::IgnorePoison as _;
use tokio::sync::OwnedMutexGuard;

use crate::backend::Key;

/// Unused entries are removed whenever the table is full and has at least this many.
const MIN_CAPACITY: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Turns(Mutex<HashMap<Key, Weak<tokio::sync::Mutex<()>>>>);

impl Turns {
    pub(super) async fn take(&self, key: &Key) -> OwnedMutexGuard<()> {
        self.mutex(key).lock_owned().await
    }

    pub(super) fn is_taken(&self, key: &Key) -> bool {
        self.0.lock().ignore_poison().get(key).is_some_and(|mutex| mutex.strong_count() > 0)
    }

    fn mutex(&self, key: &Key) -> Arc<tokio::sync::Mutex<()>> {
        let mut all = self.0.lock().ignore_poison();
        if let Some(mutex) = all.get(key).and_then(Weak::upgrade) {
            return mutex;
        }
        if all.len() >= all.capacity().max(MIN_CAPACITY) {
            all.retain(|_, mutex| mutex.strong_count() > 0);
        }
        let mutex = Arc::default();
        all.insert(key.clone(), Arc::downgrade(&mutex));
        mutex
    }
}
