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
    /// Leases that end although no client has watched them.
    Unwatched,
    /// Notifications for waiters.
    Push,
    /// The full TTL for a waiter that has just been woken.
    FullGrantWhenWoken,
    /// Longer queue entries and grants for a waiter on a slow link.
    Allowance,
    /// Markers and records.
    Ledger,
    /// Requests that concern both a lock and its marker.
    Combined,
    /// Transactions of several markers.
    MarkerTransactions,
    /// A ledger that removes skips before other records.
    SkipsFirst,
    /// One copy of the data, so that concurrent writes have one order.
    OneCopy,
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
    pub(crate) combined: bool,
    pub(crate) marker_transactions: bool,
    pub(crate) second: bool,
    pub(crate) clock: Option<Clock>,
    pub(crate) one_clock: bool,
    pub(crate) quorum: bool,
    pub(crate) direct_handoff: bool,
    pub(crate) full_grant_when_woken: bool,
    pub(crate) honors_allowance: bool,
    pub(crate) client_expiry: bool,
    pub(crate) trims_skips_first: bool,
    pub(crate) observes_expiry: bool,
    pub(crate) repeats_never_renew: bool,
}

impl Requirement {
    /// Returns the reason to skip a case with this requirement, or `None` if it is met.
    pub(crate) fn unmet(self, features: &Features) -> Option<&'static str> {
        // No `..`: a new capability must be handled here.
        let Capabilities {
            fencing: _,
            token_source,
            lock_modes,
            queueing,
            expiry,
            wake,
            cooldown,
            atomic_batch,
            conversion,
            transfer,
            lock_delay,
            reach: _,
            ttl: _,
        } = &features.capabilities;
        let (met, why) = match self {
            Self::Queue => (*queueing != Queueing::Never, "the store has no wait queue"),
            Self::LockModes => {
                (*lock_modes == LockModeSupport::Any, "the store supports only exclusive locks")
            }
            Self::Cooldown => (*cooldown, "the store has no cooldowns"),
            Self::Batch => (*atomic_batch, "the store has no atomic batches"),
            Self::Conversion => (*conversion, "the store has no upgrades or downgrades"),
            Self::Transfer => (*transfer, "the store cannot transfer leases"),
            Self::LockDelay => (*lock_delay, "the store has no lock delay"),
            Self::Counter => {
                (*token_source == TokenSource::Counter, "the store uses its revisions as tokens")
            }
            Self::Expiry => (
                *expiry == Expiry::PerClaim || features.client_expiry,
                "the store's leases expire only with their session",
            ),
            Self::PerClaim => (*expiry == Expiry::PerClaim, "the store has no expiry per claim"),
            Self::Unwatched => {
                (!features.observes_expiry, "the store's leases end only when they are watched")
            }
            Self::Push => (*wake == Wake::Push, "the store's waiters poll"),
            Self::FullGrantWhenWoken => (features.full_grant_when_woken, "a woken waiter gets a short grant"),
            Self::Allowance => (features.honors_allowance, "the store ignores a waiter's allowance"),
            Self::Ledger => (features.ledger, "the store has no ledger"),
            Self::Combined => (features.combined, "the store has no combined requests"),
            Self::MarkerTransactions => (features.marker_transactions, "the ledger has no transactions"),
            Self::SkipsFirst => (features.trims_skips_first, "the ledger does not remove skips first"),
            Self::OneCopy => (!features.quorum, "the nodes of a quorum order concurrent writes differently"),
            Self::Second => (features.second, "the fixture has no second client"),
            Self::Movable => (features.clock.is_some(), "the store's clock cannot be advanced"),
            Self::Frozen => {
                let frozen = features.clock.as_ref().is_some_and(|clock| !clock.runs());
                (frozen, "the store's clock cannot be frozen")
            }
            Self::Stepping => {
                let steps = features.clock.is_some() && !features.one_clock;
                (steps, "the store's wall clock cannot be stepped separately")
            }
        };
        if met { None } else { Some(why) }
    }
}
