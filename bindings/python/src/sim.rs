//! The simulated store and clock, for users' tests.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::duration;
use crate::lease::Lease;

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Sim(leasehold::sim::Sim);

#[pymethods]
impl Sim {
    #[new]
    fn new() -> Self {
        Self(leasehold::sim::Sim::new())
    }

    fn host(&self, name: &str) -> Client {
        Client::simulated(self.0.host(name))
    }

    fn advance(&self, time: &Bound<'_, PyAny>) -> PyResult<Call> {
        let sim = self.0.clone();
        let time = duration(time)?;
        Ok(Call::new(async move {
            sim.advance(time).await;
            Ok(())
        }))
    }

    fn cut_off(&self, host: &str) {
        self.0.cut_off(&self.0.host(host));
    }

    fn pause_renewals(&self, host: &str) {
        self.0.pause_renewals(&self.0.host(host));
    }

    fn heal(&self, host: &str) -> Call {
        let sim = self.0.clone();
        let host = self.0.host(host);
        Call::new(async move {
            sim.heal(&host).await;
            Ok(())
        })
    }

    /// `host` must be the lease's holder.
    fn break_lease(&self, py: Python<'_>, host: &str, lease: &Lease) -> PyResult<Call> {
        let sim = self.0.clone();
        let leases = lease.views(py).unwrap_or_default();
        let owner = sim.host(host).owner().id();
        if leases.iter().any(|lease| lease.owner_id() != owner) {
            return Err(PyValueError::new_err(format!("the host '{host}' does not hold this lease")));
        }
        Ok(Call::new(async move {
            for lease in &leases {
                sim.break_lease(lease).await;
            }
            Ok(())
        }))
    }
}
