//! A common interface for one lease or a group of leases.

use leasehold_core::Result;

use crate::lease::Lease;
use crate::lease_set::LeaseSet;
use crate::migrate::LeasePair;

/// One or more leases that are held together. Losing any of them counts as losing all.
pub(crate) trait Proof {
    /// Returns the individual leases.
    fn leases(&self) -> Vec<&Lease>;
    /// Releases all the leases.
    fn release(self) -> impl Future<Output = Result<()>> + Send;
}

impl Proof for Lease {
    fn leases(&self) -> Vec<&Lease> {
        vec![self]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

impl Proof for LeaseSet {
    fn leases(&self) -> Vec<&Lease> {
        Self::leases(self).iter().collect()
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}

impl Proof for LeasePair {
    fn leases(&self) -> Vec<&Lease> {
        vec![self.first(), self.second()]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        Self::release(self)
    }
}
