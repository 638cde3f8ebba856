//! The requirements of test cases, and the reasons printed when a case is skipped.

use leasehold_core::{Capabilities, Clock, Expiry, LockModeSupport, Queueing, TokenSource, Wake};

/// A feature that a case requires of the store or its fixture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requirement {
    /// A wait queue.
    Queue,
    /// Shared claims and permits.
    LockModes,
    /// Cooldowns after a release.
    Cooldown,
    /// Atomic claims of several locks.
    Batch,
    /// Upgrades and downgrades of a held lease.
    Conversion,
    /// Transfer of a lease to a successor.
    Transfer,
    /// Cooldowns after a lease ends without a release.
    LockDelay,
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
pub(crate) struct Features {
    pub(crate) capabilities: Capabilities,
    pub(crate) ledger: bool,
    pub(crate) second: bool,
    pub(crate) clock: Option<Clock>,
    pub(crate) one_clock: bool,
    pub(crate) quorum: bool,
    pub(crate) direct_handoff: bool,
    pub(crate) client_expiry: bool,
}

impl Requirement {
    /// Returns the reason to skip a case with this requirement, or `None` if it is met.
    pub(crate) fn unmet(self, features: &Features) -> Option<&'static str> {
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
        } = &features.capabilities;
        let (met, why) = match self {
            Self::Queue => (*queueing != Queueing::Never, "it keeps no line of waiters"),
            Self::LockModes => (*shares == LockModeSupport::Any, "it knows exclusive claims only"),
            Self::Cooldown => (*closing, "it cannot keep a name shut"),
            Self::Batch => (*together, "it cannot claim several names in one step"),
            Self::Conversion => (*reshaping, "its leases cannot change their share"),
            Self::Transfer => (*succession, "its leases cannot go to another owner"),
            Self::LockDelay => (*aftermath, "it cannot keep a name shut after an unclean end"),
            Self::Counter => (*minting == TokenSource::Counter, "its tokens are revisions of its own"),
            Self::Expiry => (
                *expiry == Expiry::PerClaim || features.client_expiry,
                "its leases end with a session, not one by one",
            ),
            Self::PerClaim => (*expiry == Expiry::PerClaim, "it keeps a deadline per session, not per claim"),
            Self::Push => (*wake == Wake::Push, "its waiters ask, they are not told"),
            Self::Ledger => (features.ledger, "it keeps no marks and records"),
            Self::Second => (features.second, "its subject gives no second client"),
            Self::Movable => (features.clock.is_some(), "its clock cannot be moved"),
            Self::Frozen => {
                let frozen = features.clock.as_ref().is_some_and(|clock| !clock.runs());
                (frozen, "its clock cannot be made to stand still")
            }
            Self::Stepping => {
                let steps = features.clock.is_some() && !features.one_clock;
                (steps, "it has no clock that could step alone")
            }
        };
        if met { None } else { Some(why) }
    }
}
