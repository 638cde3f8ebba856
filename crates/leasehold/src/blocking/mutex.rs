//! The blocking lock handle.

use std::time::Duration;

use leasehold_core::Result;

use super::fallback::{FailOpenLock, FallbackLock};
use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::pair::LockPair;
use super::reentrant::Scope;
use super::run::run_under;

/// A reusable handle to a lock. Blocking version of [`crate::Lock`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Leasehold::memory();
/// let lock = client.lock("import").ttl(Duration::from_secs(10));
/// let lease = lock.acquire_within(Duration::from_secs(5))?;
/// println!("import under token {}", lease.check()?);
/// assert!(lock.try_acquire()?.is_none());
/// lease.release()
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct Lock(crate::Lock);

impl Lock {
    mirror! { "Lock"
        option ttl(ttl: Duration);
        option grace(grace: Duration);
        option max_hold(limit: Duration);
        option note(note: impl AsRef<str>);
        option without_db();
        option fair();
        option anchored();
        option release_in_background();
        option lock_delay(delay: Duration);
        option at_least(duration: Duration);
        option permits(permits: u32);
        block_wrap acquire() -> Lease;
        block_wrap acquire_within(timeout: Duration) -> Lease;
        block_wrap_optional try_acquire() -> Lease;
        block_wrap attempt() -> Lease;
        run run_within(timeout: Duration) by acquire_within() -> Lease;
        run try_run() by attempt() -> Lease;
    }

    /// Makes the lock reentrant within `scope`. See [`Lock::within`](crate::Lock::within).
    pub fn within(self, scope: &Scope) -> Self {
        Self(self.0.within(scope.inner()))
    }

    /// Combines this lock with another, so that both are held together. See [`Lock::and`](crate::Lock::and).
    pub fn and(self, other: Self) -> LockPair {
        self.0.and(other.0).into()
    }

    /// Makes the lock fail open if the store is unreachable. See [`Lock::fail_open`](crate::Lock::fail_open).
    pub fn fail_open(self) -> FailOpenLock {
        self.0.fail_open().into()
    }

    /// Falls back to `second` if this lock's store is unreachable. See
    /// [`Lock::or_else`](crate::Lock::or_else).
    pub fn or_else(self, second: Self) -> FallbackLock {
        self.0.or_else(second.0).into()
    }

    /// Acquires the lock, runs `work`, and releases the lock.
    ///
    /// `work` cannot be interrupted, so it runs to completion even if the lease is lost. It should
    /// [check](Lease::check) the lease before each critical step.
    ///
    /// The lock is not reentrant. Acquiring the same name inside `work`, on the same thread, would deadlock,
    /// so it fails with an [`Error::Busy`](crate::Error::Busy) that identifies the caller as the holder. Pass
    /// the lease to the inner code instead, or use a [scope](Scope).
    ///
    /// # Errors
    ///
    /// Same as [`acquire`](Self::acquire), plus [`Error::Lost`](crate::Error::Lost) if the lease was lost
    /// before `work` finished. The result of `work` is then discarded, because the lock did not protect it.
    /// Any other release failure is logged, and the result is still returned.
    ///
    /// # Panics
    ///
    /// Propagates a panic in `work`, and releases the lease.
    pub fn run<T>(&self, work: impl FnOnce(&Lease) -> T) -> Result<T> {
        run_under(self.acquire()?, work)
    }
}

conversions!(Lock);
