//! Jobs that run once. Python runs the job between `begin` and `end`.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::Waker;

use leasehold::bindings::once::{Attempt, Description, check_period};
use leasehold::{Lost, LostReason, OnceOutcome};
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::{ToPython, check_name, info, optional_duration, to_exception};
use crate::lease::Lease;
use crate::process::Owned;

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
        if let Some(period) = &period {
            check_period(period, "once_per").map_err(|error| to_exception(client.py(), &error))?;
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
            let begun = description.begin(connection.client().await?).await?;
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
    attempt: Owned<Attempt>,
}

#[pymethods]
impl OnceRun {
    /// Returns a handle that does not release the lease. Gives up the run if the lease has already ended.
    fn lease(&self, py: Python<'_>) -> PyResult<Lease> {
        let lease = self.attempt.read(py, Attempt::lease).map_err(|lost| to_exception(py, &lost.into()))?;
        if let Err(lost) = lease.check() {
            drop(self.attempt.take(py));
            return Err(to_exception(py, &lost.into()));
        }
        Ok(Lease::new(&[lease.name().to_string()], vec![lease], Waker::noop().clone()))
    }

    /// Marks the job as done if it succeeded under a valid lease, and releases the lease.
    fn end(&self, py: Python<'_>, succeeded: bool) -> Call {
        let reason = if self.attempt.is_inherited() { LostReason::Forked } else { LostReason::Released };
        let attempt = self.attempt.take(py).ok_or(Lost::new(reason));
        Call::new(async move { attempt?.end(succeeded).await })
    }
}
