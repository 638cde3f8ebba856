//! Lost leases and their causes.

use std::fmt;

/// Why a lease was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LostReason {
    /// The lease expired on this machine's boot clock before a renewal succeeded.
    Expired,
    /// The lease was broken deliberately.
    Broken,
    /// Another claim now holds the lock.
    Superseded,
    /// The store no longer has the lease, or was replaced.
    StoreForgot,
    /// The lease exceeded the maximum hold time that its holder had set.
    HeldTooLong,
    /// The lease was released.
    Released,
    /// This process is a fork of the one that holds the lease.
    Forked,
}

impl fmt::Display for LostReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "it expired before a renewal succeeded",
            Self::Broken => "it was broken by another client",
            Self::Superseded => "the lock is now held by another client",
            Self::StoreForgot => "the store no longer has it",
            Self::HeldTooLong => "it was held longer than allowed",
            Self::Released => "it was released",
            Self::Forked => "a forked process does not inherit its parent's lease",
        })
    }
}

/// The error for a lost lease. The loss is permanent: acquire a new lease.
#[derive(Debug, Clone, PartialEq, Eq, Hash, thiserror::Error)]
#[error("the lease is lost: {reason}")]
#[non_exhaustive]
pub struct Lost {
    /// Why the lease was lost.
    pub reason: LostReason,
}

impl Lost {
    /// Creates the error with the given reason.
    #[must_use]
    pub const fn new(reason: LostReason) -> Self {
        Self { reason }
    }
}
