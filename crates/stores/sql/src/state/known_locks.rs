//! A cache of the locks that already have a row.

use std::collections::HashSet;
use std::sync::Mutex;

use leasehold_core::LockName;
use leasehold_core::poison::IgnorePoison as _;

/// Maximum size of the cache of locks that have a row.
const MAX_KNOWN: usize = 10_000;
/// The locks that had a row when last accessed. The insert is skipped for them.
#[derive(Debug, Default)]
pub(crate) struct KnownLocks(Mutex<HashSet<LockName>>);

impl KnownLocks {
    pub(crate) fn contains(&self, name: &LockName) -> bool {
        self.0.lock().ignore_poison().contains(name)
    }

    /// Adds the locks that have a row, and removes those that do not.
    pub(crate) fn update<'a>(&self, names: impl Iterator<Item = (&'a LockName, bool)>) {
        let mut known = self.0.lock().ignore_poison();
        for (name, exists) in names {
            if !exists {
                known.remove(name);
            } else if !known.contains(name) {
                if known.len() >= MAX_KNOWN {
                    known.clear();
                }
                known.insert(name.clone());
            }
        }
    }
}
