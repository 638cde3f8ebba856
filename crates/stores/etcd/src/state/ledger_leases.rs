//! The etcd leases that a lock's markers or records had when this client last read or wrote them.
//!
//! A read asks for their TTLs beside the keys, instead of afterwards. A wrong hint only costs time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;

const MAX_PREFIXES: usize = 1024;
/// The most leases that are remembered of one prefix. A read asks for this many TTLs at once.
pub(crate) const MAX_LEASES: usize = 32;

/// The leases by key prefix, newest first. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct LedgerLeases(Arc<Mutex<HashMap<Vec<u8>, Vec<i64>>>>);

impl LedgerLeases {
    fn lock(&self) -> MutexGuard<'_, HashMap<Vec<u8>, Vec<i64>>> {
        self.0.lock().ignore_poison()
    }

    pub(crate) fn is_known(&self, prefix: &[u8]) -> bool {
        self.lock().contains_key(prefix)
    }

    /// Reads or changes the leases of a prefix, which is known from then on.
    pub(crate) fn with<T>(&self, prefix: &[u8], change: impl FnOnce(&mut Vec<i64>) -> T) -> T {
        let mut all = self.lock();
        if all.len() >= MAX_PREFIXES && !all.contains_key(prefix) {
            all.clear();
        }
        let leases = all.entry(prefix.to_vec()).or_default();
        let result = change(leases);
        leases.truncate(MAX_LEASES);
        result
    }

    /// Adds leases, given newest first.
    pub(crate) fn add(&self, prefix: &[u8], new: impl IntoIterator<Item = i64>) {
        self.with(prefix, |leases| {
            let new: Vec<_> = new.into_iter().take(MAX_LEASES).collect();
            leases.retain(|lease| !new.contains(lease));
            leases.splice(..0, new);
        });
    }
}
