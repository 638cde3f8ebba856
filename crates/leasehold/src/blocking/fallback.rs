//! Blocking fail-open and fallback locks.

use std::time::Duration;

use leasehold_core::Result;

use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::wait;
use crate::primitives::fallback::FailOpenRun;
use crate::primitives::run::LeaseGroup;

/// A fail-open lock: if the store is unreachable, the caller proceeds without a lease. Blocking version of
/// [`crate::FailOpenLock`], created by [`Lock::fail_open`](super::Lock::fail_open).
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::{Held, Leasehold};
///
/// # let client = Leasehold::memory();
/// match client.lock("thumbnails").fail_open().acquire()? {
///     Held::Lease(lease) => println!("locked, with token {}", lease.token()),
///     Held::Open(run) => println!("running without a lock: {}", run.why()),
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct FailOpenLock(crate::FailOpenLock);

impl FailOpenLock {
    mirror! { "FailOpenLock"
        block_wrap acquire() -> Held;
        block_wrap acquire_within(timeout: Duration) -> Held;
        block_wrap attempt() -> Held;
        run run() by acquire() -> Held;
        run run_within(timeout: Duration) by acquire_within() -> Held;
        run try_run() by attempt() -> Held;
    }
}

conversions!(FailOpenLock);

/// The result of acquiring an [`FailOpenLock`]. Blocking version of [`crate::Held`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub enum Held {
    /// The lock is held.
    Lease(Lease),
    /// The store was unreachable, so no lock is held.
    Open(FailOpenRun),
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
    /// Same as the async [`Held::release`](crate::Held::release).
    pub fn release(self) -> Result<()> {
        wait(LeaseGroup::release(self))
    }

    /// Converts into the async type.
    pub fn into_async(self) -> crate::Held {
        match self {
            Self::Lease(lease) => crate::Held::Lease(lease.into_async()),
            Self::Open(run) => crate::Held::Open(run),
        }
    }
}

impl From<crate::Held> for Held {
    fn from(held: crate::Held) -> Self {
        match held {
            crate::Held::Lease(lease) => Self::Lease(lease.into()),
            crate::Held::Open(run) => Self::Open(run),
        }
    }
}

impl LeaseGroup for Held {
    fn leases(&self) -> Vec<&crate::Lease> {
        self.lease().map(Lease::inner).into_iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_async().release()
    }
}

/// A lock that falls back to a second store if the first is unreachable. Blocking version of
/// [`crate::FallbackLock`], created by [`Lock::or_else`](super::Lock::or_else).
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// # use leasehold::blocking::Leasehold;
/// # let cluster = Leasehold::memory();
/// # let this_host = Leasehold::memory();
/// let lock = cluster.lock("cleanup").or_else(this_host.lock("cleanup"));
/// lock.acquire()?.into_lease().release()
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct FallbackLock(crate::FallbackLock);

impl FallbackLock {
    mirror! { "FallbackLock"
        block_wrap acquire() -> FallbackLease;
        block_wrap acquire_within(timeout: Duration) -> FallbackLease;
        block_wrap attempt() -> FallbackLease;
        run run() by acquire() -> FallbackLease;
        run run_within(timeout: Duration) by acquire_within() -> FallbackLease;
        run try_run() by attempt() -> FallbackLease;
    }
}

conversions!(FallbackLock);

/// The result of acquiring a [`FallbackLock`]. Blocking version of [`crate::FallbackLease`].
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

    /// Converts into the async type.
    pub fn into_async(self) -> crate::FallbackLease {
        match self {
            Self::First(lease) => crate::FallbackLease::First(lease.into_async()),
            Self::Second(lease) => crate::FallbackLease::Second(lease.into_async()),
        }
    }
}

impl From<crate::FallbackLease> for FallbackLease {
    fn from(fallback: crate::FallbackLease) -> Self {
        match fallback {
            crate::FallbackLease::First(lease) => Self::First(lease.into()),
            crate::FallbackLease::Second(lease) => Self::Second(lease.into()),
        }
    }
}

impl LeaseGroup for FallbackLease {
    fn leases(&self) -> Vec<&crate::Lease> {
        vec![self.lease().inner()]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_lease().into_async().release()
    }
}
