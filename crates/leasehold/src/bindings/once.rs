//! Jobs that run once, and that the caller runs itself.

use std::ops::ControlFlow;
use std::time::Duration;

use leasehold_core::Result;

use crate::client::Leasehold;
use crate::jobs::job::{JobOutcome, parse_period};
use crate::jobs::once::{Once, OnceOutcome};
use crate::jobs::run::{Ending, JobRun};
use crate::lease::Lease;

/// A job that is not yet bound to a client.
#[derive(Debug)]
pub struct Description {
    /// The key, or with a period the name.
    pub name: String,
    /// See [`Leasehold::once_per`].
    pub period: Option<String>,
    /// See [`Once::remember`].
    pub remember: Option<Duration>,
    /// See [`Once::ttl`].
    pub ttl: Option<Duration>,
    /// See [`Once::tz`].
    pub tz: Option<String>,
    /// How long to wait for a run in progress.
    pub wait: Option<Duration>,
}

impl Description {
    /// Binds the job to a client.
    pub fn once(&self, client: &Leasehold) -> Once {
        let Self { name, period, remember, ttl, tz, wait: _ } = self;
        let once = period.as_ref().map_or_else(|| client.once(name), |period| client.once_per(period, name));
        let once = remember.iter().fold(once, |once, time| once.remember(*time));
        tz.iter().fold(ttl.iter().fold(once, |once, ttl| once.ttl(*ttl)), Once::tz)
    }

    /// Takes the job's lock, or returns why the job should not run.
    pub async fn begin(&self, client: &Leasehold) -> Result<ControlFlow<OnceOutcome<(), ()>, Attempt>> {
        let once = self.once(client);
        Ok(match self.wait.into_iter().fold(once.0.clone(), crate::Job::wait).begin().await? {
            ControlFlow::Continue(run) => ControlFlow::Continue(Attempt(run)),
            ControlFlow::Break(skip) => ControlFlow::Break(once.outcome(JobOutcome::Skipped(skip))?),
        })
    }
}

/// Rejects text that the library would take for a key, which would stop a job for good if the caller had swapped the
/// period and the name. `method` is the caller's name for [`Leasehold::once_per`].
pub fn check_period(text: &str, method: &str) -> Result<()> {
    if text.parse::<crate::markers::OnceSpec>().is_ok() {
        parse_period(text, &format!("{method}(\"daily\", NAME)"))?;
    }
    Ok(())
}

/// The right to run a job. If it is dropped, the job counts as failed.
#[derive(Debug)]
pub struct Attempt(JobRun);

impl Attempt {
    /// Returns a handle to the job's lease, which does not release it when it is dropped.
    pub fn lease(&self) -> Lease {
        self.0.lease().view()
    }

    /// Marks a successful job as done, releases its lock and records it. Fails if the lease was lost.
    pub async fn end(self, succeeded: bool) -> Result<()> {
        self.0.finish(if succeeded { Ending::default() } else { Ending::failed("exception") }).await
    }
}
