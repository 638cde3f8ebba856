//! Blocking lease transfer.

use std::time::Duration;

use leasehold_core::{LockName, Result};

use super::mirror::{conversions, mirror};
use super::wait_within;
use crate::lease::ticket::LeaseTicket;

/// A pending lease transfer. Blocking version of [`crate::HandOver`], created by
/// [`Lease::hand_over`](super::Lease::hand_over). Dropping it before the takeover releases the lease.
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// # use std::sync::Arc;
/// # use leasehold::blocking::Leasehold;
/// # use leasehold::{LeaseTicket, MemoryStore};
/// # let store = Arc::new(MemoryStore::new());
/// # let giver = Leasehold::builder().store(store.clone());
/// # let taker = Leasehold::builder().store(store);
/// let lease = giver.lock("migration").acquire()?;
/// let old = lease.token();
/// let given = lease.hand_over()?;
/// let bytes = given.ticket().to_bytes(); // a secret: send it through a pipe
///
/// let taken = taker.take_over(LeaseTicket::from_bytes(&bytes)?)?;
/// assert!(taken.check()? > old);
/// given.taken()?; // the old holder can now exit
/// taken.release()
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping it releases the lease instead of handing it over"]
pub struct HandOver(crate::HandOver);

impl HandOver {
    mirror! { "HandOver"
        getter ticket() -> &LeaseTicket;
        getter name() -> &LockName;
        block_owned taken() -> Result<()>;
    }

    /// Like [`taken`](Self::taken), but waits up to `timeout`. On timeout, returns `false` and releases the
    /// lease, unless it was taken over at that same moment.
    ///
    /// # Errors
    ///
    /// Same as [`taken`](Self::taken).
    pub fn taken_within(self, timeout: Duration) -> Result<bool> {
        let client = self.0.client().clone();
        wait_within(&client, timeout, self.0.taken()).map_or(Ok(false), |taken| taken.map(|()| true))
    }
}

conversions!(HandOver);
