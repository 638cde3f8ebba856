//! Work that a job can do more than once, for its retries and its schedule.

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
