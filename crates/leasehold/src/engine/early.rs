//! Claims that an async caller writes to the store before it wakes the engine, so that the store works while the
//! engine's thread wakes up. The engine awaits the reply, with its usual timeouts and cleanup.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use leasehold_core::{BootTime, Claim, DirectReply, Grant, ServerTime};

/// A fresh claim that has been written.
pub(crate) struct EarlyClaim {
    pub(crate) claim: Claim,
    pub(crate) sent: BootTime,
    pub(crate) reply: DirectReply<(Grant, ServerTime)>,
}

/// Decides whether a caller may write its own claim.
#[derive(Debug, Default)]
pub(crate) struct EarlyGate {
    /// Whether the engine takes no more commands. A caller holds this mutex until the engine has its claim.
    closed: Mutex<bool>,
    /// Whether the latest first attempts overlapped. Batches then serve them better.
    concurrent: AtomicBool,
}

impl EarlyGate {
    /// Returns a guard. A command that is sent under it is certain to reach the engine. Never waits.
    pub(crate) fn enter(&self) -> Option<MutexGuard<'_, bool>> {
        if self.concurrent.load(Ordering::Relaxed) {
            return None;
        }
        self.closed.try_lock().ok().filter(|closed| !**closed)
    }

    pub(super) fn set_concurrent(&self, concurrent: bool) {
        self.concurrent.store(concurrent, Ordering::Relaxed);
    }

    /// Refuses further callers, after waiting for the current one.
    pub(super) fn close(&self) {
        *self.closed.lock().unwrap_or_else(PoisonError::into_inner) = true;
    }
}
