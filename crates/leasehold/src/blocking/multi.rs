//! The blocking multi-lock.

use std::time::Duration;

use super::lease_set::LeaseSet;
use super::mirror::{conversions, mirror};

/// A reusable handle to a set of locks that are acquired together. Blocking version of [`crate::LockAll`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Leasehold::memory();
/// let accounts = client.lock_all(["account:17", "account:42"]).ttl(Duration::from_secs(20));
/// let moved = accounts.run_within(Duration::from_secs(3), |both| both.check().map(|()| 5))??;
/// assert_eq!(moved, 5);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use = "the locks are not acquired until you call `acquire` or `run`"]
pub struct LockAll(crate::LockAll);

impl LockAll {
    mirror! { "LockAll"
        option ttl(ttl: Duration);
        option grace(grace: Duration);
        option max_hold(limit: Duration);
        option note(note: impl AsRef<str>);
        option without_db();
        option fair();
        option anchored();
        option release_in_background();
        option at_least(duration: Duration);
        block_wrap acquire() -> LeaseSet;
        block_wrap acquire_within(timeout: Duration) -> LeaseSet;
        block_wrap_optional try_acquire() -> LeaseSet;
        block_wrap attempt() -> LeaseSet;
        run run() by acquire() -> LeaseSet;
        run run_within(timeout: Duration) by acquire_within() -> LeaseSet;
        run try_run() by attempt() -> LeaseSet;
    }
}

conversions!(LockAll);
