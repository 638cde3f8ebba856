//! Bounds and mutants of the local handoff model.

use std::time::Duration;

/// The time step, in milliseconds.
pub(super) const STEP: u32 = 250;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// All tenures under one claim reuse its token.
    SameToken,
    /// The store reserves only one token although several are used.
    ReservesOne,
    /// Local handoff continues for as long as tasks are waiting.
    ForEver,
    /// A task that receives a handoff assumes a full TTL.
    BelievesAnew,
    /// A lease is handed off after the store has lost it.
    HandsOnWhatIsLost,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 5] =
        [Self::SameToken, Self::ReservesOne, Self::ForEver, Self::BelievesAnew, Self::HandsOnWhatIsLost];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct CohortModel {
    /// Number of tasks in the process.
    pub tasks: u8,
    /// Acquisitions per task, and for the competing process.
    pub acquisitions: u8,
    /// Number of tokens reserved per claim.
    pub tokens_per_claim: u32,
    /// The lease TTL.
    pub ttl: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// Maximum forced releases.
    pub breaks: u8,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

impl CohortModel {
    /// Returns a three-task configuration for breadth-first search.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            tasks: 3,
            acquisitions: 1,
            tokens_per_claim: 3,
            ttl: Duration::from_secs(1),
            horizon: 2000,
            breaks: 1,
            mutant,
        }
    }

    /// Returns a configuration for random walks: six tasks that acquire repeatedly.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            tasks: 6,
            acquisitions: 5,
            tokens_per_claim: 5,
            horizon: 20_000,
            breaks: 2,
            ..Self::small(mutant)
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }
}
