//! What a front end supplies to [`Requested::begin`](super::requested::Requested::begin): its own kind of lease.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Busy, Error, Lost, Result};

use super::busy::Inquiry;
use super::spec::Runner;
use crate::client::Leasehold;
use crate::config::Wait;
use crate::engine::shared::marker_check::MarkerCheck;
use crate::jobs::outcome::Warning;
use crate::primitives::mutex::Lock;

/// Claims, checks and gives back the lease of a run. The library, the command and the service each have one.
pub trait Claimant {
    /// A lease that has been granted.
    type Lease;
    /// A reason of the front end's own to end the run, such as a signal.
    type Stop;

    /// Acquires the run's locks. It fails with [`Error::Busy`] or [`Error::TimedOut`] if they are taken.
    fn take_lease(&self, terms: &Terms<'_>) -> impl Future<Output = Result<Self::Lease, Halt<Self::Stop>>>;

    /// Tries the lock once, in the request that also reads the marker. `None` leads to the separate requests.
    fn claim_at_once(
        &self,
        _terms: &Terms<'_>,
    ) -> impl Future<Output = Result<Option<Self::Lease>, Halt<Self::Stop>>> {
        async { Ok(None) }
    }

    /// Describes a lease.
    fn grant(&self, lease: &Self::Lease) -> Grant;

    /// Fails if the lease is known to have ended.
    fn check(&self, lease: &Self::Lease) -> Result<(), Lost>;

    /// Makes the lease ready for the work, once the start is stored. After an error, the start is withdrawn.
    fn hand_over(&self, lease: &mut Self::Lease) -> impl Future<Output = Result<()>>;

    /// Releases a lease under which no work has run, without a cooldown. `error` is the one that ends the run, if any.
    fn give_back(&self, lease: Self::Lease, error: Option<&Error>) -> impl Future<Output = ()>;

    /// Gives such a lease up without waiting for the store. It is held until the returned value is dropped.
    fn abandon(&self, lease: Self::Lease) -> Box<dyn Send>;

    /// Shows a warning.
    fn warn(&self, warning: Warning);

    /// Returns whether it can claim once more if its lease ends between the start and the work.
    fn can_claim_again(&self) -> bool {
        true
    }

    /// Returns the error to report if the marker of a start could not be written under this lease.
    fn explain_unmarked_start(&self, _lease: &Self::Lease, error: Error) -> Error {
        error
    }

    /// Awaits the requests of a phase other than the claim. The front end may limit or interrupt them.
    fn supervise<T>(
        &self,
        _phase: Phase,
        requests: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T, Halt<Self::Stop>>> {
        async { Ok(requests.await?) }
    }

    /// Chooses what follows an error before the claim, if no standby outlasts it.
    fn after_failed_watch(&self, _error: &Error) -> impl Future<Output = AfterFailedWatch> {
        async { AfterFailedWatch::Fail }
    }
}

/// A part of the beginning of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// It reads the facts without a lease. A standby waits here.
    Watch,
    /// It acquires its locks.
    Claim,
    /// It has found its lock busy, and looks for a better reason to skip.
    Recheck,
    /// It decides again under the lease, and stores its start.
    Confirm,
    /// The front end makes the lease ready for the work.
    HandOver,
    /// It removes what its start has stored, because the work will not begin.
    Withdraw,
}

/// Why a phase has not completed.
#[derive(Debug)]
pub enum Halt<S> {
    /// A request has failed.
    Error(Error),
    /// The front end ends the run.
    Stop(S),
}

impl<S> From<Error> for Halt<S> {
    fn from(error: Error) -> Self {
        Self::Error(error)
    }
}

/// What follows an error before the claim.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterFailedWatch {
    /// The run ends with that error.
    Fail,
    /// It reads again.
    Repeat,
    /// It claims its lock anyway. The reads are repeated under the lease.
    Claim,
}

/// What a front end knows of one request, apart from its job.
#[derive(Debug, Clone, Copy)]
pub struct Conditions {
    /// When its standby began.
    pub since: BootTime,
    /// How much of its wait has passed, if it begins again.
    pub waited: Duration,
    /// The TTL of its lock.
    pub ttl: Duration,
    /// Whether its claim may wait in the lock's queue although the job has no wait, as a leader's does.
    pub always_queues: bool,
    /// Whether it may stay for its standby or its retry. A server that has no room for another waiter forbids that.
    pub may_stay: bool,
    /// Whether other requests have the same claim.
    pub sharing: Sharing,
}

impl Conditions {
    /// Returns the conditions of a request that waits as its job says, and has a claim of its own.
    #[must_use]
    pub fn new(since: BootTime, ttl: Duration) -> Self {
        Self {
            since,
            waited: Duration::ZERO,
            ttl,
            always_queues: false,
            may_stay: true,
            sharing: Sharing::Own,
        }
    }
}

/// Whether the repeats of a request share its claim, as those with an `Idempotency-Key` do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sharing {
    /// They do not.
    Own,
    /// They do. Such a claim is granted only once, and its start is never withdrawn, because a repeat would get the same lease.
    Shared,
    /// They do, and an earlier one has been granted the lock. This one must get that lease, even if the job is paused by now.
    Granted,
}

/// What applies to one claim.
#[derive(Debug)]
pub struct Terms<'a> {
    /// What is left of the job's wait, counted from the end of the watch.
    pub wait: Option<Wait>,
    pub(super) marker_check: Option<Arc<MarkerCheck>>,
    pub(super) inquiry: &'a Inquiry,
}

impl Terms<'_> {
    /// Returns the lock to acquire. If the run has a key, the acquire fails as soon as it finds the key's marker.
    pub fn apply_to(&self, mut lock: Lock) -> Lock {
        if lock.scope.is_none() {
            lock.marker_check.clone_from(&self.marker_check);
        }
        lock
    }

    /// Returns whether the lock's holder is known to be doing this run's work.
    pub async fn is_being_done(&self, client: &Leasehold, busy: &Busy) -> Result<bool> {
        self.inquiry.is_being_done(client, busy).await
    }
}

/// A lease, as the run needs to know it.
#[derive(Debug)]
pub struct Grant {
    /// Its holder.
    pub runner: Runner,
    /// For how long an earlier request with the same claim has held it.
    pub held_for: Option<Duration>,
}
