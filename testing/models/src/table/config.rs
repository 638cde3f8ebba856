//! Bounds and mutants of the SQL table model.

use std::time::Duration;

use leasehold_core::margin;

use super::{Event, Trouble};

/// A deliberate protocol bug that the model checker must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// Expiry uses each client's own clock.
    ClientsClock,
    /// The clock is read before the row lock is taken.
    ClockBeforeWait,
    /// The rows are read before they are locked, as a single large statement would do.
    RowsBeforeWait,
    /// A lock without a row is not locked, so requests update its queue concurrently.
    NoRowNoWait,
    /// Stored times are not rewound after a backward clock step.
    NotRewound,
    /// Only claims are rewound, by their own timestamps.
    ClaimsOnlyRewound,
    /// The timestamp in the lock's row is not updated, so the next request rewinds again.
    RewoundAgain,
    /// Validity is counted from the reply.
    CountsFromReply,
    /// Validity is the full TTL, without a safety margin.
    NoMargin,
    /// A response is attributed to the most recent renewal.
    CountsForLast,
    /// A response that arrives after expiry renews the lease.
    ComesBack,
    /// An unanswered claim is assumed to have failed, and is retried under a new id.
    NewId,
    /// A renewal creates a missing lease.
    RenewalCreates,
    /// A release ends any holder's lease.
    ReleasesAny,
    /// Ended claims leave no tombstone.
    NoTombstones,
    /// A token is one more than the last one.
    TokenCounts,
    /// A token is the clock's value.
    TokenIsTime,
    /// An unused lock's counter is deleted although the clock is behind it.
    CounterForgotten,
    /// The protected resource accepts every token.
    Unfenced,
    /// A restarted client resumes the lease that it saved to a file.
    BelievesItsFile,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 20] = [
        Self::ClientsClock,
        Self::ClockBeforeWait,
        Self::RowsBeforeWait,
        Self::NoRowNoWait,
        Self::NotRewound,
        Self::ClaimsOnlyRewound,
        Self::RewoundAgain,
        Self::CountsFromReply,
        Self::NoMargin,
        Self::CountsForLast,
        Self::ComesBack,
        Self::NewId,
        Self::RenewalCreates,
        Self::ReleasesAny,
        Self::NoTombstones,
        Self::TokenCounts,
        Self::TokenIsTime,
        Self::CounterForgotten,
        Self::Unfenced,
        Self::BelievesItsFile,
    ];
}

/// The model's configuration and bounds.
#[derive(Debug, Clone)]
pub struct Table {
    /// Number of clients.
    pub clients: u8,
    /// Maximum claims per client.
    pub claims: u8,
    /// Maximum renewals per client.
    pub renewals: u8,
    /// The lease TTL.
    pub ttl: Duration,
    /// The cooldown length.
    pub lasting: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// The possible clock steps, in milliseconds.
    pub widths: &'static [i32],
    /// The fault budget.
    pub trouble: Trouble,
    /// Whether a holder may release before its lease expires.
    pub finishes: bool,
    /// Events applied to the initial state.
    pub before: Vec<Event>,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

/// Clock steps shorter than the TTL, and longer than any duration in the model.
const STEPS: &[i32] = &[-2000, -60_000, 2000, 60_000];
/// No faults.
const CALM: Trouble = Trouble {
    steps: 0,
    slips: 0,
    margins: 0,
    failovers: 0,
    crashes: 0,
    losses: 0,
    repeats: 0,
    cancels: 0,
    deaths: 0,
    closures: 0,
    writes: 0,
};

impl Table {
    /// Returns a configuration for breadth-first search: two clients, one of which holds the lock.
    #[must_use]
    pub fn small(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 2,
            claims: 1,
            renewals: 1,
            ttl: Duration::from_secs(3),
            lasting: Duration::from_secs(2),
            horizon: 5000,
            widths: &STEPS[..1],
            trouble: Trouble { steps: 1, ..CALM },
            finishes: false,
            before: first_holds(),
            mutant,
        }
    }

    /// Returns a configuration for random walks: three clients and every fault type.
    #[must_use]
    pub fn large(mutant: Option<Mutant>) -> Self {
        Self {
            clients: 3,
            claims: 3,
            renewals: 3,
            horizon: 30_000,
            widths: STEPS,
            trouble: Trouble {
                steps: 3,
                slips: 1,
                margins: 1,
                failovers: 1,
                crashes: 1,
                losses: 3,
                repeats: 2,
                cancels: 2,
                deaths: 2,
                closures: 1,
                writes: 4,
            },
            finishes: true,
            before: Vec::new(),
            ..Self::small(mutant)
        }
    }

    /// Returns the large configuration without data loss or clock steps beyond the margin. Mutual exclusion
    /// must always hold in it.
    #[must_use]
    pub fn steady() -> Self {
        let large = Self::large(None);
        Self { trouble: Trouble { steps: 0, failovers: 0, ..large.trouble }, ..large }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let still = Self { renewals: 0, trouble: CALM, widths: &STEPS[..2], ..Self::small(Some(mutant)) };
        let anew = Self { before: Vec::new(), finishes: true, ..still.clone() };
        match mutant {
            Mutant::ClientsClock | Mutant::CountsFromReply => anew,
            Mutant::RowsBeforeWait | Mutant::NoRowNoWait => anew,
            Mutant::ClockBeforeWait => Self { clients: 3, renewals: 1, ..still },
            Mutant::NotRewound => Self { horizon: 10_000, trouble: Trouble { steps: 1, ..CALM }, ..still },
            Mutant::ClaimsOnlyRewound => {
                Self { horizon: 10_000, trouble: Trouble { steps: 1, closures: 1, ..CALM }, ..still }
            }
            Mutant::RewoundAgain => Self { renewals: 2, trouble: Trouble { steps: 1, ..CALM }, ..still },
            Mutant::NoMargin => {
                Self { horizon: 3000, trouble: Trouble { slips: 1, margins: 1, ..CALM }, ..still }
            }
            Mutant::CountsForLast => Self { renewals: 2, ..still },
            Mutant::ComesBack => Self { clients: 1, renewals: 1, ..still },
            Mutant::NewId => Self { clients: 1, claims: 2, trouble: Trouble { losses: 1, ..CALM }, ..anew },
            Mutant::RenewalCreates => Self { clients: 1, renewals: 1, ..still },
            Mutant::ReleasesAny => Self { trouble: Trouble { cancels: 1, ..CALM }, ..still },
            Mutant::NoTombstones => Self { clients: 1, trouble: Trouble { cancels: 1, ..CALM }, ..anew },
            Mutant::TokenCounts => Self { claims: 2, trouble: Trouble { failovers: 1, ..CALM }, ..anew },
            Mutant::TokenIsTime => Self { trouble: Trouble { steps: 1, ..CALM }, ..still },
            Mutant::CounterForgotten => {
                Self { horizon: 10_000, trouble: Trouble { steps: 1, ..CALM }, ..still }
            }
            Mutant::Unfenced => Self { trouble: Trouble { writes: 2, ..CALM }, ..still },
            Mutant::BelievesItsFile => Self { trouble: Trouble { deaths: 1, ..CALM }, ..still },
        }
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Returns the lease's safety margin, in milliseconds.
    pub(super) fn margin(&self) -> u32 {
        u32::try_from(margin(self.ttl).as_millis()).unwrap_or(0)
    }
}

/// Returns the events that grant the lock to the first client.
fn first_holds() -> Vec<Event> {
    vec![Event::Ask(0), Event::Take(0), Event::Commit(0), Event::Hear(0)]
}
