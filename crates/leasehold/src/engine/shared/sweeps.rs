//! Decides when a client sweeps its store.

use std::sync::atomic::{AtomicU32, Ordering};

use tokio::sync::Notify;

use crate::retention::Retention;

/// A client sweeps after this many writes. Its first count starts at a random point, so that short-lived clients
/// together sweep as often.
const WRITES_PER_SWEEP: u32 = 256;

#[derive(Debug)]
pub(crate) struct Sweeps {
    pub(crate) retention: Retention,
    writes: AtomicU32,
    /// The number of writes that makes the next sweep due. It is zero unless the client sweeps.
    due_at: AtomicU32,
    changed: Notify,
}

impl Sweeps {
    pub(crate) fn new(retention: Retention) -> Self {
        Self { retention, writes: AtomicU32::new(0), due_at: AtomicU32::new(0), changed: Notify::new() }
    }

    /// Starts counting.
    pub(crate) fn enable(&self) {
        self.due_at.store(fastrand::u32(1..=WRITES_PER_SWEEP), Ordering::Relaxed);
    }

    /// Counts a request that may leave something in the store.
    pub(crate) fn count_write(&self) {
        let due_at = self.due_at.load(Ordering::Relaxed);
        if self.writes.load(Ordering::Relaxed) < due_at {
            self.writes.fetch_add(1, Ordering::Relaxed);
            self.changed.notify_one();
        }
    }

    pub(crate) fn is_due(&self) -> bool {
        self.writes.load(Ordering::Relaxed) >= self.due_at.load(Ordering::Relaxed)
    }

    /// Waits for the first write since the last sweep began.
    pub(crate) async fn written(&self) {
        while self.writes.load(Ordering::Relaxed) == 0 {
            self.changed.notified().await;
        }
    }

    pub(crate) async fn due(&self) {
        while !self.is_due() {
            self.changed.notified().await;
        }
    }

    /// Starts the count for the next sweep.
    pub(crate) fn reset(&self) {
        self.writes.store(0, Ordering::Relaxed);
        self.due_at.store(WRITES_PER_SWEEP, Ordering::Relaxed);
    }
}
