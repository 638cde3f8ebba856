//! Bounds and mutants of the queue model.

use std::time::Duration;

use leasehold_core::{LockMode, QueuePolicy};

use super::Trouble;

/// Length of a client pause, in milliseconds. Longer than the waiter TTL and the lease TTL.
pub(super) const PAUSE: u32 = 3500;
/// A short time step, in milliseconds. Two of them count as a long wait.
pub(super) const MOMENT: u32 = 60;
/// Retry delay for an unanswered claim, in milliseconds.
pub(super) const UNHEARD: u32 = 500;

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
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 10] = [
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
    pub trouble: Trouble,
    /// The clients' queue policies.
    pub turns: &'static [QueuePolicy],
    /// The clients' lock modes.
    pub shares: &'static [LockMode],
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

const CALM: Trouble = Trouble { deaths: 0, pauses: 0, losses: 0, cancels: 0, gifts: 0, moments: 0 };

impl QueueModel {
    /// Returns a configuration for breadth-first search: three clients, one of which may crash.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 3,
            claims: 1,
            ttl: Duration::from_secs(3),
            horizon: 5000,
            trouble: Trouble { deaths: 1, moments: 2, ..CALM },
            turns: &[QueuePolicy::Fifo],
            shares: &[LockMode::EXCLUSIVE],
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
            trouble: Trouble { deaths: 2, pauses: 2, losses: 3, cancels: 2, gifts: 2, moments: 4 },
            turns: &[QueuePolicy::Fifo, QueuePolicy::Any, QueuePolicy::Any, QueuePolicy::Any],
            ..Self::small(mutant)
        }
    }

    /// Returns the large configuration with two of the clients as readers.
    #[must_use]
    pub fn of_readers() -> Self {
        let shares = &[LockMode::EXCLUSIVE, LockMode::SHARED, LockMode::SHARED, LockMode::EXCLUSIVE];
        Self { shares, ..Self::large(None) }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let calm = Self { trouble: CALM, ..Self::small(Some(mutant)) };
        match mutant {
            Mutant::WakesNobody => Self { clients: 2, ..calm },
            Mutant::LooksOnlyAtReleases => {
                Self { clients: 2, trouble: Trouble { deaths: 1, ..CALM }, ..calm }
            }
            Mutant::AsksAnew => Self { claims: 10, trouble: Trouble { moments: 1, ..CALM }, ..calm },
            Mutant::RefreshesSeldom => {
                Self { trouble: Trouble { moments: 2, ..CALM }, horizon: 10_000, ..calm }
            }
            Mutant::BelievesInTheWhole => Self { trouble: Trouble { pauses: 1, ..CALM }, ..calm },
            Mutant::PlacesLast => Self { trouble: Trouble { deaths: 1, ..CALM }, ..calm },
            Mutant::GrantsWhole => Self { trouble: Trouble { deaths: 1, losses: 1, ..CALM }, ..calm },
            Mutant::NewcomersFirst => {
                Self { trouble: Trouble { moments: 2, ..CALM }, turns: &[QueuePolicy::Any], ..calm }
            }
            Mutant::GivesByRelease | Mutant::GiverBelieves => {
                Self { trouble: Trouble { gifts: 1, ..CALM }, ..calm }
            }
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    pub(super) fn turn(&self, client: u8) -> QueuePolicy {
        self.turns[usize::from(client) % self.turns.len()]
    }

    pub(super) fn share(&self, client: u8) -> LockMode {
        self.shares[usize::from(client) % self.shares.len()]
    }
}

pub(super) fn in_millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
