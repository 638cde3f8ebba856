//! The blocking leader term.

use std::time::Duration;

use leasehold_core::{LockName, Lost, Result, Token};
use tokio_util::sync::CancellationToken;

use super::mirror::{conversions, mirror};
use super::wait_within;

/// A term of leadership, which ends slightly before its lease. Dropping it resigns. Blocking version of
/// [`crate::Term`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use std::time::Duration;
///
/// let client = leasehold::blocking::Leasehold::memory();
/// let term = client.election("indexer").campaign()?;
/// for part in 0..3 {
///     println!("part {part} under {}", term.check()?);
/// }
/// // Sleeps, but wakes early if the term ends.
/// assert!(term.ends_within(Duration::from_millis(10)).is_none());
/// term.resign()
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping a term resigns immediately"]
pub struct Term(crate::Term);

impl Term {
    mirror! { "Term"
        getter name() -> &LockName;
        getter token() -> Token;
        getter owner_id() -> &str;
        getter remaining() -> Duration;
        getter cancelled() -> CancellationToken;
        block until_cancelled() -> ();
        block ends() -> Lost;
        block_owned resign() -> Result<()>;
    }

    /// Returns the fencing token if the term is still valid. See [`Term::check`](crate::Term::check).
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if the term has ended. This is permanent.
    pub fn check(&self) -> Result<Token, Lost> {
        self.0.check()
    }

    /// Returns whether the leader should shut down: renewals are failing and expiry is near, or the term has
    /// ended. Once true, it stays true.
    #[must_use]
    pub fn is_cancelled(&self) -> bool {
        self.check().is_err() || self.0.cancelled().is_cancelled()
    }

    /// Waits up to `timeout` for the term to end. Returns `None` if it is still valid.
    #[must_use]
    pub fn ends_within(&self, timeout: Duration) -> Option<Lost> {
        wait_within(self.0.client(), timeout, self.0.ends()).or_else(|| self.check().err())
    }
}

conversions!(Term);
