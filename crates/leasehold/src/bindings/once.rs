//! Jobs that run once, and that the caller runs itself.

use std::ops::ControlFlow;
use std::time::Duration;

use leasehold_core::{Code, ConfigError, Result};

use crate::Period;
use crate::client::Leasehold;
use crate::lease::Lease;
use crate::markers::{OnceSpec, Slot};
use crate::primitives::once::{Once, OnceOutcome, OnceRun};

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
        Ok(once.begin(self.wait).await?.map_continue(|(slot, run)| Attempt { once, slot, run }))
    }
}

/// Rejects text that the library would take for a key, which would stop a job for good if the caller had swapped the
/// period and the name. `method` is the caller's name for [`Leasehold::once_per`].
pub fn check_period(text: &str, method: &str) -> Result<()> {
    if !text.parse().is_ok_and(|spec: OnceSpec| matches!(spec.period(), Period::Text(_))) {
        return Ok(());
    }
    let help = format!(
        "write {method}(\"daily\", NAME), or hourly, weekly, monthly, a duration or a five-field cron expression"
    );
    Err(ConfigError::new(format!("{text:?} is not a period")).code(Code::VALUE).help(help).into())
}

/// The right to run a job. If it is dropped, the job counts as not done.
#[derive(Debug)]
pub struct Attempt {
    once: Once,
    slot: Slot,
    run: OnceRun,
}

impl Attempt {
    /// Returns a handle to the job's lease, which does not release it when it is dropped.
    pub fn lease(&self) -> Lease {
        self.run.lease().view()
    }

    /// Marks a successful job as done, and releases its lock. Fails if the lease was lost.
    pub async fn end(self, succeeded: bool) -> Result<()> {
        self.run.check()?;
        self.once.end(&self.slot, self.run, if succeeded { Ok(()) } else { Err(()) }).await.map(drop)
    }
}
