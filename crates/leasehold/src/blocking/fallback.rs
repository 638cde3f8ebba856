//! Blocking fail-open and fallback locks.

use std::time::Duration;

use leasehold_core::Result;

use super::lease::Lease;
use super::mirror::{both_ways, mirror};
use super::wait;
use crate::primitives::fallback::OpenRun;
use crate::primitives::run::Proof;

/// A fail-open lock: if the store is unreachable, the caller proceeds without a lease. Blocking version of
/// [`crate::OpenLock`], created by [`Lock::or_open`](super::Lock::or_open).
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::{Held, Leasehold};
///
/// # let client = Leasehold::memory();
/// match client.lock("thumbnails").or_open().acquire()? {
///     Held::Lease(lease) => println!("alone, under token {}", lease.token()),
///     Held::Open(run) => println!("perhaps not alone: {}", run.why()),
/// }
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct OpenLock(crate::OpenLock);

impl OpenLock {
    mirror! { "OpenLock"
        lease acquire() -> Held;
        lease acquire_within(most: Duration) -> Held;
        lease attempt() -> Held;
        run run() by acquire() -> Held;
        run run_within(most: Duration) by acquire_within() -> Held;
        run try_run() by attempt() -> Held;
    }
}

both_ways!(OpenLock);

/// The result of acquiring an [`OpenLock`]. Blocking version of [`crate::Held`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub enum Held {
    /// The lock is held.
    Lease(Lease),
    /// The store was unreachable, so no lock is held.
    Open(OpenRun),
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
        wait(Proof::release(self))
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

impl Proof for Held {
    fn leases(&self) -> Vec<&crate::Lease> {
        self.lease().map(Lease::twin).into_iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_async().release()
    }
}

/// A lock that falls back to a second store if the first is unreachable. Blocking version of
/// [`crate::BackedLock`], created by [`Lock::or_else`](super::Lock::or_else).
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// # use leasehold::blocking::Leasehold;
/// # let (cluster, this_host) = (Leasehold::memory(), Leasehold::memory());
/// let lock = cluster.lock("cleanup").or_else(this_host.lock("cleanup"));
/// lock.acquire()?.into_lease().release()
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a lock does nothing until you call `acquire` or `run`"]
pub struct BackedLock(crate::BackedLock);

impl BackedLock {
    mirror! { "BackedLock"
        lease acquire() -> Backed;
        lease acquire_within(most: Duration) -> Backed;
        lease attempt() -> Backed;
        run run() by acquire() -> Backed;
        run run_within(most: Duration) by acquire_within() -> Backed;
        run try_run() by attempt() -> Backed;
    }
}

both_ways!(BackedLock);

/// The result of acquiring a [`BackedLock`]. Blocking version of [`crate::Backed`].
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub enum Backed {
    /// The lock is held in the first store.
    First(Lease),
    /// The lock is held in the fallback store, because the first was unreachable.
    Second(Lease),
}

impl Backed {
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
    pub fn into_async(self) -> crate::Backed {
        match self {
            Self::First(lease) => crate::Backed::First(lease.into_async()),
            Self::Second(lease) => crate::Backed::Second(lease.into_async()),
        }
    }
}

impl From<crate::Backed> for Backed {
    fn from(backed: crate::Backed) -> Self {
        match backed {
            crate::Backed::First(lease) => Self::First(lease.into()),
            crate::Backed::Second(lease) => Self::Second(lease.into()),
        }
    }
}

impl Proof for Backed {
    fn leases(&self) -> Vec<&crate::Lease> {
        vec![self.lease().twin()]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.into_lease().into_async().release()
    }
}
