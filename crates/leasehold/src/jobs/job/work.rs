//! Work that a job can do more than once, for its retries and its schedule.

use std::ops::ControlFlow;

use leasehold_core::Result;

use super::handle::{Job, JobOutcome};
use crate::jobs::run::job_run::JobRun;
use crate::jobs::run::row_questions::Question;

/// Does the work of each run that has begun, and finishes that run.
pub(crate) trait Perform<T, E> {
    async fn perform(&mut self, run: JobRun) -> Result<JobOutcome<T, E>>;

    /// Reads the row that a run asks about. The inner `Err` is the driver's. Work without `db` gets no question.
    fn answer(&mut self, _question: Question) -> impl Future<Output = Result<Result<(), E>>> {
        async { Ok(Ok(())) }
    }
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
        let mut failed_read = None;
        let begun =
            self.answering(&mut work, Box::pin(self.begin()), |failed| failed_read = Some(failed)).await;
        if let Some(failed) = failed_read {
            return failed.map(|error| JobOutcome::Ran(Err(error)));
        }
        let mut begun = begun?;
        loop {
            let run = match begun {
                ControlFlow::Continue(run) => run,
                ControlFlow::Break(skip) => return Ok(JobOutcome::Skipped(skip)),
            };
            let started = run.started();
            let outcome = work.perform(run).await;
            // After a failed read, it logs that the job cannot be retried.
            match self.answering(&mut work, Box::pin(self.begin_after(&started)), drop).await {
                Some(next) => begun = next,
                None => return outcome,
            }
        }
    }

    /// Awaits the `begin` of a run, and has `work` answer its questions. `on_failure` gets the error of each read that fails.
    pub(crate) async fn answering<F: Future + Unpin, T, E>(
        &self,
        work: &mut impl Perform<T, E>,
        mut begin: F,
        mut on_failure: impl FnMut(Result<E>),
    ) -> F::Output {
        let Some(questions) = &self.questions else { return begin.await };
        loop {
            let question = match questions.next(&mut begin).await {
                ControlFlow::Continue(question) => question,
                ControlFlow::Break(begun) => return begun,
            };
            match Box::pin(work.answer(question)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => on_failure(Ok(error)),
                Err(error) => on_failure(Err(error)),
            }
        }
    }
}
