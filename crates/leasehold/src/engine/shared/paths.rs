//! Counts the ways in which leases have reached their callers, so that stress tests can show what they covered.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    Direct,
    Batched,
    Queued,
    HandedOff,
    Stale,
}

/// The number of a client's leases that took each path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Paths {
    /// Granted on a blocking caller's own thread.
    pub direct: u64,
    /// Granted at the first attempt, in a batch.
    pub batched: u64,
    /// Granted through the claim driver.
    pub queued: u64,
    /// Passed on by another task of the client.
    pub handed_off: u64,
    /// Not delivered, because the caller came too late.
    pub stale: u64,
    /// Whether the store has a direct connection.
    pub has_direct: bool,
}

#[derive(Debug, Default)]
pub(crate) struct PathCounters([AtomicU64; 5]);

impl PathCounters {
    pub(crate) fn count(&self, path: Path) {
        self.0[path as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self, has_direct: bool) -> Paths {
        let [direct, batched, queued, handed_off, stale] =
            self.0.each_ref().map(|count| count.load(Ordering::Relaxed));
        Paths { direct, batched, queued, handed_off, stale, has_direct }
    }
}
