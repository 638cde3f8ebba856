//! Bounds and mutants of the queue model.

use std::time::Duration;

use leasehold_core::{LockMode, QueuePolicy};

use super::FaultBudget;

/// Length of a client pause, in milliseconds. Longer than the waiter TTL and the lease TTL.
pub(super) const PAUSE: u32 = 3500;
/// A short time step, in milliseconds. Two of them count as a long wait.
pub(super) const SHORT_STEP: u32 = 60;
/// Retry delay for an unanswered claim, in milliseconds.
pub(super) const RETRY_DELAY: u32 = 500;

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// Waiters are never notified.
    WakesNobody,
    /// Waiters are notified on release but not on expiry.
    LooksOnlyAtReleases,
    /// Each poll uses a new claim id.
    AsksAnew,
    /// The refresh interval is longer than the waiter TTL.
    RefreshesSeldom,
    /// A queue position lasts as long as a lease.
    PlacesLast,
    /// A waiter is granted the full TTL immediately, even if it has crashed.
    GrantsWhole,
    /// A waiter treats a short grant as a full TTL.
    BelievesInTheWhole,
    /// A newcomer always takes a free lock, however long others have waited.
    NewcomersFirst,
    /// A transfer is implemented as a plain release.
    GivesByRelease,
    /// A client keeps using a lease after transferring it.
    GiverBelieves,
    /// A release grants the full TTL to a waiter, even if it has crashed.
    HandsOffFullTtl,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 11] = [
        Self::WakesNobody,
        Self::LooksOnlyAtReleases,
        Self::AsksAnew,
        Self::RefreshesSeldom,
        Self::PlacesLast,
        Self::GrantsWhole,
        Self::BelievesInTheWhole,
        Self::NewcomersFirst,
        Self::GivesByRelease,
        Self::GiverBelieves,
        Self::HandsOffFullTtl,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct QueueModel {
    /// Number of clients.
    pub clients: u8,
    /// Maximum claims per client.
    pub claims: u8,
    /// The lease TTL.
    pub ttl: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// The fault budget.
    pub faults: FaultBudget,
    /// The clients' queue policies.
    pub policies: &'static [QueuePolicy],
    /// The clients' lock modes.
    pub lock_modes: Vec<LockMode>,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

const NO_FAULTS: FaultBudget =
    FaultBudget { deaths: 0, pauses: 0, losses: 0, cancels: 0, transfers: 0, short_steps: 0 };

impl QueueModel {
    /// Returns a configuration for breadth-first search: three clients, one of which may crash.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 3,
            claims: 1,
            ttl: Duration::from_secs(3),
            horizon: 5000,
            faults: FaultBudget { deaths: 1, short_steps: 2, ..NO_FAULTS },
            policies: &[QueuePolicy::Fifo],
            lock_modes: vec![LockMode::EXCLUSIVE],
            mutant,
        }
    }

    /// Returns a configuration for random walks: four clients and every fault type.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 4,
            claims: 4,
            horizon: 30_000,
            faults: FaultBudget { deaths: 2, pauses: 2, losses: 3, cancels: 2, transfers: 2, short_steps: 4 },
            policies: &[QueuePolicy::Fifo, QueuePolicy::Any, QueuePolicy::Any, QueuePolicy::Any],
            ..Self::small(mutant)
        }
    }

    /// Returns the large configuration with two of the clients as readers.
    #[must_use]
    pub fn with_readers() -> Self {
        let lock_modes = vec![LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::SHARED, LockMode::EXCLUSIVE];
        Self { lock_modes, ..Self::large(None) }
    }

    /// Returns the large configuration on a semaphore for which the clients have different limits.
    #[must_use]
    pub fn with_mixed_limits() -> Self {
        let shares = [(1, 2), (1, 4), (1, 4), (2, 4)];
        let lock_modes = shares.into_iter().flat_map(|(take, of)| LockMode::permits(take, of)).collect();
        Self { lock_modes, ..Self::large(None) }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base = Self { faults: NO_FAULTS, ..Self::small(Some(mutant)) };
        match mutant {
            Mutant::WakesNobody => Self { clients: 2, ..base },
            Mutant::LooksOnlyAtReleases => {
                Self { clients: 2, faults: FaultBudget { deaths: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::AsksAnew => {
                Self { claims: 10, faults: FaultBudget { short_steps: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::RefreshesSeldom => {
                Self { faults: FaultBudget { short_steps: 2, ..NO_FAULTS }, horizon: 10_000, ..base }
            }
            Mutant::BelievesInTheWhole => Self { faults: FaultBudget { pauses: 1, ..NO_FAULTS }, ..base },
            Mutant::PlacesLast | Mutant::HandsOffFullTtl => {
                Self { faults: FaultBudget { deaths: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::GrantsWhole => Self { faults: FaultBudget { deaths: 1, losses: 1, ..NO_FAULTS }, ..base },
            Mutant::NewcomersFirst => Self {
                faults: FaultBudget { short_steps: 2, ..NO_FAULTS },
                policies: &[QueuePolicy::Any],
                ..base
            },
            Mutant::GivesByRelease | Mutant::GiverBelieves => {
                Self { faults: FaultBudget { transfers: 1, ..NO_FAULTS }, ..base }
            }
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(super) fn policy(&self, client: u8) -> QueuePolicy {
        self.policies[usize::from(client) % self.policies.len()]
    }

    pub(super) fn lock_mode(&self, client: u8) -> LockMode {
        self.lock_modes[usize::from(client) % self.lock_modes.len()]
    }
}

pub(super) fn in_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
