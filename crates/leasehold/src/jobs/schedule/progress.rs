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

    /// Starts a line that a reload has added at this time.
    pub(super) fn from_reload(now: u64) -> Self {
        Self(Arc::new(Mutex::new(Position::from_reload(now))))
    }

    /// Returns the position for a line that carries on in place of this one, which then starts nothing more.
    pub(super) fn hand_over(&self) -> Self {
        let mut position = self.position();
        let successor = position.clone();
        position.finish_leaving();
        Self(Arc::new(Mutex::new(successor)))
    }

    pub(super) fn position(&self) -> MutexGuard<'_, Position> {
        self.0.lock().ignore_poison()
    }
}
