//! The receiving side of an exported lease.

use leasehold::LeaseTicket;
use leasehold::bindings::export;
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::convert::to_exception;
use crate::lease::{Lease, holder};

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Takeover {
    #[pyo3(get)]
    client: Py<Client>,
    ticket: LeaseTicket,
}

#[pymethods]
impl Takeover {
    #[new]
    fn new(py: Python<'_>, client: Py<Client>, ticket: &str) -> PyResult<Self> {
        Ok(Self { client, ticket: export::parse(ticket).map_err(|error| to_exception(py, &error))? })
    }

    fn acquire(&self, py: Python<'_>) -> Call {
        let connection = self.client.get().connection(py);
        let ticket = self.ticket.clone();
        Call::new(async move {
            let (name, lease) = export::take_over(connection.client().await?, ticket).await?;
            Ok(Lease::new(&[name], vec![lease], holder().await))
        })
    }
}
