//! Fail-open and fallback locks, for when the store is unreachable. By default a lock fails closed. The
//! return type tells the caller which path was taken.

mod probe;

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{Busy, Error, LockName, Result, StoreErrorKind, fault};

use crate::lease::Lease;
use crate::primitives::kept;
use crate::primitives::mutex::Lock;
use crate::primitives::run::{LeaseGroup, Outcome, run_under};
use crate::telemetry::event::Event;

/// A fail-open lock: if the store is unreachable, the caller proceeds without a lease.
///
/// Created by [`Lock::fail_open`]. Use it for work that is better done twice than not at all. Only an
/// unreachable store triggers it: a busy lock is waited for as usual, and a store that denies access or is
/// corrupt is still an error.
///
/// The store counts as unreachable if every request fails until the client's timeout or the end of the wait,
/// whichever comes first. The [first attempt](Lock::acquire_within) always completes, however short the wait.
/// A claim that the store may have granted anyway is released by its ID in the background. With a
/// [circuit breaker](crate::Builder::circuit_breaker), later calls do not wait.
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct FailOpenLock {
    lock: Lock,
}

/// The result of acquiring an [`FailOpenLock`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub enum Held {
    /// The lock is held.
    Lease(Lease),
    /// The store was unreachable, so no lock is held.
    Open(FailOpenRun),
}

/// Permission to proceed without a lease. It excludes no other client, is never lost, and has no fencing
/// token, so a resource that checks tokens must either reject the write or be configured to allow it.
#[derive(Debug)]
pub struct FailOpenRun {
    name: LockName,
    why: Error,
}

impl FailOpenRun {
    /// Returns the name of the lock that is *not* held.
    #[must_use]
    pub fn name(&self) -> &LockName {
        &self.name
    }

    /// Returns the store error that caused the lock to fail open.
    #[must_use]
    pub fn why(&self) -> &Error {
        &self.why
    }
}

impl Held {
    /// Returns the lease, or `None` if the lock failed open.
    #[must_use]
    pub fn lease(&self) -> Option<&Lease> {
        match self {
            Self::Lease(lease) => Some(lease),
            Self::Open(_) => None,
        }
    }

    /// Releases the lease, if there is one.
    ///
    /// # Errors
    ///
    /// Same as [`Lease::release`].
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lease::release`].
    pub async fn release(self) -> Result<()> {
        match self {
            Self::Lease(lease) => lease.release().await,
            Self::Open(_) => Ok(()),
        }
    }
}

/// A lock with a fallback: if the first store is unreachable, it is acquired in a second store.
///
/// Created by [`Lock::or_else`]. A lease in the second store excludes only clients that also use the second
/// store. If one host can reach the first store and another cannot, both may hold the lock, and their tokens
/// are not comparable. Use it for work that is better done twice than not at all. Duplicate runs are less
/// likely than with [`Lock::fail_open`].
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct FallbackLock {
    first: Lock,
    second: Lock,
}

/// The result of acquiring a [`FallbackLock`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub enum FallbackLease {
    /// The lock is held in the first store.
    First(Lease),
    /// The lock is held in the fallback store, because the first was unreachable.
    Second(Lease),
}

impl FallbackLease {
    /// Returns the lease, regardless of which store granted it.
    pub fn lease(&self) -> &Lease {
        match self {
            Self::First(lease) | Self::Second(lease) => lease,
        }
    }

    /// Converts into the lease, regardless of which store granted it.
    pub fn into_lease(self) -> Lease {
        match self {
            Self::First(lease) | Self::Second(lease) => lease,
        }
    }
}

/// Returns whether the error means that the store was unreachable, as opposed to an error response.
fn is_unreachable(error: &Error) -> bool {
    match error {
        Error::Store(error) => error.kind == StoreErrorKind::Unavailable,
        Error::Busy(_) | Error::TimedOut { .. } => fault!("fails_open_when_busy"),
        _ => false,
    }
}

/// Runs an acquire of `lock`, unless the client's circuit breaker is open.
async fn guarded(lock: &Lock, acquire: impl Future<Output = Result<Lease>>) -> Result<Lease> {
    let client = lock.client();
    let Some(breaker) = &client.shared.breaker else { return acquire.await };
    // An outage must not hide these errors.
    client.check_fork()?;
    client.shared.queues.check_open()?;
    lock.options(false)?;
    let name = lock.full_name()?;
    // A lease that the caller's scope or transaction already has needs no request, and still protects the work.
    let is_reentry = lock.scope.as_ref().is_some_and(|scope| scope.holds(client, name));
    if !is_reentry && !kept::is_kept(client, name) {
        breaker.admit(name, client.clock().now())?;
    }
    let mut unanswered = None;
    let result =
        match select(pin!(acquire), pin!(probe::beside(name, client, breaker, &mut unanswered))).await {
            Either::Left((result, _)) => result,
            Either::Right((never, _)) => match never {},
        };
    match &result {
        Err(error) if is_unreachable(error) => breaker.open(name, unanswered, error, client.clock().now()),
        // The store is there and refuses, as after a change of password. That never fails open.
        Err(Error::Store(_)) => breaker.close(),
        _ => {}
    }
    result
}

/// Moves a busy error into the inner `Result`.
fn unless_busy<T>(response: Result<T>) -> Result<Result<T, Box<Busy>>> {
    match response {
        Ok(value) => Ok(Ok(value)),
        Err(Error::Busy(busy)) => Ok(Err(busy)),
        Err(error) => Err(error),
    }
}

impl Lock {
    /// Makes the lock fail open: if the store is unreachable, the caller proceeds without a lease. By default
    /// a lock fails closed and returns an error.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// use leasehold::Held;
    ///
    /// match client.lock("thumbnails").fail_open().acquire().await? {
    ///     Held::Lease(lease) => println!("locked, with token {}", lease.token()),
    ///     Held::Open(run) => println!("running without a lock: {}", run.why()),
    /// }
    /// # Ok(()) });
    /// ```
    pub fn fail_open(self) -> FailOpenLock {
        FailOpenLock { lock: self.with_fallback(true) }
    }

