//! A claim's status, and how long it stays valid.

use std::time::Duration;

use leasehold_core::{ClaimId, ClaimStatus, Moment, Queue, Readiness, SHORT_GRANT, State, Watch};

/// The fallback poll interval while notifications work.
pub(crate) const NET: Duration = Duration::from_secs(5);

/// A waiter polls after this long regardless, so it needs no notification about a later expiry. The poll is
/// free in practice, because the waiter refreshes its queue entry sooner.
pub(crate) const LOOKS_ANYWAY: Duration = SHORT_GRANT;

/// A claim's status and how long it stays valid.
#[derive(Debug)]
pub(crate) struct Stands {
    pub(crate) standing: ClaimStatus,
    pub(crate) ends: Duration,
}

impl Stands {
    pub(crate) fn new(line: &Queue, id: ClaimId, state: State, at: Moment) -> Self {
        let ends = ends(line, line.watch(id, &state), at).unwrap_or_default();
        Self { standing: standing(line, id, state, at), ends }
    }
}

/// Builds the status of a claim after an operation.
pub(crate) fn standing(line: &Queue, id: ClaimId, state: State, at: Moment) -> ClaimStatus {
    ClaimStatus { cursor: line.watch(id, &state).cursor(), state, server_time: Some(at.wall) }
}

/// Returns how long a response stays valid without a notification, or `None` if the caller should ask again
/// now.
pub(crate) fn ends(line: &Queue, watch: Watch, at: Moment) -> Option<Duration> {
    let most = if matches!(watch, Watch::Turn(_)) { LOOKS_ANYWAY } else { NET };
    match line.rule(at.boot, watch) {
        Readiness::Ready => None,
        Readiness::NotBefore(until) => Some(until.since(at.boot).min(most)),
        Readiness::NotYet => Some(most),
    }
}
