//! A client, which connects again in each forked child, and its scopes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::bindings::{connect_configured, list_short_names};
use leasehold::{Builder, Leasehold, Result};
use pyo3::prelude::*;
use tokio::sync::OnceCell;

use crate::call::Call;
use crate::convert::{check_name, optional_duration};
use crate::process::PerProcess;

#[derive(Debug, Default)]
struct Settings {
    /// `None` for the configured store.
    url: Option<String>,
    namespace: Option<String>,
    timeout: Option<Duration>,
    circuit_breaker: Option<Duration>,
    program: String,
    /// Whether the client is a host of a simulation, which has no store to connect to.
    is_simulated: bool,
}

/// The connection of one process, which the first call opens.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    settings: Arc<Settings>,
    client: Arc<OnceCell<Leasehold>>,
}

impl Connection {
    pub(crate) async fn client(&self) -> Result<&Leasehold> {
        self.client.get_or_try_init(|| Box::pin(self.connect())).await
    }

    async fn connect(&self) -> Result<Leasehold> {
        let Settings { url, namespace, timeout, circuit_breaker, program, is_simulated } = &*self.settings;
        let builder = circuit_breaker
            .iter()
            .copied()
            .fold(Leasehold::builder().program(program), Builder::circuit_breaker);
        let Some(url) = url else {
            if *is_simulated {
                return Err(leasehold::ConfigError::new("a simulation cannot be used after a fork").into());
            }
            return connect_configured(builder, namespace.clone(), *timeout).await;
        };
        let builder = builder.namespace(namespace.clone().unwrap_or_default());
        timeout.iter().fold(builder, |builder, timeout| builder.timeout(*timeout)).connect(url).await
    }
}

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Client {
    settings: Arc<Settings>,
    client: PerProcess<OnceCell<Leasehold>>,
}

impl Client {
    pub(crate) fn simulated(client: Leasehold) -> Self {
        let settings = Arc::new(Settings { is_simulated: true, ..Settings::default() });
        Self { settings, client: PerProcess::new(client.into()) }
    }

    pub(crate) fn connection(&self, py: Python<'_>) -> Connection {
        Connection { settings: self.settings.clone(), client: self.client.get(py) }
    }
}

#[pymethods]
impl Client {
    #[new]
    #[pyo3(signature = (url, namespace, timeout, program, circuit_breaker=None))]
    fn new(
        url: Option<String>,
        namespace: Option<String>,
        timeout: Option<&Bound<'_, PyAny>>,
        program: String,
        circuit_breaker: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Self> {
        let (timeout, circuit_breaker) = (optional_duration(timeout)?, optional_duration(circuit_breaker)?);
        let settings =
            Arc::new(Settings { url, namespace, timeout, circuit_breaker, program, is_simulated: false });
        Ok(Self { settings, client: PerProcess::new(OnceCell::new()) })
    }

    /// The store's name without secrets, once this process has connected.
    #[getter]
    fn store(&self, py: Python<'_>) -> Option<String> {
        self.client.get(py).get().map(|client| client.store().to_owned())
    }

    fn connect(&self, py: Python<'_>) -> Call {
        let connection = self.connection(py);
        Call::new(async move { connection.client().await.map(drop) })
    }

    fn close(&self, py: Python<'_>) -> Call {
        let connection = self.connection(py);
        Call::new(async move {
            match connection.client().await?.clone().close().await {
                // It was closed already.
                Err(leasehold::Error::Config(_)) => Ok(()),
                closed => closed,
            }
        })
    }

    fn inspect(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        check_name(py, &name)?;
        let connection = self.connection(py);
        Ok(Call::new(async move { connection.client().await?.inspect(name).await }))
    }

    fn list(&self, py: Python<'_>, prefix: String) -> Call {
        let connection = self.connection(py);
        Call::new(async move { list_short_names(connection.client().await?, &prefix).await })
    }
}

/// An identity under which locks are re-entrant. A forked child gets a new one.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Scope {
    pub(crate) label: Arc<str>,
    pub(crate) scope: PerProcess<OnceLock<leasehold::Scope>>,
}

#[pymethods]
impl Scope {
    #[new]
    fn new(label: &str) -> Self {
        Self { label: label.into(), scope: PerProcess::new(OnceLock::new()) }
    }
}
