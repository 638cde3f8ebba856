//! What the worker thread has got to, for a caller whose deadline has passed.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::Op;
use leasehold_core::poison::IgnorePoison as _;

use crate::error::{Failure, Result};

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Whether the last attempt to begin a write found the file locked.
    is_blocked: AtomicBool,
    claims: Mutex<Claims>,
}

#[derive(Debug, Default)]
struct Claims {
    /// Whether any claim has reached a transaction.
    has_run: bool,
    /// How often all queued claims were declared to have no effect.
    cancellations: u64,
}

impl Progress {
    pub(crate) fn set_blocked(&self, is_blocked: bool) {
        self.is_blocked.store(is_blocked, Ordering::Relaxed);
    }

    /// Returns the check that a claim which is queued now must pass in its transaction.
    pub(crate) fn claim_check(self: &Arc<Self>) -> impl Fn() -> Result<()> + Send + use<> {
        let progress = self.clone();
        let cancellations = self.claims().cancellations;
        move || {
            let mut claims = progress.claims();
            if claims.cancellations != cancellations {
                return Err(Failure::write_locked());
            }
            claims.has_run = true;
            Ok(())
        }
    }

    /// Explains a timeout if the file is locked. If no claim has ever run, it cancels the queued ones, so that their
    /// outcome is known.
    pub(crate) fn on_timeout(&self, op: Op) -> Option<Failure> {
        let failure = self.is_blocked.load(Ordering::Relaxed).then(Failure::write_locked)?;
        let mut claims = self.claims();
        if op != Op::Claim || claims.has_run {
            return Some(failure.unknown());
        }
        claims.cancellations += 1;
        Some(failure)
    }

    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().ignore_poison()
    }
}
