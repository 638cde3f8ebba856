//! The large documents of markers and history, as this client last read or wrote them.
//!
//! One run of a job reads the same document up to four times. A copy is used only once the database has confirmed its
//! version, so an old one costs no more than time.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use leasehold_core::poison::IgnorePoison as _;

use crate::backend::{Document, Key, Kind};

/// A shorter text costs less to read than the further request that some databases need for its version.
const MIN_TEXT_BYTES: usize = 16 << 10;
/// The limit of all texts together, unless there is only one.
const MAX_TOTAL_BYTES: usize = 8 << 20;

pub(super) struct LedgerCopies<V>(Mutex<HashMap<Key, Arc<Document<V>>>>);

impl<V: Clone> LedgerCopies<V> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(super) fn get(&self, key: &Key) -> Option<Arc<Document<V>>> {
        self.0.lock().ignore_poison().get(key).cloned()
    }

    /// Notes what a key was found to have.
    pub(super) fn replace(&self, key: &Key, found: Option<&Document<V>>) {
        // The refresh of a waiter changes a lock and keeps its version.
        if key.kind == Kind::Lock {
            return;
        }
        let large = found.filter(|document| document.text.len() >= MIN_TEXT_BYTES);
        let copy = large.cloned().map(Arc::new);
        let mut copies = self.0.lock().ignore_poison();
        copies.remove(key);
        let Some(copy) = copy else { return };
        let others: usize = copies.values().map(|other| other.text.len()).sum();
        if others + copy.text.len() > MAX_TOTAL_BYTES {
            copies.clear();
        }
        copies.insert(key.clone(), copy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_large_documents_of_the_ledger_are_kept_and_within_the_limit() {
        let copies = LedgerCopies::new();
        let key = |kind, name: &str| Key { kind, name: name.to_owned() };
        let is_kept = |key: &Key, bytes| {
            copies.replace(key, Some(&Document::new("x".repeat(bytes), ())));
            copies.get(key).is_some()
        };
        let first = key(Kind::Markers, "first");
        assert!(!is_kept(&key(Kind::Lock, "first"), MIN_TEXT_BYTES));
        assert!(is_kept(&first, MIN_TEXT_BYTES));
        assert!(!is_kept(&first, MIN_TEXT_BYTES - 1));

        assert!(is_kept(&first, MAX_TOTAL_BYTES / 2));
        assert!(is_kept(&key(Kind::Archive, "second"), MAX_TOTAL_BYTES / 2));
        assert!(copies.get(&first).is_some());
        assert!(is_kept(&key(Kind::History, "third"), MIN_TEXT_BYTES));
        assert!(copies.get(&first).is_none());
    }
}
