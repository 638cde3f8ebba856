//! Leader election.

use std::time::Duration;

use leasehold::bindings::next_term;
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::{ToPython, check_name, optional_duration, to_exception};
use crate::process::Owned;

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Election {
    #[pyo3(get)]
    client: Py<Client>,
    name: String,
    ttl: Option<Duration>,
    note: Option<String>,
}

#[pymethods]
impl Election {
    #[new]
    fn new(
        client: Bound<'_, Client>,
        name: String,
        ttl: Option<&Bound<'_, PyAny>>,
        note: Option<String>,
    ) -> PyResult<Self> {
        check_name(client.py(), &name)?;
        Ok(Self { client: client.unbind(), name, ttl: optional_duration(ttl)?, note })
    }

    /// Waits for a term, through any outage of the store.
    fn campaign(&self, py: Python<'_>) -> Call {
        let connection = self.client.get().connection(py);
        let name = self.name.clone();
        let ttl = self.ttl;
        let note = self.note.clone();
        Call::new(async move {
            let election = connection.client().await?.election(&name);
            let election = ttl.into_iter().fold(election, leasehold::Election::ttl);
            let term = next_term(&note.into_iter().fold(election, leasehold::Election::note)).await?;
            Ok(Term { name, token: term.token().get(), term: Owned::new(term), is_received: false })
        })
    }
}

#[pyclass(frozen, weakref, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Term {
    name: String,
    #[pyo3(get)]
    token: u64,
    term: Owned<leasehold::Term>,
    is_received: bool,
}

impl ToPython for Term {
    fn to_python(mut self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.is_received = true;
        Ok(Py::new(py, self)?.into_any())
    }
}

fn is_leading(term: &leasehold::Term) -> bool {
    term.check().is_ok() && !term.cancelled().is_cancelled()
}

impl Drop for Term {
    /// After a bare `election.campaign()`, every process would otherwise go on as the leader without a sign of that.
    fn drop(&mut self) {
        if self.is_received && self.term.dropped_value().is_some_and(is_leading) {
            tracing::warn!(
                name = %self.name,
                "a term was garbage collected, so this process is no longer the leader; write `term = election.campaign()` \
                 or `for term in election`"
            );
        }
    }
}

#[pymethods]
impl Term {
    #[getter]
    fn leading(&self, py: Python<'_>) -> bool {
        self.term.read(py, is_leading).unwrap_or(false)
    }

    #[getter]
    fn remaining(&self, py: Python<'_>) -> f64 {
        self.term.read(py, leasehold::Term::remaining).unwrap_or_default().as_secs_f64()
    }

    fn check(&self, py: Python<'_>) -> PyResult<()> {
        self.term
            .read(py, leasehold::Term::check)
            .flatten()
            .map(drop)
            .map_err(|lost| to_exception(py, &lost.into()))
    }

    /// Returns a call that ends when the leader should stop.
    fn ending(&self, py: Python<'_>) -> Call {
        let cancelled = self.term.read(py, leasehold::Term::cancelled);
        Call::new(async move {
            if let Ok(cancelled) = cancelled {
                cancelled.cancelled().await;
            }
            Ok(())
        })
    }

    /// Ends the term. It does nothing a second time, or in a forked child.
    fn resign(&self, py: Python<'_>) -> Call {
        let term = self.term.take(py).unwrap_or_default();
        Call::new(async move {
            match term {
                Some(term) => term.resign().await,
                None => Ok(()),
            }
        })
    }
}
