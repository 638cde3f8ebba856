//! The schedule of a job whose work the caller runs itself.

use std::time::Duration;

use leasehold_core::Result;
use tokio::sync::Mutex;

use super::job::{Description, Run};
use crate::client::Leasehold;
use crate::jobs::job::stop::StopHandle;
use crate::jobs::schedule::Firings;
use crate::jobs::schedule::local::Runs;

/// The options of a schedule, beyond those of its job.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// See [`Job::catch_up`](crate::Job::catch_up).
    pub catch_up: Option<Duration>,
    /// When the job fires, in Spring's dialect and the job's zone. It is also the period, unless the job has one.
    pub spring_cron: Option<String>,
}

/// The scheduling loop of one job.
#[derive(Debug)]
pub struct Schedule {
    runs: Mutex<Runs>,
    firings: Firings,
    stop: StopHandle,
}

impl Schedule {
    /// Makes no request. Fails if an option is invalid, or the job has no period.
    pub fn new(job: &Description, client: &Leasehold, options: &Options) -> Result<Self> {
        let stop = StopHandle::new();
        let mut job = job.job(client).catch_up(options.catch_up.unwrap_or_default()).stopped_by(&stop);
        let firings;
        if let Some(expression) = &options.spring_cron {
            (job, firings) = job.with_spring_schedule(expression)?;
        } else {
            firings = job.firings()?;
        }
        Ok(Self { runs: Mutex::new(job.runs(firings.clone())?), firings, stop })
    }

    /// Waits for the next run, and begins it. Do the work, finish the run, and call this again. Errors of the store are
    /// logged and outlasted. Returns `None` after [`stop`](Self::stop), or once the client is closed.
    pub async fn next_run(&self) -> Option<Run> {
        Box::pin(self.runs.lock().await.next()).await.map(Run)
    }

    /// Makes [`next_run`](Self::next_run) return `None`. A run in progress goes on.
    pub fn stop(&self) {
        self.stop.stop();
    }

    /// Returns the first `count` firings after a time. All are wall-clock microseconds.
    pub fn firings_after(&self, wall_micros: u64, count: usize) -> Vec<u64> {
        self.firings.all_after(wall_micros).take(count).collect()
    }
}
