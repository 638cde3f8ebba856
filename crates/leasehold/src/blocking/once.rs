//! Blocking run-once jobs.

use std::fmt;
use std::ops::ControlFlow;
use std::time::Duration;

use leasehold_core::{Lost, Result, Token};
use serde::Serialize;

use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::wait;
use crate::config::OnceAfter;
use crate::primitives::once::OnceOutcome;
use crate::primitives::run::call_under;

/// A reusable handle to a job that should run once. Blocking version of [`crate::Once`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::OnceOutcome;
/// use leasehold::blocking::{Leasehold, OnceRun};
///
/// # let client = Leasehold::memory();
/// let pay = client.once("payment:10017");
/// let charge = |run: &OnceRun| {
///     // Send the business ID to the card provider as its idempotency key, and the token to the database.
///     run.remember_value(&("receipt", 4711))?;
///     Ok::<_, leasehold::Error>(4711)
/// };
/// assert!(matches!(pay.run(charge)?, OnceOutcome::Ran(Ok(4711))));
/// let receipt = match pay.run(charge)? {
///     OnceOutcome::AlreadyDone { remembered: Some(stored), .. } => stored.value::<(String, u32)>()?.1,
///     other => unreachable!("{other:?}"),
/// };
/// assert_eq!(receipt, 4711);
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Once(crate::Once);

impl Once {
    mirror! { "Once"
        option remember(duration: Duration);
        option tz(zone: impl AsRef<str>);
        option after(after: OnceAfter);
        option ttl(ttl: Duration);
        option max_hold(limit: Duration);
        option note(note: impl AsRef<str>);
        wait forget() -> Result<bool>;
    }

    /// Runs the job unless it is already done or running elsewhere.
    ///
    /// `work` cannot be interrupted, so it runs to completion even if the lease is lost. It should
    /// [check](OnceRun::check) the lease before each critical step. A run that lost its lease is not marked
    /// as done.
    ///
    /// # Errors
    ///
    /// Same as the async [`Once::run`](crate::Once::run).
    ///
    /// # Panics
    ///
    /// Propagates a panic in `work`, and releases the lease. No marker is left, unless the job is marked at
    /// its start.
    pub fn run<T, E>(&self, work: impl FnOnce(&OnceRun) -> Result<T, E>) -> Result<OnceOutcome<T, E>> {
        self.run_when(None, work)
    }

    /// Like [`run`](Self::run), but waits up to `timeout` for a run in progress elsewhere.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run).
    pub fn run_within<T, E>(
        &self,
        timeout: Duration,
        work: impl FnOnce(&OnceRun) -> Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        self.run_when(Some(timeout), work)
    }

    fn run_when<T, E>(
        &self,
        timeout: Option<Duration>,
        work: impl FnOnce(&OnceRun) -> Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        let (slot, run) = match wait(self.0.begin(timeout))? {
            ControlFlow::Continue(begun) => begun,
            ControlFlow::Break(outcome) => return Ok(outcome),
        };
        let view = run.lease().view().into();
        let run = OnceRun(run, view);
        let result = call_under(&[run.0.lease()], || work(&run));
        run.check()?;
        wait(self.0.end(&slot, run.0, result))
    }
}

conversions!(Once);

/// The context that a [`Once`] passes to its job. Blocking version of [`crate::OnceRun`].
pub struct OnceRun(crate::OnceRun, Lease);

impl OnceRun {
    mirror! { "OnceRun"
        look token() -> Token;
        call remember_text(text: impl Into<String>) -> Result<()>;
        call remember_value(value: &impl Serialize) -> Result<()>;
    }

    /// Returns the lease that prevents concurrent runs.
    pub fn lease(&self) -> &Lease {
        &self.1
    }

    /// Returns the fencing token if the lease is still valid.
    ///
    /// # Errors
    ///
    /// Returns [`Lost`] if the lease is lost. A loss is permanent.
    pub fn check(&self) -> Result<Token, Lost> {
        self.0.check()
    }
}

impl fmt::Debug for OnceRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
