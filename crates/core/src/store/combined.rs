//! Requests that do the work of several, in one round trip and one commit.

use async_trait::async_trait;

use crate::{Claim, ClaimId, ClaimStatus, LockName, Marker, MarkerKind, MarkerOutcome, Result};

/// Requests that concern a lock and one of its markers. With them, an idempotent call takes two round trips.
#[async_trait]
pub trait Combined: Send + Sync {
    /// Returns the marker that has the kind, name and key of `marker`. If there is none and the lock is free, grants the
    /// claim like [`Store::claim_fresh`](crate::Store::claim_fresh), and [makes room](crate::Ledger::make_room_for) for
    /// `marker`. Both have the same name.
    ///
    /// No claim is granted after the release of a lease under which that marker was written. Only a grant writes anything.
    ///
    /// # Errors
    ///
    /// As [`Store::claim`](crate::Store::claim).
    ///
    /// # Cancel safety
    ///
    /// As [`Store::claim_fresh`](crate::Store::claim_fresh).
    async fn claim_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked>;

    /// [Creates a marker](crate::Ledger::mark), whatever has become of the lease `id` on the lock with its name. Then
    /// releases that lease like [`Store::release_settled`](crate::Store::release_settled), if that is simple.
    ///
    /// Returns the marker's outcome, and whether the lease was released. It is never released without a marker.
    ///
    /// # Errors
    ///
    /// Fails if the marker cannot be written. If the outcome is unknown, the lease may have been released too.
    ///
    /// # Cancel safety
    ///
    /// As for an unknown outcome.
    async fn mark_and_release(&self, marker: &Marker, id: ClaimId) -> Result<(MarkerOutcome, bool)>;

    /// Like [`claim_unless_marked`](Self::claim_unless_marked), for an ordinary claim: any client may have sent its id, and
    /// may send it again. An id that is spent is declined, and one that is granted is spent once its lease has ended
    /// (clause 1). A claim that holds the lock already gets its grant, or is declined. The default declines every claim.
    ///
    /// # Errors
    ///
    /// As [`Store::claim`](crate::Store::claim).
    ///
    /// # Cancel safety
    ///
    /// As [`Store::claim`](crate::Store::claim).
    async fn claim_ordinary_unless_marked(&self, claim: &Claim, marker: &Marker) -> Result<UnlessMarked> {
        let _ = (claim, marker);
        Ok(UnlessMarked::Declined)
    }

    /// Like [`mark_and_release`](Self::mark_and_release), for the lease of an ordinary claim: an id that is released is
    /// spent. The default does nothing and returns `None`, so that the caller makes separate requests.
    ///
    /// # Errors
    ///
    /// As [`mark_and_release`](Self::mark_and_release).
    ///
    /// # Cancel safety
    ///
    /// As for an unknown outcome.
    async fn mark_and_release_ordinary(
        &self,
        marker: &Marker,
        id: ClaimId,
    ) -> Result<Option<(MarkerOutcome, bool)>> {
        let _ = (marker, id);
        Ok(None)
    }

    /// Returns whether a blocking caller may send these requests through the store's [`Direct`](crate::Direct) instead.
    /// The default is `false`, so that a store which wraps another sees them all.
    fn allows_direct(&self) -> bool {
        false
    }
}

/// The result of [`Combined::claim_unless_marked`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum UnlessMarked {
    /// There is no such marker, and this is the status of the granted claim.
    Granted(ClaimStatus),
    /// The marker exists.
    Marked(Box<Marker>),
    /// The lock is busy, or the case is not a simple one. The caller must make separate requests.
    Declined,
}

/// Changes several markers, of any names, in one transaction.
#[async_trait]
pub trait MarkerTransactions: Send + Sync {
    /// Makes the `removals`, and then [creates](crate::Ledger::mark) the `markers`. Returns the outcome of each of those.
    ///
    /// # Errors
    ///
    /// Fails if one of the changes does. Either all have been made or none, and retrying is safe.
    async fn change_markers(&self, removals: &[Removal], markers: &[Marker]) -> Result<Vec<MarkerOutcome>>;
}

/// A marker to remove.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Removal {
    /// The marker's purpose.
    pub kind: MarkerKind,
    /// The lock that it refers to.
    pub name: LockName,
    /// Its key.
    pub key: String,
    /// If this is set, a marker with another text stays.
    pub text: Option<String>,
}

impl Removal {
    /// Removes whichever marker has this key.
    #[must_use]
    pub fn of_key(kind: MarkerKind, name: LockName, key: String) -> Self {
        Self { kind, name, key, text: None }
    }

    /// Removes this marker, and no other that has taken its key.
    #[must_use]
    pub fn of_marker(Marker { kind, name, key, text, .. }: Marker) -> Self {
        Self { kind, name, key, text: Some(text) }
    }
}