    /// Falls back to `second`, a lock in another store, if this lock's store is unreachable.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let cluster = leasehold::Leasehold::memory();
    /// # let this_host = leasehold::Leasehold::memory();
    /// let lock = cluster.lock("cleanup").or_else(this_host.lock("cleanup"));
    /// lock.acquire().await?.into_lease().release().await
    /// # });
    /// ```
    pub fn or_else(self, second: Self) -> FallbackLock {
        FallbackLock { first: self.with_fallback(true), second }
    }
}

impl FailOpenLock {
    /// Like [`Lock::acquire`], but fails open.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<Held> {
        self.or_fail_open(guarded(&self.lock, self.lock.acquire()).await)
    }

    /// Like [`Lock::acquire_within`], but fails open.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire_within`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn acquire_within(&self, wait: Duration) -> Result<Held> {
        self.or_fail_open(guarded(&self.lock, self.lock.acquire_within(wait)).await)
    }

    /// Like [`Lock::attempt`], but fails open.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::attempt`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn attempt(&self) -> Result<Held> {
        self.or_fail_open(guarded(&self.lock, self.lock.attempt()).await)
    }

    /// Like [`attempt`](Self::attempt), but saves the request that identifies the holder.
    pub(crate) async fn attempt_without_holder(&self) -> Result<Held> {
        self.or_fail_open(guarded(&self.lock, self.lock.attempt_without_holder()).await)
    }

    /// Like [`Lock::run`], but runs `work` without a lease if the store is unreachable.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::run`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Held) -> T) -> Result<T> {
        run_under(self.acquire().await?, work).await
    }

    /// Like [`Lock::run_within`], but runs `work` without a lease if the store is unreachable.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::run_within`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run_within<T>(&self, wait: Duration, work: impl AsyncFnOnce(&Held) -> T) -> Result<T> {
        run_under(self.acquire_within(wait).await?, work).await
    }

    /// Like [`Lock::try_run`], but runs `work` without a lease if the store is unreachable.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::try_run`], except for an unreachable store.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&Held) -> T) -> Result<Outcome<T>> {
        match unless_busy(self.attempt().await)? {
            Ok(held) => run_under(held, work).await.map(Outcome::Ran),
            Err(busy) => Ok(Outcome::Skipped(busy)),
        }
    }

    fn or_fail_open(&self, response: Result<Lease>) -> Result<Held> {
        match response {
            Ok(lease) => Ok(Held::Lease(lease)),
            Err(why) if is_unreachable(&why) => {
                let name = self.lock.full_name()?.clone();
                let event = Event::WithoutStore { name: name.clone(), error: why.clone(), instead: None };
                self.lock.client().emit(&event);
                Ok(Held::Open(FailOpenRun { name, why }))
            }
            Err(error) => Err(error),
        }
    }
}

