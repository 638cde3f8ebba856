//! Jobs that run once. Python runs the job between `begin` and `end`.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use leasehold::bindings::OnceAttempt;
use leasehold::markers::OnceSpec;
use leasehold::{Code, ConfigError, Leasehold, Lost, LostReason, OnceOutcome, Period};
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::{ToPython, check_name, info, optional_duration, to_exception};
use crate::lease::Lease;
use crate::process::Owned;

#[derive(Debug)]
struct Description {
    name: String,
    period: Option<String>,
    remember: Option<Duration>,
    ttl: Option<Duration>,
    tz: Option<String>,
    wait: Option<Duration>,
}

impl Description {
    fn once(&self, client: &Leasehold) -> leasehold::Once {
        let Self { name, period, remember, ttl, tz, wait: _ } = self;
        let once = period.as_ref().map_or_else(|| client.once(name), |period| client.once_per(period, name));
        let once = remember.iter().fold(once, |once, time| once.remember(*time));
        tz.iter().fold(ttl.iter().fold(once, |once, ttl| once.ttl(*ttl)), leasehold::Once::tz)
    }
}

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Once {
    client: Py<Client>,
    description: Arc<Description>,
}

#[pymethods]
impl Once {
    #[new]
    #[pyo3(signature = (client, name, period, *, remember=None, ttl=None, tz=None, wait=None))]
    fn new(
        client: Bound<'_, Client>,
        name: String,
        period: Option<String>,
        remember: Option<&Bound<'_, PyAny>>,
        ttl: Option<&Bound<'_, PyAny>>,
        tz: Option<String>,
        wait: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        check_name(client.py(), &name)?;
        // The library takes any other text for a key, which would stop a job for good if the arguments were swapped.
        let is_key =
            |text: &&str| text.parse().is_ok_and(|spec: OnceSpec| matches!(spec.period(), Period::Text(_)));
        if let Some(text) = period.as_deref().filter(is_key) {
            let error = ConfigError::new(format!("{text:?} is not a period")).code(Code::VALUE);
            let help = "write once_per(\"daily\", NAME), or hourly, weekly, monthly, a duration or a cron expression";
            return Err(to_exception(client.py(), &error.help(help).into()));
        }
        let (remember, ttl, wait) =
            (optional_duration(remember)?, optional_duration(ttl)?, optional_duration(wait)?);
        let description = Arc::new(Description { name, period, remember, ttl, tz, wait });
        Ok(Self { client: client.unbind(), description })
    }

    /// The result is a `OnceRun` if the caller should run the job, and otherwise the outcome.
    fn begin(&self, py: Python<'_>) -> Call {
        let (connection, description) = (self.client.get().connection(py), self.description.clone());
        Call::new(async move {
            let once = description.once(connection.client().await?);
            let begun = OnceAttempt::begin(once, description.wait).await?;
            Ok(begun.map_continue(|attempt| OnceRun { attempt: Owned::new(attempt) }))
        })
    }

    fn forget(&self, py: Python<'_>) -> Call {
        let (connection, description) = (self.client.get().connection(py), self.description.clone());
        Call::new(async move { description.once(connection.client().await?).forget().await })
    }
}

impl ToPython for ControlFlow<OnceOutcome<(), ()>, OnceRun> {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self {
            Self::Continue(run) => Ok(Py::new(py, run)?.into_any()),
            Self::Break(OnceOutcome::AlreadyDone { by, age, .. }) => {
                info(py, "AlreadyDone", (by, age.as_secs_f64()))
            }
            Self::Break(OnceOutcome::InProgress(busy)) => info(py, "InProgress", (busy.to_python(py)?,)),
            Self::Break(OnceOutcome::Ran(_)) => info(py, "Ran", (py.None(),)),
        }
    }
}

/// The right to run a job. If it is dropped, the job counts as not done.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct OnceRun {
    attempt: Owned<OnceAttempt>,
}

#[pymethods]
impl OnceRun {
    /// Returns a handle that does not release the lease.
    fn lease(&self, py: Python<'_>) -> PyResult<Lease> {
        let lease =
            self.attempt.read(py, OnceAttempt::lease).map_err(|lost| to_exception(py, &lost.into()))?;
        Ok(Lease::new(&[lease.name().to_string()], vec![lease], Waker::noop().clone()))
    }

    /// Marks the job as done if it succeeded under a valid lease, and releases the lease.
    fn end(&self, py: Python<'_>, succeeded: bool) -> Call {
        let reason = if self.attempt.is_inherited() { LostReason::Forked } else { LostReason::Released };
        let attempt = self.attempt.take(py).ok_or(Lost::new(reason));
        Call::new(async move { attempt?.end(succeeded).await })
    }
}
