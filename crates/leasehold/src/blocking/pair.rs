//! The blocking lock pair.

use std::fmt;
use std::time::Duration;

use leasehold_core::{Lost, Result, Token};

use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::wait_within;
use crate::engine::state::status::LeaseState;
use crate::primitives::run::LeaseGroup;

/// A pair of locks that are held together. Blocking version of [`crate::LockPair`], created by
/// [`Lock::and`](super::Lock::and).
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// # use leasehold::blocking::Leasehold;
/// # let redis = Leasehold::memory();
/// # let etcd = Leasehold::memory();
/// let lock = redis.lock("cron:report").and(etcd.lock("report:daily"));
/// lock.run(|both| println!("under the tokens {} and {}", both.first().token(), both.second().token()))
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct LockPair(crate::LockPair);

impl LockPair {
    mirror! { "LockPair"
        block_wrap acquire() -> LeasePair;
        block_wrap acquire_within(timeout: Duration) -> LeasePair;
        block_wrap_optional try_acquire() -> LeasePair;
        block_wrap attempt() -> LeasePair;
        run run() by acquire() -> LeasePair;
        run run_within(timeout: Duration) by acquire_within() -> LeasePair;
        run try_run() by attempt() -> LeasePair;
    }
}

conversions!(LockPair);

/// The leases on a [lock pair](LockPair). Dropping it releases both. Blocking version of
/// [`crate::LeasePair`].
#[must_use = "dropping a lease releases it immediately"]
pub struct LeasePair(crate::LeasePair, [Lease; 2]);

impl LeasePair {
    mirror! { "LeasePair"
        getter remaining() -> Duration;
        getter state() -> LeaseState;
        block ensure(min_validity: Duration) -> Result<()>;
        block lost() -> Lost;
        block_owned release() -> Result<()>;
    }

    /// Returns the lease of the lock on which `and` was called.
    pub fn first(&self) -> &Lease {
        let [first, _] = &self.1;
        first
    }

    /// Returns the lease of the lock that was passed to `and`.
    pub fn second(&self) -> &Lease {
        let [_, second] = &self.1;
        second
    }

    /// Returns both fencing tokens if both leases are still valid.
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if either lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<(Token, Token), Lost> {
        self.0.check()
    }

    /// Waits up to `timeout`, by the first lock's client clock, for either lease to be lost. Returns `None`
    /// if both are still valid.
    #[must_use]
    pub fn lost_within(&self, timeout: Duration) -> Option<Lost> {
        wait_within(self.0.first().client(), timeout, self.0.lost()).or_else(|| self.check().err())
    }

    /// Converts into the async type.
    pub fn into_async(self) -> crate::LeasePair {
        self.0
    }
}

impl From<crate::LeasePair> for LeasePair {
    fn from(pair: crate::LeasePair) -> Self {
        let views = [pair.first(), pair.second()].map(|lease| lease.view().into());
        Self(pair, views)
    }
}

impl LeaseGroup for LeasePair {
    fn leases(&self) -> Vec<&crate::Lease> {
        self.0.leases()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.0.release()
    }
}

impl fmt::Debug for LeasePair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
