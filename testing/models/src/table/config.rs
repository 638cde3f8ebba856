//! Bounds and mutants of the SQL table model.

use std::time::Duration;

use leasehold_core::margin;

use super::{Event, FaultBudget};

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
    /// A first attempt's statement does not check that the lock's version is still that of its snapshot.
    VersionUnchecked,
    /// Releasing an unknown id does not raise the version.
    TombstoneKeepsVersion,
    /// A first attempt's statement does not look for a tombstone.
    TombstoneUnread,
    /// A first attempt's statement uses the clock as its token although the counter is ahead.
    CounterUnread,
    /// A claim that was sent twice is released without a tombstone.
    SettledAfterRetry,
    /// A woken waiter's statement overlooks a holder that has passed the waiter.
    TurnIgnoresHolder,
    /// That statement grants the lock although an entry shows that the clock has stepped back.
    TurnNotRewound,
    /// A withdrawal that has not raised the version is acknowledged although the queue is empty.
    AsideOnEmptyQueue,
}

impl Mutant {
    /// All mutants.
    pub const ALL: [Self; 28] = [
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
        Self::VersionUnchecked,
        Self::TombstoneKeepsVersion,
        Self::TombstoneUnread,
        Self::CounterUnread,
        Self::SettledAfterRetry,
        Self::TurnIgnoresHolder,
        Self::TurnNotRewound,
        Self::AsideOnEmptyQueue,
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
    pub cooldown: Duration,
    /// The time bound, in milliseconds.
    pub horizon: u32,
    /// The possible clock steps, in milliseconds.
    pub clock_steps: &'static [i32],
    /// The fault budget.
    pub faults: FaultBudget,
    /// Whether a holder may release before its lease expires.
    pub may_release: bool,
    /// Whether clients use single statements and ask for the full TTL when woken. The third is always an older client,
    /// which does neither.
    pub has_shortcuts: bool,
    /// Events applied to the initial state.
    pub setup: Vec<Event>,
    /// The active mutant, if any.
    pub mutant: Option<Mutant>,
}

/// Clock steps shorter than the TTL, and longer than any duration in the model.
const STEPS: &[i32] = &[-2000, -60_000, 2000, 60_000];
/// No faults.
const NO_FAULTS: FaultBudget = FaultBudget {
    steps: 0,
    margin_steps: 0,
    margin_waits: 0,
    failovers: 0,
    crashes: 0,
    losses: 0,
    duplicates: 0,
    cancels: 0,
    deaths: 0,
    cooldowns: 0,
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
            cooldown: Duration::from_secs(2),
            horizon: 5000,
            clock_steps: &STEPS[..1],
            faults: FaultBudget { steps: 1, ..NO_FAULTS },
            may_release: false,
            has_shortcuts: false,
            setup: first_holds(),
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
            clock_steps: STEPS,
            faults: FaultBudget {
                steps: 3,
                margin_steps: 1,
                margin_waits: 1,
                failovers: 1,
                crashes: 1,
                losses: 3,
                duplicates: 2,
                cancels: 2,
                deaths: 2,
                cooldowns: 1,
                writes: 4,
            },
            may_release: true,
            has_shortcuts: true,
            setup: Vec::new(),
            ..Self::small(mutant)
        }
    }

    /// Returns the large configuration without data loss or clock steps beyond the margin. Mutual exclusion
    /// must always hold in it.
    #[must_use]
    pub fn steady() -> Self {
        let large = Self::large(None);
        Self { faults: FaultBudget { steps: 0, failovers: 0, ..large.faults }, ..large }
    }

    /// Returns the smallest configuration that exposes a mutant, so that it is detected quickly.
    #[must_use]
    pub fn for_mutant(mutant: Mutant) -> Self {
        let base =
            Self { renewals: 0, faults: NO_FAULTS, clock_steps: &STEPS[..2], ..Self::small(Some(mutant)) };
        let from_start = Self { setup: Vec::new(), may_release: true, ..base.clone() };
        let fresh = Self { has_shortcuts: true, horizon: 1000, ..from_start.clone() };
        let waiting = |more: &[&[Event]]| {
            let setup = [second_waits(), more.concat()].concat();
            Self { clients: 3, horizon: 3000, setup, ..fresh.clone() }
        };
        let second: &[Event] = &[Event::AdvanceTime(1000)];
        let done = |event: Event| [&[event][..], &DONE].concat();
        let woken: &[Event] = &[Event::Wake(1), Event::LockRow(0)];
        match mutant {
            Mutant::VersionUnchecked | Mutant::CounterUnread => fresh,
            Mutant::TombstoneKeepsVersion => {
                // Once the lock has a row, the release does not conflict with the statement by creating one.
                Self { clients: 1, claims: 2, faults: FaultBudget { cancels: 2, ..NO_FAULTS }, ..fresh }
            }
            Mutant::TombstoneUnread | Mutant::AsideOnEmptyQueue => {
                Self { clients: 1, faults: FaultBudget { cancels: 1, ..NO_FAULTS }, ..fresh }
            }
            Mutant::SettledAfterRetry => {
                Self { clients: 1, faults: FaultBudget { duplicates: 1, ..NO_FAULTS }, ..fresh }
            }
            Mutant::TurnIgnoresHolder => {
                // A newcomer passes only a waiter that has just come.
                waiting(&[&done(Event::Release(0)), &done(Event::Acquire(2)), second, woken])
            }
            Mutant::TurnNotRewound => {
                // Only the third client's refresh shows the step.
                let joins =
                    [done(Event::Retry(1)), done(Event::Acquire(2)), done(Event::Release(0))].concat();
                let refresh = done(Event::Retry(2));
                let world = waiting(&[second, &joins, second, &refresh, &[Event::Step(-1000)], woken]);
                Self { horizon: 4000, faults: FaultBudget { steps: 1, ..NO_FAULTS }, ..world }
            }
            Mutant::ClientsClock | Mutant::CountsFromReply => from_start,
            Mutant::RowsBeforeWait | Mutant::NoRowNoWait => from_start,
            Mutant::ClockBeforeWait => Self { clients: 3, renewals: 1, ..base },
            Mutant::NotRewound => {
                Self { horizon: 10_000, faults: FaultBudget { steps: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::ClaimsOnlyRewound => {
                Self { horizon: 10_000, faults: FaultBudget { steps: 1, cooldowns: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::RewoundAgain => {
                Self { renewals: 2, faults: FaultBudget { steps: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::NoMargin => Self {
                horizon: 3000,
                faults: FaultBudget { margin_steps: 1, margin_waits: 1, ..NO_FAULTS },
                ..base
            },
            Mutant::CountsForLast => Self { renewals: 2, ..base },
            Mutant::ComesBack => Self { clients: 1, renewals: 1, ..base },
            Mutant::NewId => {
                Self { clients: 1, claims: 2, faults: FaultBudget { losses: 1, ..NO_FAULTS }, ..from_start }
            }
            Mutant::RenewalCreates => Self { clients: 1, renewals: 1, ..base },
            Mutant::ReleasesAny => Self { faults: FaultBudget { cancels: 1, ..NO_FAULTS }, ..base },
            Mutant::NoTombstones => {
                Self { clients: 1, faults: FaultBudget { cancels: 1, ..NO_FAULTS }, ..from_start }
            }
            Mutant::TokenCounts => {
                Self { claims: 2, faults: FaultBudget { failovers: 1, ..NO_FAULTS }, ..from_start }
            }
            Mutant::TokenIsTime => Self { faults: FaultBudget { steps: 1, ..NO_FAULTS }, ..base },
            Mutant::CounterForgotten => {
                Self { horizon: 10_000, faults: FaultBudget { steps: 1, ..NO_FAULTS }, ..base }
            }
            Mutant::Unfenced => Self { faults: FaultBudget { writes: 2, ..NO_FAULTS }, ..base },
            Mutant::BelievesItsFile => Self { faults: FaultBudget { deaths: 1, ..NO_FAULTS }, ..base },
        }
    }

    /// Returns a configuration in which a holder is releasing, another client waits and a third arrives.
    #[must_use]
    pub fn contended() -> Self {
        let setup =
            [second_waits(), vec![Event::AdvanceTime(1000), Event::Release(0), Event::Acquire(3)]].concat();
        Self { clients: 4, horizon: 5000, setup, ..Self::large(None) }
    }

    pub(super) fn uses_shortcuts(&self, client: u8) -> bool {
        self.has_shortcuts && client != 2
    }

    pub(super) fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Returns the lease's safety margin, in milliseconds.
    pub(super) fn margin(&self) -> u32 {
        u32::try_from(margin(self.ttl).as_millis()).unwrap_or(0)
    }
}

/// The events that execute the first request and deliver its response.
const DONE: [Event; 3] = [Event::LockRow(0), Event::Commit(0), Event::Respond(0)];

/// Returns the events that grant the lock to the first client.
fn first_holds() -> Vec<Event> {
    [&[Event::Acquire(0)][..], &DONE].concat()
}

/// Returns the events that grant the lock to the first client by a statement, and queue the second.
fn second_waits() -> Vec<Event> {
    let attempt = |client| [Event::Acquire(client), Event::StartStatement(0), Event::EndStatement(0)];
    [&attempt(0)[..], &[Event::Respond(0)], &attempt(1), &DONE].concat()
}
