//! Lets a scheduler's position outlast the scheduler.

use std::sync::{Arc, Mutex, MutexGuard};

use leasehold_core::poison::IgnorePoison as _;

use crate::jobs::decide::scheduler::position::Position;

/// How far a scheduler has got. One that is created with a clone carries on from there, as after a reload.
#[derive(Debug, Clone)]
pub struct Progress(Arc<Mutex<Position>>);

impl Progress {
    /// Starts at this wall-clock time.
    #[must_use]
    pub fn new(now: u64) -> Self {
        Self(Arc::new(Mutex::new(Position::new(now))))
    }

    pub(super) fn position(&self) -> MutexGuard<'_, Position> {
        self.0.lock().ignore_poison()
    }
}
