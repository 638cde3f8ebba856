//! Requests that a caller sends from its own thread.

use std::time::Duration;

use crate::{
    Claim, ClaimId, Grant, LockName, Marker, MarkerOutcome, Release, Result, ServerTime, UnlessMarked,
};

/// Connections that a store lends to one caller at a time, which saves hops to the engine's thread and back. They
/// carry no renewals, so a stalled caller cannot delay them.
///
/// No method needs a runtime or waits for another caller. Each returns `None` if the request had no effect and must go
/// through the engine: the connection is in use or not open yet, or the case is not a simple one. After an error the
/// outcome is unknown, and the engine takes over by the claim's id.
pub trait Direct: Send + Sync {
    /// Takes a free lock, like [`Store::claim_fresh`](crate::Store::claim_fresh). Never joins a queue. Blocks for at
    /// most about `timeout`.
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>>;

    /// Releases a lease, like [`Store::release_settled`](crate::Store::release_settled). Blocks for at most about
    /// `timeout`.
    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>>;

    /// Like [`Combined::claim_unless_marked`](crate::Combined::claim_unless_marked), if
    /// [that allows it](crate::Combined::allows_direct). Blocks for at most about `timeout`. The default returns `None`.
    fn claim_with_marker(
        &self,
        claim: &Claim,
        marker: &Marker,
        timeout: Duration,
    ) -> Option<Result<UnlessMarked>> {
        let _ = (claim, marker, timeout);
        None
    }

    /// Like [`Combined::mark_and_release`](crate::Combined::mark_and_release), if
    /// [that allows it](crate::Combined::allows_direct). Blocks for at most about `timeout`. The default returns `None`.
    fn release_with_marker(
        &self,
        marker: &Marker,
        id: ClaimId,
        timeout: Duration,
    ) -> Option<Result<(MarkerOutcome, bool)>> {
        let _ = (marker, id, timeout);
        None
    }
}
