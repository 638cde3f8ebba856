//! Requests that a blocking caller sends from its own thread.

use std::time::Duration;

use crate::{Claim, ClaimId, Grant, LockName, Release, Result, ServerTime};

/// A connection that a store lends to one blocking caller at a time, which saves the hops to the engine's thread
/// and back. It carries no renewals, so a stalled caller cannot delay them.
///
/// Both methods block for at most about `timeout`, need no runtime, and never wait for another caller. They return
/// `None` if the request had no effect and must go through the engine: the connection is in use or not open yet, or
/// the case is not a simple one. After an error the outcome is unknown, and the engine takes over by the claim's id.
pub trait Direct: Send + Sync {
    /// Takes a free lock, like [`Store::claim_fresh`](crate::Store::claim_fresh). Never joins a queue.
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>>;

    /// Releases a lease, like [`Store::release_settled`](crate::Store::release_settled).
    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>>;
}
