//! The locks of `leasehold.redis`, which have a timeout.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold::bindings::lock::Wait;
use leasehold::bindings::timed::{self, Change, Timer};
use leasehold::{LeaseTicket, Lost, LostReason, Result};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::{ToPython, check_name, duration, optional_duration, to_exception};
use crate::process::PerProcess;

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct TimedLock {
    client: Py<Client>,
    lock: timed::TimedLock,
}

impl TimedLock {
    /// Returns this process's handle to a lease. A forked child adopts the lease, if that has a ticket.
    fn handle(
        &self,
        py: Python<'_>,
        lease: &TimedLease,
    ) -> impl Future<Output = Result<Arc<timed::TimedLease>>> + use<> {
        let slot = lease.slot(py);
        let inherited = lease.ticket.as_ref().filter(|_| slot.get().is_none());
        let inherited =
            inherited.map(|ticket| (self.client.get().connection(py), self.lock.clone(), ticket.clone()));
        async move {
            if let Some((connection, lock, ticket)) = inherited {
                let client = connection.client().await?;
                slot.get_or_init(|| Arc::new(lock.adopt(client, ticket)));
            }
            slot.get().cloned().ok_or_else(|| Lost::new(LostReason::Forked).into())
        }
    }
}

#[pymethods]
impl TimedLock {
    /// With `in_store`, the timeout is the key's TTL.
    #[new]
    fn new(
        py: Python<'_>,
        client: Py<Client>,
        name: &str,
        in_store: bool,
        longest_ttl: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        check_name(py, name)?;
        let timer = if in_store { Timer::Store } else { Timer::Process };
        let lock =
            timed::TimedLock { name: name.into(), timer, longest_ttl: optional_duration(longest_ttl)? };
        Ok(Self { client, lock })
    }

    /// The result is `None` if the lock is not free within `wait`.
    fn acquire(
        &self,
        py: Python<'_>,
        timeout: Option<&Bound<'_, PyAny>>,
        wait: Option<&Bound<'_, PyAny>>,
        label: Option<Vec<u8>>,
    ) -> PyResult<Call> {
        let timeout = optional_duration(timeout)?;
        let wait = optional_duration(wait)?;
        let connection = self.client.get().connection(py);
        let lock = self.lock.clone();
        Ok(Call::new(async move {
            let client = connection.client().await?;
            let wait = wait.map_or(Wait::Forever, Wait::Within);
            lock.acquire(client, timeout, wait, label.as_deref()).await
        }))
    }

    /// The result is `None` unless the holder has this label.
    fn find(&self, py: Python<'_>, label: Vec<u8>) -> Call {
        let connection = self.client.get().connection(py);
        let lock = self.lock.clone();
        Call::new(async move { lock.find(connection.client().await?, &label).await })
    }

    fn is_held(&self, py: Python<'_>, lease: &TimedLease) -> Call {
        let handle = self.handle(py, lease);
        Call::new(async move {
            match handle.await {
                Err(leasehold::Error::Lost(_)) => Ok(false),
                handle => handle?.is_held().await,
            }
        })
    }

    /// The result is `False` if there is no timeout to add to.
    fn extend(&self, py: Python<'_>, lease: &TimedLease, seconds: f64, replace: bool) -> PyResult<Call> {
        let time = duration(&seconds.abs().into_bound_py_any(py)?)?;
        let change = match (replace, seconds < 0.0) {
            (true, true) => Change::Set(Duration::ZERO),
            (true, false) => Change::Set(time),
            (false, true) => Change::Subtract(time),
            (false, false) => Change::Add(time),
        };
        let handle = self.handle(py, lease);
        Ok(Call::new(async move { handle.await?.extend(change).await }))
    }

    fn release(&self, py: Python<'_>, lease: &TimedLease) -> Call {
        let handle = self.handle(py, lease);
        Call::new(async move { handle.await?.release().await })
    }
}

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct TimedLease {
    token: u64,
    label: Option<String>,
    ticket: Option<LeaseTicket>,
    handle: PerProcess<OnceLock<Arc<timed::TimedLease>>>,
}

impl ToPython for timed::TimedLease {
    /// Fails if the lease has ended since its acquire: a blocking caller may have waited for the GIL for any time.
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.deliver().map_err(|error| to_exception(py, &error))?;
        let token = self.token().get();
        let label = self.default_label();
        let ticket = self.ticket().cloned();
        TimedLease { token, label, ticket, handle: PerProcess::new(Arc::new(self).into()) }.into_py_any(py)
    }
}

impl TimedLease {
    /// It is empty after a fork, and after the program has closed its descriptors.
    fn slot(&self, py: Python<'_>) -> Arc<OnceLock<Arc<timed::TimedLease>>> {
        self.handle.get(py, |_| false).unwrap_or_default()
    }

    fn own(&self, py: Python<'_>) -> Option<Arc<timed::TimedLease>> {
        self.slot(py).get().cloned()
    }
}

#[pymethods]
impl TimedLease {
    #[getter]
    fn token(&self) -> u64 {
        self.token
    }

    /// A label that only this lease has, if other processes can find it.
    #[getter]
    fn label(&self) -> Option<&[u8]> {
        self.label.as_deref().map(str::as_bytes)
    }

    /// The seconds until the timeout, if this process keeps it.
    #[getter]
    fn deadline(&self, py: Python<'_>) -> Option<f64> {
        self.own(py)?.deadline().map(|left| left.as_secs_f64())
    }

    /// Whether this process renews the lease, which it does only while this object exists.
    #[getter]
    fn is_renewed(&self, py: Python<'_>) -> bool {
        self.own(py).is_some_and(|lease| lease.is_renewed())
    }

    /// Leaves the rest of each timeout to the store. A lease for which that fails ends with its TTL.
    #[staticmethod]
    fn outlast_process(py: Python<'_>, leases: Vec<Py<Self>>) -> Call {
        let leases: Vec<_> = leases.iter().filter_map(|lease| lease.get().own(py)).collect();
        Call::new(async move {
            join_all(leases.iter().map(|lease| lease.outlast_process())).await;
            Ok(())
        })
    }
}
