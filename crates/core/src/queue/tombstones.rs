//! The ids of recently ended claims, indexed by id and by expiry.

use std::collections::{BTreeSet, HashMap};
use std::hash::{Hash, Hasher};

use crate::{BootTime, ClaimId};

/// The ids of ended claims that must not be granted again, each with an expiry.
///
/// A busy lock accumulates thousands of tombstones, so neither a lookup nor a sweep scans them all.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tombstones {
    until: HashMap<ClaimId, BootTime>,
    ends: BTreeSet<(BootTime, ClaimId)>,
}

impl Hash for Tombstones {
    /// Hashes only the ordered index. The map holds the same data, unordered.
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.ends.hash(state);
    }
}

impl Tombstones {
    /// Returns whether there are no tombstones.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.until.is_empty()
    }

    /// Returns whether this id has a tombstone.
    #[must_use]
    pub fn contains(&self, id: ClaimId) -> bool {
        self.until.contains_key(&id)
    }

    /// Returns when this id's tombstone expires, if it has one.
    #[must_use]
    pub fn until(&self, id: ClaimId) -> Option<BootTime> {
        self.until.get(&id).copied()
    }

    /// Adds a tombstone for this id that lasts at least until `until`.
    pub fn insert(&mut self, id: ClaimId, until: BootTime) {
        let old = self.until.get(&id).copied();
        if old.is_some_and(|old| old >= until) {
            return;
        }
        if let Some(old) = old {
            self.ends.remove(&(old, id));
        }
        self.until.insert(id, until);
        self.ends.insert((until, id));
    }

    /// Rolls this id's tombstone back to an earlier expiry, or removes it if `until` is `None`.
    pub(super) fn restore(&mut self, id: ClaimId, until: Option<BootTime>) {
        if let Some(now) = self.until.remove(&id) {
            self.ends.remove(&(now, id));
        }
        if let Some(until) = until {
            self.insert(id, until);
        }
    }

    /// Removes the expired tombstones.
    pub fn sweep(&mut self, now: BootTime) {
        while let Some((_, id)) = self.ends.first().copied().filter(|(until, _)| *until <= now) {
            self.ends.pop_first();
            self.until.remove(&id);
        }
    }

    /// Iterates over the tombstones, earliest expiry first.
    pub fn iter(&self) -> impl Iterator<Item = (ClaimId, BootTime)> {
        self.ends.iter().map(|(until, id)| (*id, *until))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latest_expiry_wins() {
        let id = ClaimId::random().unwrap();
        let at = BootTime::from_nanos;
        let mut tombstones = Tombstones::default();
        tombstones.insert(id, at(10));
        tombstones.insert(id, at(20));
        tombstones.insert(id, at(15));
        assert_eq!(tombstones.iter().collect::<Vec<_>>(), [(id, at(20))]);
        tombstones.sweep(at(19));
        assert!(tombstones.contains(id));
        tombstones.sweep(at(20));
        assert!(tombstones.is_empty());
    }
}
