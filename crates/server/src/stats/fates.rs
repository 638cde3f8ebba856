//! Remembers what became of recent leases, because a store does not say why one is gone.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use leasehold::{BootTime, LockName, Token};

/// At least this many leases are remembered, and at most twice as many.
const GENERATION: usize = 50_000;

/// What this server last knew of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    ValidUntil(BootTime),
    /// It was released, or counted as lost.
    Ended,
}

/// The fates by a hash of name and token, which keeps them small.
#[derive(Debug, Default)]
pub(super) struct Fates {
    hasher: RandomState,
    newer: HashMap<u64, Fate>,
    older: HashMap<u64, Fate>,
}

impl Fates {
    pub(super) fn get(&self, name: &LockName, token: Token) -> Option<Fate> {
        let key = self.hasher.hash_one((name, token));
        self.newer.get(&key).or_else(|| self.older.get(&key)).copied()
    }

    /// Returns the previous fate. An end is final.
    pub(super) fn set(&mut self, name: &LockName, token: Token, fate: Fate) -> Option<Fate> {
        let previous = self.get(name, token);
        if self.newer.len() >= GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
        if previous != Some(Fate::Ended) {
            self.newer.insert(self.hasher.hash_one((name, token)), fate);
        }
        previous
    }
}
