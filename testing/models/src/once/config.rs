//! Bounds and mutants of the run-once model.

use std::time::Duration;

/// The time step, in milliseconds.
pub(super) const STEP: u32 = 1000;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// The marker is checked only before the lock is taken.
    LooksOnce,
    /// The lock is released before the marker is written.
    MarksAfterRelease,
    /// A marker overwrites an existing one.
    Overwrites,
    /// A completion marker is written before the work.
    MarksEarly,
    /// An existing marker is assumed to be another worker's, even after a lost response.
    DoubtsItself,
    /// Work starts before its start marker is acknowledged.
    StartsUnheard,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 6] = [
        Self::LooksOnce,
        Self::MarksAfterRelease,
        Self::Overwrites,
        Self::MarksEarly,
        Self::DoubtsItself,
        Self::StartsUnheard,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct Once {
    /// How many workers there are.
    pub workers: u8,
    /// Maximum starts per worker, including restarts after a crash.
    pub runs: u8,
    /// Whether the marker is written when the work starts instead of when it completes.
    pub at_start: bool,
    /// The lease TTL.
    pub ttl: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// Maximum worker crashes.
    pub deaths: u8,
    /// Maximum lost responses.
    pub losses: u8,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl Once {
    /// Returns a configuration for breadth-first search: two workers, one of which may crash.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        let at_start = mutant == Some(Mutant::StartsUnheard);
        Self {
            workers: 2,
            runs: 2,
            at_start,
            ttl: Duration::from_secs(2),
            horizon: 6000,
            deaths: 1,
            losses: 1,
            mutant,
        }
    }

    /// Returns the small configuration with the marker written at the start.
    #[must_use]
    pub fn marked_at_start() -> Self {
        Self { at_start: true, ..Self::small(None) }
    }

    /// Returns a four-worker configuration for random walks.
    #[must_use]
    pub fn large(at_start: bool) -> Self {
        Self { workers: 4, runs: 3, at_start, horizon: 20_000, deaths: 3, losses: 3, ..Self::small(None) }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}
