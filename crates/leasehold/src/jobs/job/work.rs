//! Work that a job can do more than once, for its retries and its schedule.

use std::ops::ControlFlow;

use leasehold_core::Result;

use super::handle::{Job, JobOutcome};
use crate::jobs::run::job_run::JobRun;

/// Does the work of each run that has begun, and finishes that run.
pub(crate) trait Perform<T, E> {
    async fn perform(&mut self, run: JobRun) -> Result<JobOutcome<T, E>>;
}

/// Work without `db`. Each run calls a clone of it.
pub(crate) struct Plain<W>(pub(crate) W);

impl<T, E, W: AsyncFnOnce(&JobRun) -> Result<T, E> + Clone> Perform<T, E> for Plain<W> {
    async fn perform(&mut self, run: JobRun) -> Result<JobOutcome<T, E>> {
        Job::perform(run, self.0.clone()).await
    }
}

impl Job {
    /// Like [`run`](Self::run), for work that can be called again. After a failure or a lost lease, the call stands by for
    /// the next attempt, as far as [`retries`](Self::retries) and [`standby`](Self::standby) allow.
    ///
    /// Each attempt calls a clone of `work`, so it may capture shared references and `Arc`s, but no `&mut`.
    ///
    /// It returns the outcome of its last attempt, or [`Skip::Done`](crate::Skip::Done) if another host has then succeeded.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::time::Duration;
    /// use leasehold::{JobOutcome, JobRun};
    ///
    /// let client = leasehold::Leasehold::memory();
    /// let report = client.job("report").period("daily").standby(Duration::from_secs(7200));
    /// let report = report.retries(2).retry_delay(Duration::from_millis(10));
    /// let build = async |run: &JobRun| if run.attempt() < 3 { Err("the database is busy") } else { Ok(17) };
    /// assert!(matches!(report.run_retrying(build).await?, JobOutcome::Ran(Ok(17))));
    /// # Ok(()) });
    /// ```
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run).
    pub async fn run_retrying<T, E>(
        &self,
        work: impl AsyncFnOnce(&JobRun) -> Result<T, E> + Clone,
    ) -> Result<JobOutcome<T, E>> {
        self.perform_retrying(Plain(work)).await
    }

    /// Makes attempts for as long as this caller gets one.
    pub(crate) async fn perform_retrying<T, E>(
        &self,
        mut work: impl Perform<T, E>,
    ) -> Result<JobOutcome<T, E>> {
        let mut begun = Box::pin(self.begin()).await?;
        loop {
            let run = match begun {
                ControlFlow::Continue(run) => run,
                ControlFlow::Break(skip) => return Ok(JobOutcome::Skipped(skip)),
            };
            let started = run.started();
            let outcome = work.perform(run).await;
            match Box::pin(self.begin_after(&started)).await {
                Some(next) => begun = next,
                None => return outcome,
            }
        }
    }
}
