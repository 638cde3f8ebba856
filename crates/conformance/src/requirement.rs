//! The requirements of test cases, and the reasons printed when a case is skipped.

use leasehold_core::{Capabilities, Clock, Expiry, LockModeSupport, Queueing, TokenSource, Wake};

/// A feature that a case requires of the store or its fixture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// A wait queue.
    Line,
    /// Shared claims and permits.
    Shares,
    /// Cooldowns after a release.
    Closing,
    /// Atomic claims of several locks.
    Together,
    /// Upgrades and downgrades of a held lease.
    Reshaping,
    /// Transfer of a lease to a successor.
    Succession,
    /// Cooldowns after a lease ends without a release.
    Aftermath,
    /// Tokens from a counter.
    Counter,
    /// Leases and queue entries that end when they are not renewed, even if their client lives on.
    Expiry,
    /// A deadline for each claim in the store itself, which short grants and the remaining time depend on.
    PerClaim,
    /// Notifications for waiters.
    Push,
    /// Markers and records.
    Ledger,
    /// A second client.
    Second,
    /// A clock that the suite can move.
    Movable,
    /// A clock that stands still unless it is moved.
    Frozen,
    /// A wall clock for tokens that can step independently of the clock for expiry.
    Stepping,
}

/// What a store and its fixture support.
#[derive(Debug, Clone)]
pub(crate) struct Offer {
    pub(crate) capabilities: Capabilities,
    pub(crate) ledger: bool,
    pub(crate) second: bool,
    pub(crate) clock: Option<Clock>,
    pub(crate) one_clock: bool,
    pub(crate) of_several: bool,
    pub(crate) passes_on: bool,
    pub(crate) client_expiry: bool,
}

impl Need {
    /// Returns the reason to skip a case with this requirement, or `None` if it is met.
    pub(crate) fn unmet(self, offer: &Offer) -> Option<&'static str> {
        // No `..`: a new capability must be handled here.
        let Capabilities {
            fencing: _,
            minting,
            shares,
            queueing,
            expiry,
            wake,
            closing,
            together,
            reshaping,
            succession,
            aftermath,
            reach: _,
            ttl: _,
        } = &offer.capabilities;
        let (met, why) = match self {
            Self::Line => (*queueing != Queueing::Never, "it keeps no line of waiters"),
            Self::Shares => (*shares == LockModeSupport::Any, "it knows exclusive claims only"),
            Self::Closing => (*closing, "it cannot keep a name shut"),
            Self::Together => (*together, "it cannot claim several names in one step"),
            Self::Reshaping => (*reshaping, "its leases cannot change their share"),
            Self::Succession => (*succession, "its leases cannot go to another owner"),
            Self::Aftermath => (*aftermath, "it cannot keep a name shut after an unclean end"),
            Self::Counter => (*minting == TokenSource::Counter, "its tokens are revisions of its own"),
            Self::Expiry => (
                *expiry == Expiry::PerClaim || offer.client_expiry,
                "its leases end with a session, not one by one",
            ),
            Self::PerClaim => (*expiry == Expiry::PerClaim, "it keeps a deadline per session, not per claim"),
            Self::Push => (*wake == Wake::Push, "its waiters ask, they are not told"),
            Self::Ledger => (offer.ledger, "it keeps no marks and records"),
            Self::Second => (offer.second, "its subject gives no second client"),
            Self::Movable => (offer.clock.is_some(), "its clock cannot be moved"),
            Self::Frozen => {
                let frozen = offer.clock.as_ref().is_some_and(|clock| !clock.runs());
                (frozen, "its clock cannot be made to stand still")
            }
            Self::Stepping => {
                let steps = offer.clock.is_some() && !offer.one_clock;
                (steps, "it has no clock that could step alone")
            }
        };
        if met { None } else { Some(why) }
    }
}
