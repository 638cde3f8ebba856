//! What this client has learned about the cluster and its locks. A wrong hint only costs time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use leasehold_core::LockName;
use leasehold_core::poison::IgnorePoison as _;

/// After this many consecutive claims found an empty queue, the next one expects the same.
const MIN_EMPTY_STREAK: usize = 8;
/// After this many, a batch expects all of its locks to be free. A wrong guess costs a round trip.
const MIN_FREE_STREAK: usize = 128;
/// A queue of this length is unlikely to be empty at this client's next claim.
const MIN_LONG_QUEUE: usize = 4;
/// By default etcd allows 128 operations in a transaction, and counts nested ones on top of their parent's.
const MAX_BATCH: usize = 64;

/// The number of consecutive claims that found an empty queue.
#[derive(Debug, Default)]
pub(crate) struct Contention(AtomicUsize);

impl Contention {
    /// Records whether a new claim found keys in its queue.
    pub(crate) fn record(&self, busy: bool) {
        if busy {
            self.0.store(0, Ordering::Relaxed);
        } else {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn is_likely(&self) -> bool {
        self.0.load(Ordering::Relaxed) < MIN_EMPTY_STREAK
    }

    pub(crate) fn is_rare(&self) -> bool {
        self.0.load(Ordering::Relaxed) >= MIN_FREE_STREAK
    }
}

/// The lock whose queue this client joined last, if that queue was long.
#[derive(Debug, Default)]
pub(crate) struct LongQueue(Mutex<Option<LockName>>);

impl LongQueue {
    pub(crate) fn record(&self, name: &LockName, length: usize) {
        *self.0.lock().ignore_poison() = (length >= MIN_LONG_QUEUE).then(|| name.clone());
    }

    pub(crate) fn is(&self, name: &LockName) -> bool {
        self.0.lock().ignore_poison().as_ref() == Some(name)
    }
}

/// How many locks one transaction may acquire, renew or release. It can fall to zero.
#[derive(Debug)]
pub(crate) struct BatchLimit(AtomicUsize);

impl Default for BatchLimit {
    fn default() -> Self {
        Self(AtomicUsize::new(MAX_BATCH))
    }
}

impl BatchLimit {
    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Records that a batch of this size exceeded the cluster's `--max-txn-ops` or `--max-request-bytes`.
    pub(crate) fn refused(&self, size: usize) {
        self.0.fetch_min(size / 2, Ordering::Relaxed);
    }
}
