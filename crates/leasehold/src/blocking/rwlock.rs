//! The blocking read-write lock.

use super::mirror::{conversions, mirror};
use super::mutex::Lock;

/// A reusable handle to a read-write lock. Blocking version of [`crate::RwLock`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Leasehold::memory();
/// let config = client.rwlock("config");
/// let one = config.read().acquire()?;
/// let two = config.read().acquire()?; // shared
/// one.release()?;
/// two.release()?;
/// let mut lease = config.upgradeable().acquire()?;
/// // The data turns out to be stale.
/// let token = lease.upgrade_within(Duration::from_secs(30))?; // exclusive
/// println!("writing under token {token}");
/// lease.downgrade()?;
/// lease.release()
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a read-write lock does nothing until you acquire `read()`, `write()` or `upgradeable()`"]
pub struct RwLock(crate::RwLock);

impl RwLock {
    mirror! { "RwLock"
        wrap read() -> Lock;
        wrap write() -> Lock;
        wrap upgradeable() -> Lock;
    }
}

conversions!(RwLock);
