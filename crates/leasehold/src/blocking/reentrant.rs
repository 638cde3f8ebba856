//! Blocking reentrant locking.

use super::mirror::{conversions, mirror};
use super::mutex::Lock;

/// An owner identity for reentrant locking. Blocking version of [`crate::Scope`].
///
/// The owner is the scope, not the thread. A scope is cheap to clone and can be sent to other threads.
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::Result;
/// use leasehold::blocking::{Leasehold, Scope};
///
/// fn charge(me: &Scope) -> Result<()> {
///     let again = me.lock("customer:7").acquire()?; // reentrant: no deadlock, no round trip
///     println!("charged under token {}", again.check()?);
///     again.release()
/// }
///
/// let client = Leasehold::memory();
/// let me = client.scope("request-8c1f");
/// let lease = me.lock("customer:7").acquire()?;
/// charge(&me)?;
/// lease.check()?; // still held
/// lease.release()
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Scope(crate::Scope);

impl Scope {
    mirror! { "Scope"
        wrap lock(name: impl AsRef<str>) -> Lock;
        getter label() -> &str;
    }

    pub(super) fn inner(&self) -> &crate::Scope {
        &self.0
    }
}

conversions!(Scope);
