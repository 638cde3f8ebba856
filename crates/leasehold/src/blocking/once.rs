//! Blocking run-once jobs.

use std::time::Duration;

use leasehold_core::Result;

use super::job::{Job, JobRun as OnceRun};
use super::mirror::{conversions, mirror};
use crate::config::OnceAfter;
use crate::jobs::once::OnceOutcome;

/// Older API: use [`Job`] or [`Idempotent`](super::Idempotent) instead.
///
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
        option respect_pauses(respect: bool);
        block forget() -> Result<bool>;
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
        self.0.outcome(Job::from(self.0.0.clone()).run(work)?)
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
        self.0.outcome(Job::from(self.0.0.clone()).wait(timeout).run(work)?)
    }
}

conversions!(Once);
