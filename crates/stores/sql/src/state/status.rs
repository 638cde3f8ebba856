//! A claim's status, and how long it stays valid.

use std::time::Duration;

use leasehold_core::store_support::queue_claim_status;
use leasehold_core::{
    BootTime, ClaimId, ClaimStatus, Clock, Moment, Queue, Readiness, SHORT_GRANT, State, Watch,
};

/// The fallback poll interval while notifications work.
pub(crate) const FALLBACK_POLL: Duration = Duration::from_secs(5);

/// A waiter polls after this long regardless, so it needs no notification about a later expiry. The poll is
/// free in practice, because the waiter refreshes its queue entry sooner.
pub(crate) const MAX_WAITER_POLL: Duration = SHORT_GRANT;

/// A claim's status and how long it stays valid.
#[derive(Debug)]
pub(crate) struct TimedStatus {
    pub(crate) status: ClaimStatus,
    pub(crate) valid_for: Duration,
    /// When the server's time in `status` arrived.
    pub(crate) seen: BootTime,
}

impl TimedStatus {
    pub(crate) fn new(queue: &Queue, id: ClaimId, state: State, at: Moment) -> Self {
        let valid_for = valid_for(queue, queue.watch(id, &state), at).unwrap_or_default();
        Self::of(queue_claim_status(queue, id, state, at), valid_for)
    }

    /// Wraps a status that has just arrived.
    pub(crate) fn of(status: ClaimStatus, valid_for: Duration) -> Self {
        Self { status, valid_for, seen: Clock::system().now() }
    }
}

/// Returns how long a response stays valid without a notification, or `None` if the caller should ask again
/// now.
pub(crate) fn valid_for(queue: &Queue, watch: Watch, at: Moment) -> Option<Duration> {
    let max = if matches!(watch, Watch::Turn(_)) { MAX_WAITER_POLL } else { FALLBACK_POLL };
    match queue.readiness(at.boot, watch) {
        Readiness::Ready => None,
        Readiness::NotBefore(until) => Some(until.since(at.boot).min(max)),
        Readiness::NotYet => Some(max),
    }
}
