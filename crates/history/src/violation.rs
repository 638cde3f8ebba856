//! The violations that the checker reports.

/// Identifies a claim by its process and its number within that process.
pub type ClaimKey = (u32, u64);

/// A violation of the locking guarantees.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Violation {
    /// Concurrent leases exceeded what the lock allows.
    Overlap {
        /// The claim whose grant exceeded the limit.
        key: ClaimKey,
        /// Up to three of the claims that already held the lock.
        others: Vec<ClaimKey>,
    },
    /// Two grants of one lock had the same token.
    TokenTwice {
        /// The two claims.
        keys: [ClaimKey; 2],
    },
    /// The first claim was granted before the second was requested, but its token is not lower.
    TokenOrder {
        /// The earlier and the later claim.
        keys: [ClaimKey; 2],
    },
    /// The first claim was queued before the second was requested, but the second was granted first.
    LineOrder {
        /// The earlier and the later claim.
        keys: [ClaimKey; 2],
    },
    /// A lease was renewed after it had ended.
    Revived {
        /// The claim.
        key: ClaimKey,
    },
    /// One claim was granted twice.
    GrantedTwice {
        /// The claim.
        key: ClaimKey,
    },
    /// A claim's records are inconsistent, so the history itself is corrupt.
    Impossible {
        /// The claim.
        key: ClaimKey,
        /// The inconsistency.
        why: &'static str,
    },
    /// A lease was already lost when its caller received it.
    DeliveredLost {
        /// The claim.
        key: ClaimKey,
    },
}
