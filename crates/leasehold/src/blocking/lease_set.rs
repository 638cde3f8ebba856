//! The blocking lease set.

use std::fmt;
use std::time::Duration;

use leasehold_core::{LockName, Lost, Result, Token};
use tokio_util::sync::CancellationToken;

use super::lease::Lease;
use super::mirror::mirror;
use super::wait_within;
use crate::engine::state::status::LeaseState;
use crate::primitives::run::LeaseGroup;

/// The leases on a set of locks, released by [`release`](Self::release) or on drop. Blocking version of
/// [`crate::LeaseSet`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// let client = leasehold::blocking::Leasehold::memory();
/// let both = client.lock_all(["account:17", "account:42"]).acquire()?;
/// both.check()?;
/// for (name, token) in both.tokens() {
///     println!("{name}: write under {token}");
/// }
/// both.release()
/// # }
/// ```
#[must_use = "dropping the leases releases them immediately"]
pub struct LeaseSet(crate::LeaseSet, Vec<Lease>);

impl LeaseSet {
    mirror! { "LeaseSet"
        delegate tokens() -> impl Iterator<Item = (&LockName, Token)>;
        getter remaining() -> Duration;
        getter state() -> LeaseState;
        getter cancelled() -> CancellationToken;
        block ensure(min_validity: Duration) -> Result<()>;
        block lost() -> Lost;
        block_owned release() -> Result<()>;
    }

    /// Returns the fencing token for `name`. See [`LeaseSet::token_of`](crate::LeaseSet::token_of).
    #[must_use]
    pub fn token_of(&self, name: impl AsRef<str>) -> Option<Token> {
        self.0.token_of(name)
    }

    /// Returns the leases in byte order of their names.
    pub fn leases(&self) -> &[Lease] {
        &self.1
    }

    /// Splits the set into independent leases, in byte order of their names.
    pub fn into_leases(self) -> Vec<Lease> {
        self.0.into_leases().into_iter().map(Lease::from).collect()
    }

    /// Checks that all leases are still valid. See [`LeaseSet::check`](crate::LeaseSet::check).
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if any lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<(), Lost> {
        self.0.check()
    }

    /// Waits up to `timeout` for any lease to be lost. Returns `None` if all are still valid.
    #[must_use]
    pub fn lost_within(&self, timeout: Duration) -> Option<Lost> {
        wait_within(self.0.client(), timeout, self.0.lost()).or_else(|| self.check().err())
    }

    /// Converts into the async type.
    pub fn into_async(self) -> crate::LeaseSet {
        self.0
    }
}

impl From<crate::LeaseSet> for LeaseSet {
    fn from(leases: crate::LeaseSet) -> Self {
        let views = leases.leases().iter().map(|lease| lease.view().into()).collect();
        Self(leases, views)
    }
}

impl LeaseGroup for LeaseSet {
    fn leases(&self) -> Vec<&crate::Lease> {
        LeaseGroup::leases(&self.0)
    }

    fn release(self) -> impl Future<Output = Result<()>> + Send {
        self.0.release()
    }
}

impl fmt::Debug for LeaseSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
