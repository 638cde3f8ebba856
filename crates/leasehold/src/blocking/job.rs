//! Blocking jobs.

use std::fmt;
use std::ops::ControlFlow;
use std::time::{Duration, SystemTime};

use leasehold_core::{Lost, Result, Token};
use serde::Serialize;

use super::lease::Lease;
use super::mirror::{conversions, mirror};
use super::wait;
use crate::config::{OnFail, OnceAfter};
use crate::jobs::job::handle::JobOutcome;
use crate::jobs::job::stop::StopHandle;
use crate::jobs::outcome::Ending;
use crate::primitives::run::call_under;

/// A reusable handle to a job. Blocking version of [`crate::Job`].
///
/// ```
/// # fn main() -> leasehold::Result<()> {
/// use leasehold::blocking::{JobRun, Leasehold};
/// use leasehold::{JobOutcome, Skip};
///
/// # let client = Leasehold::memory();
/// let report = client.job("report").period("daily");
/// let build = |run: &JobRun| run.check().map(|token| println!("building under token {token}"));
/// assert!(matches!(report.run(build)?, JobOutcome::Ran(Ok(()))));
/// assert!(matches!(report.run(build)?, JobOutcome::Skipped(Skip::Done { .. })));
/// # Ok(()) }
/// ```
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Job(crate::Job);

impl Job {
    mirror! { "Job"
        option period(period: impl AsRef<str>);
        option key(key: impl AsRef<str>);
        option tz(zone: impl AsRef<str>);
        option tolerance(early: Duration);
        option remember(duration: Duration);
        option after(after: OnceAfter);
        option wait(wait: Duration);
        option standby(time: Duration);
        option retries(count: u32);
        option retry_delay(delay: Duration);
        option at_least(duration: Duration);
        option at_most(limit: Duration);
        option overdue(limit: Duration);
        option on_fail(on_fail: OnFail);
        option catch_up(limit: Duration);
        option stopped_by(handle: &StopHandle);
        option stop_grace(limit: Duration);
        option ttl(ttl: Duration);
        option note(note: impl AsRef<str>);
        option verbatim();
        option without_db();
        block forget() -> Result<bool>;
    }

    /// Runs the job, unless it is running elsewhere, in cooldown, paused or done.
    ///
    /// `work` cannot be interrupted, so it runs to completion even if the lease is lost. It should
    /// [check](JobRun::check) the lease before each critical step. A run that lost its lease is not marked as done.
    ///
    /// # Errors
    ///
    /// Same as the async [`Job::run`](crate::Job::run).
    ///
    /// # Panics
    ///
    /// Propagates a panic in `work`, after releasing the lease and recording a failed run.
    pub fn run<T, E>(&self, work: impl FnOnce(&JobRun) -> Result<T, E>) -> Result<JobOutcome<T, E>> {
        let run = match wait(self.0.begin())? {
            ControlFlow::Continue(run) => run,
            ControlFlow::Break(skip) => return Ok(JobOutcome::Skipped(skip)),
        };
        let started = run.started();
        let outcome = Self::perform(run, work);
        self.0.warn_if_retry_is_left(&started);
        outcome
    }

    /// Like [`run`](Self::run), for work that can be called again. Blocking version of [`crate::Job::run_retrying`].
    ///
    /// # Errors
    ///
    /// Same as the async [`Job::run`](crate::Job::run).
    ///
    /// # Panics
    ///
    /// Same as [`run`](Self::run). A panic is not retried here.
    pub fn run_retrying<T, E>(
        &self,
        mut work: impl FnMut(&JobRun) -> Result<T, E>,
    ) -> Result<JobOutcome<T, E>> {
        let mut begun = wait(self.0.begin())?;
        loop {
            let run = match begun {
                ControlFlow::Continue(run) => run,
                ControlFlow::Break(skip) => return Ok(JobOutcome::Skipped(skip)),
            };
            let started = run.started();
            let outcome = Self::perform(run, &mut work);
            match wait(self.0.begin_after(&started)) {
                Some(next) => begun = next,
                None => return outcome,
            }
        }
    }

    /// Runs the job at the start of each period, and blocks until the client is closed or the
    /// [handle](Self::stopped_by) is stopped. Blocking version of [`crate::Job::schedule`].
    ///
    /// # Errors
    ///
    /// Fails at the start if the name or an option is invalid, the job has no period, or the store refuses the login.
    pub fn schedule<T, E: fmt::Display>(&self, mut work: impl FnMut(&JobRun) -> Result<T, E>) -> Result<()> {
        let mut runs = self.0.runs(self.0.firings()?)?;
        wait(runs.check_login())?;
        while let Some(run) = wait(runs.next()) {
            let perform = std::panic::AssertUnwindSafe(|| Self::perform(run, &mut work));
            runs.log(std::panic::catch_unwind(perform));
        }
        Ok(())
    }

    fn perform<T, E>(
        run: crate::JobRun,
        work: impl FnOnce(&JobRun) -> Result<T, E>,
    ) -> Result<JobOutcome<T, E>> {
        let view = run.lease().view().into();
        let run = JobRun(run, view);
        let work = std::panic::AssertUnwindSafe(|| call_under(&run.0.leases(), || work(&run)));
        match std::panic::catch_unwind(work) {
            Ok(result) => wait(run.0.finish(Ending::of(&result))).map(|()| JobOutcome::Ran(result)),
            // The panic may end the process, so the record cannot be left to the background.
            Err(panic) => {
                drop(wait(run.0.finish(Ending::failed("panic"))));
                std::panic::resume_unwind(panic)
            }
        }
    }
}

conversions!(Job);

/// The context that a [`Job`] passes to its work. Blocking version of [`crate::JobRun`].
pub struct JobRun(crate::JobRun, Lease);

impl JobRun {
    mirror! { "JobRun"
        getter token() -> Token;
        getter attempt() -> u32;
        getter period_start() -> Option<SystemTime>;
        getter period_date() -> Option<String>;
        delegate set_failure_reason(reason: impl AsRef<str>) -> ();
        delegate remember_text(text: impl Into<String>) -> Result<()>;
        delegate remember_value(value: &impl Serialize) -> Result<()>;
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

impl fmt::Debug for JobRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