impl LeaseGroup for Held {
    fn leases(&self) -> Vec<&Lease> {
        self.lease().into_iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

impl FallbackLock {
    /// Like [`Lock::acquire`], with fallback to the second store.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire`]. The error is from the second store if the first was unreachable.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<FallbackLease> {
        match guarded(&self.first, self.first.acquire()).await {
            Err(error) if self.should_fall_back(&error)? => {
                self.second.acquire().await.map(FallbackLease::Second)
            }
            response => response.map(FallbackLease::First),
        }
    }

    /// Like [`Lock::acquire_within`], with fallback to the second store. Waits up to `wait` in each store, so
    /// up to twice that in total.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::acquire_within`]. The error is from the second store if the first was unreachable.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn acquire_within(&self, wait: Duration) -> Result<FallbackLease> {
        match guarded(&self.first, self.first.acquire_within(wait)).await {
            Err(error) if self.should_fall_back(&error)? => {
                self.second.acquire_within(wait).await.map(FallbackLease::Second)
            }
            response => response.map(FallbackLease::First),
        }
    }

    /// Like [`Lock::attempt`], with fallback to the second store.
    ///
    /// # Errors
    ///
    /// Same as [`Lock::attempt`]. The error is from the second store if the first was unreachable.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::acquire`].
    pub async fn attempt(&self) -> Result<FallbackLease> {
        match guarded(&self.first, self.first.attempt()).await {
            Err(error) if self.should_fall_back(&error)? => {
                self.second.attempt().await.map(FallbackLease::Second)
            }
            response => response.map(FallbackLease::First),
        }
    }

    /// Like [`Lock::run`], with fallback to the second store.
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Lost`] if the lease was lost before `work` finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&FallbackLease) -> T) -> Result<T> {
        run_under(self.acquire().await?, work).await
    }

    /// Like [`Lock::run_within`], with fallback to the second store.
    ///
    /// # Errors
    ///
    /// Same as [`acquire_within`](Self::acquire_within), plus [`Error::Lost`] if the lease was lost before
    /// `work` finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn run_within<T>(
        &self,
        wait: Duration,
        work: impl AsyncFnOnce(&FallbackLease) -> T,
    ) -> Result<T> {
        run_under(self.acquire_within(wait).await?, work).await
    }

    /// Like [`Lock::try_run`], with fallback to the second store.
    ///
    /// # Errors
    ///
    /// Same as [`attempt`](Self::attempt) without [`Error::Busy`], plus [`Error::Lost`] if the lease was lost
    /// before `work` finished.
    ///
    /// # Cancel safety
    ///
    /// Same as [`Lock::run`].
    pub async fn try_run<T>(&self, work: impl AsyncFnOnce(&FallbackLease) -> T) -> Result<Outcome<T>> {
        match unless_busy(self.attempt().await)? {
            Ok(fallback) => run_under(fallback, work).await.map(Outcome::Ran),
            Err(busy) => Ok(Outcome::Skipped(busy)),
        }
    }

    /// Returns whether this error from the first store triggers the fallback, and emits an event if so.
    fn should_fall_back(&self, error: &Error) -> Result<bool> {
        if !is_unreachable(error) {
            return Ok(false);
        }
        let name = self.first.full_name()?.clone();
        let instead = Some(self.second.client().store_name().to_owned());
        self.first.client().emit(&Event::WithoutStore { name, error: error.clone(), instead });
        Ok(true)
    }
}

impl LeaseGroup for FallbackLease {
    fn leases(&self) -> Vec<&Lease> {
        vec![self.lease()]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_lease().release()
    }
}
