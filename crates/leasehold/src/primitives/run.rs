//! Runs work while leases are held, and cancels it if one is lost. Every primitive's `run` methods use this.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use futures_util::future::{Either, select};
use leasehold_core::{Busy, Error, LockName, Lost, LostReason, Result};
use tracing::{Instrument, Span};

use crate::engine::shared::nesting::RunGuard;
use crate::engine::state::caller::TaskId;
use crate::lease::set::LeaseSet;
use crate::lease::{Lease, span};
use crate::primitives::pair::LeasePair;

/// The result of [`Lock::try_run`](crate::Lock::try_run).
#[derive(Debug, Clone, PartialEq, Eq)]
#[must_use = "the closure may have been skipped, or have returned an error"]
pub enum Outcome<T> {
    /// The closure ran and returned this value.
    Ran(T),
    /// The lock was busy, so the closure did not run.
    Skipped(Box<Busy>),
}

/// One or more leases that are held together. Losing any of them counts as losing all.
pub(crate) trait LeaseGroup {
    /// Returns the individual leases.
    fn leases(&self) -> Vec<&Lease>;
    /// Releases all the leases.
    fn release(self) -> impl Future<Output = Result<()>> + Send;
}

impl LeaseGroup for Lease {
    fn leases(&self) -> Vec<&Lease> {
        vec![self]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

impl LeaseGroup for LeaseSet {
    fn leases(&self) -> Vec<&Lease> {
        Self::leases(self).iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

impl LeaseGroup for LeasePair {
    fn leases(&self) -> Vec<&Lease> {
        vec![self.first(), self.second()]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

/// Runs `work` until it finishes or a lease is lost, then releases the leases.
pub(crate) async fn run_under<P: LeaseGroup, T>(group: P, work: impl AsyncFnOnce(&P) -> T) -> Result<T> {
    let value = work_under(&group.leases(), work(&group)).await?;
    release_after_run(group).await?;
    Ok(value)
}

/// Polls `work` until it finishes or one of the leases is lost. A loss drops `work`.
pub(crate) async fn work_under<T>(leases: &[&Lease], work: impl Future<Output = T>) -> Result<T, Lost> {
    // Poll the loss first: work that finishes at the same moment counts as unprotected.
    let lost = pin!(first_lost(leases));
    let work = pin!(poll_under(leases, work.instrument(span_of(leases))));
    let check = || leases.iter().try_for_each(|lease| lease.check().map(drop));
    match select(lost, while_valid(work, check)).await {
        Either::Left((lost, _)) => Err(lost),
        // A lease may have been lost since the work was last polled.
        Either::Right((value, _)) => check().and(value),
    }
}

/// Polls the work only while `check` passes. After the process was frozen, the work may be woken before the engine has
/// noticed the expiry.
pub(crate) fn while_valid<F: Future>(
    mut work: Pin<&mut F>,
    check: impl Fn() -> Result<(), Lost> + Unpin,
) -> impl Future<Output = Result<F::Output, Lost>> + Unpin {
    let poll = move |context: &mut Context<'_>| match check() {
        Ok(()) => work.as_mut().poll(context).map(Ok),
        Err(lost) => Poll::Ready(Err(lost)),
    };
    poll_fn(poll)
}

/// Returns the tracing span for work that runs under these leases.
pub(crate) fn span_of(leases: &[&Lease]) -> Span {
    leases.first().map_or_else(Span::none, |lease| span::run_span(lease.name(), lease.token()))
}

/// Waits until one of the leases is lost. Never returns if there are none.
pub(crate) async fn first_lost(leases: &[&Lease]) -> Lost {
    let mut lost: Vec<_> = leases.iter().map(|lease| Box::pin(lease.lost())).collect();
    poll_fn(|context| {
        let mut polls = lost.iter_mut().map(|lost| lost.as_mut().poll(context));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// Releases the leases after the work has finished. A failure is only logged, unless it shows that the store
/// had already ended the lease, in which case another holder may have run concurrently.
pub(crate) async fn release_after_run(group: impl LeaseGroup) -> Result<(), Lost> {
    let first = group.leases().first().map(|lease| (lease.name().clone(), lease.token().get()));
    match group.release().await {
        Ok(()) => {}
        Err(Error::Lost(lost)) if matches!(lost.reason, LostReason::StoreForgot | LostReason::Broken) => {
            return Err(lost);
        }
        Err(error) => {
            let (name, token) = first.unzip();
            let name = name.as_ref().map(LockName::as_str);
            tracing::warn!(
                target: "leasehold::lock",
                name, token, %error, "the work is done, but its lease could not be released"
            );
        }
    }
    Ok(())
}

/// Returns the output of the future that finishes first and drops the other. Polls `a` first.
pub(crate) async fn first_of<A: Future + Unpin, B: Future + Unpin>(
    a: A,
    b: B,
) -> Either<A::Output, B::Output> {
    match select(a, b).await {
        Either::Left((a, _)) => Either::Left(a),
        Either::Right((b, _)) => Either::Right(b),
    }
}

/// Polls a run's work with its leases recorded, so that a nested acquire can see them.
pub(crate) async fn poll_under<T>(leases: &[&Lease], work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    poll_fn(|context| {
        let _guard = enter(leases, TaskId::of(context.waker()));
        work.as_mut().poll(context)
    })
    .await
}

/// Calls a run's blocking work with its leases recorded, so that a nested acquire can see them.
pub(crate) fn call_under<T>(leases: &[&Lease], work: impl FnOnce() -> T) -> T {
    let _guard = enter(leases, TaskId::this_thread());
    work()
}

fn enter(leases: &[&Lease], task: TaskId) -> RunGuard {
    RunGuard::enter(leases.iter().map(|lease| (lease.client().id(), lease.shared().clone())), task)
}
