//! The blocking lease.

use std::time::Duration;

use leasehold_core::{LockMode, LockName, Lost, Result, Token};
use tokio_util::sync::CancellationToken;

use super::mirror::{conversions, mirror};
use super::transfer::HandOver;
use super::{wait, wait_within};
use crate::engine::state::status::LeaseState;
use crate::lease::ticket::LeaseTicket;
use crate::primitives::run::LeaseGroup;
use crate::sim::OnHost;

/// A held lock, renewed in the background and released by [`release`](Self::release) or on drop. Blocking
/// version of [`crate::Lease`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Leasehold::memory();
/// let lease = client.lock("reindex").acquire()?;
/// for part in 0..3 {
///     lease.ensure(Duration::from_secs(5))?; // enough time for the next step
///     println!("part {part} under {}", lease.check()?);
/// }
/// assert!(lease.lost_within(Duration::ZERO).is_none());
/// lease.release()
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping a lease releases it immediately"]
pub struct Lease(crate::Lease);

impl Lease {
    mirror! { "Lease"
        getter name() -> &LockName;
        getter token() -> Token;
        getter owner_id() -> &str;
        getter ttl() -> Duration;
        getter remaining() -> Duration;
        getter state() -> LeaseState;
        getter cancelled() -> CancellationToken;
        getter deadline() -> Option<Duration>;
        delegate set_deadline(after: Option<Duration>) -> Result<()>;
        getter lock_mode() -> LockMode;
        block_mut upgrade() -> Result<Token>;
        block_mut upgrade_within(timeout: Duration) -> Result<Token>;
        block_mut try_upgrade() -> Result<Option<Token>>;
        block_mut downgrade() -> Result<()>;
        block ensure(min_validity: Duration) -> Result<()>;
        block lost() -> Lost;
        block endangered() -> ();
        block changed() -> ();
        block ticket() -> Result<LeaseTicket>;
        option unused();
    }

    pub(super) fn inner(&self) -> &crate::Lease {
        &self.0
    }

    /// Returns the fencing token if the lease is still valid. See [`Lease::check`](crate::Lease::check).
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if the lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<Token, Lost> {
        self.0.check()
    }

    /// Returns whether the lease is lost. A loss is permanent.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.check().is_err()
    }

    /// Waits up to `timeout` for the lease to be lost. Returns `None` if it is still valid.
    #[must_use]
    pub fn lost_within(&self, timeout: Duration) -> Option<Lost> {
        wait_within(self.0.client(), timeout, self.0.lost()).or_else(|| self.check().err())
    }

    /// Releases the lease and waits for the store to acknowledge it.
    ///
    /// # Errors
    ///
    /// Same as the async [`Lease::release`](crate::Lease::release).
    pub fn release(self) -> Result<()> {
        wait(self.0.release())
    }

    /// Releases the lease and starts a cooldown of `duration`.
    ///
    /// # Errors
    ///
    /// Same as the async [`Lease::release_with_cooldown`](crate::Lease::release_with_cooldown).
    pub fn release_with_cooldown(self, duration: Duration, note: &str) -> Result<()> {
        wait(self.0.release_with_cooldown(duration, note))
    }

    /// Stops renewing the lease without releasing it. See [`Lease::keep`](crate::Lease::keep).
    pub fn keep(self) {
        self.0.keep();
    }

    /// Starts transferring the lease to another owner.
    ///
    /// # Errors
    ///
    /// Same as the async [`Lease::hand_over`](crate::Lease::hand_over).
    pub fn hand_over(self) -> Result<HandOver> {
        wait(self.0.hand_over()).map(HandOver::from)
    }
}

conversions!(Lease);

impl LeaseGroup for Lease {
    fn leases(&self) -> Vec<&crate::Lease> {
        vec![&self.0]
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.0.release()
    }
}

impl OnHost for Lease {
    fn owner_id(&self) -> String {
        OnHost::owner_id(&self.0)
    }
}
