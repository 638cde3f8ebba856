//! A client, which connects again in each forked child, and its scopes.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold::bindings::counters::{self, Counter};
use leasehold::bindings::mistakes::{is_strict, is_strict_by_default};
use leasehold::bindings::{Target, close_when_idle, list_short_names};
use leasehold::{Builder, ConfigError, Leasehold, Result};
use pyo3::prelude::*;
use tokio::sync::OnceCell;

use crate::call::Call;
use crate::convert::{check_name, optional_duration, to_exception};
use crate::process::PerProcess;

/// The name, help, label names and series of a counter.
type CounterFields = (String, String, Vec<&'static str>, Vec<(Vec<String>, f64)>);

#[derive(Debug, Default)]
struct Settings {
    /// `None` for a host of a simulation, which has no store to connect to.
    target: Option<Target>,
    circuit_breaker: Option<Duration>,
    program: String,
    is_strict: bool,
}

/// The connection of one process, which the first call opens.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    settings: Arc<Settings>,
    /// `None` if the program has closed its descriptors.
    client: Option<Arc<OnceCell<Leasehold>>>,
}

impl Connection {
    pub(crate) async fn client(&self) -> Result<&Leasehold> {
        let client = self.client.as_ref().ok_or_else(|| {
            ConfigError::new("the program has closed this client's file descriptors")
                .help("create the client after the process has become a daemon")
        })?;
        client.get_or_try_init(|| Box::pin(self.connect())).await
    }

    /// Returns the client, if this process has connected.
    pub(crate) fn opened(&self) -> Option<&Leasehold> {
        self.client.as_ref()?.get()
    }

    async fn connect(&self) -> Result<Leasehold> {
        let Settings { target, circuit_breaker, program, is_strict } = &*self.settings;
        let target =
            target.as_ref().ok_or_else(|| ConfigError::new("a simulation cannot be used after a fork"))?;
        let builder = counters::enable(Leasehold::builder()).program(program).strict(*is_strict);
        target.connect(circuit_breaker.iter().copied().fold(builder, Builder::circuit_breaker)).await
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
        let settings = Settings { is_strict: is_strict(&client), ..Settings::default() };
        Self { settings: Arc::new(settings), client: PerProcess::new(client.into()) }
    }

    pub(crate) fn connection(&self, py: Python<'_>) -> Connection {
        Connection { settings: self.settings.clone(), client: self.client.get(py, OnceCell::initialized) }
    }
}

#[pymethods]
impl Client {
    #[new]
    #[pyo3(signature = (url, namespace, timeout, program, circuit_breaker=None, is_url_missing=false, strict=None))]
    #[expect(clippy::too_many_arguments, reason = "they are the settings of a client")]
    fn new(
        py: Python<'_>,
        url: Option<&str>,
        namespace: Option<String>,
        timeout: Option<&Bound<'_, PyAny>>,
        program: String,
        circuit_breaker: Option<&Bound<'_, PyAny>>,
        is_url_missing: bool,
        strict: Option<bool>,
    ) -> PyResult<Self> {
        let timeout = optional_duration(timeout)?;
        let circuit_breaker = optional_duration(circuit_breaker)?;
        let mut target = Target::new(url, namespace, timeout).map_err(|error| to_exception(py, &error))?;
        if is_url_missing {
            target.note_missing_url().map_err(|error| to_exception(py, &error))?;
        }
        let is_strict =
            strict.map_or_else(is_strict_by_default, Ok).map_err(|error| to_exception(py, &error))?;
        let settings = Arc::new(Settings { target: Some(target), circuit_breaker, program, is_strict });
        Ok(Self { settings, client: PerProcess::new(OnceCell::new()) })
    }

    /// Whether a mistake in the program is an error.
    #[getter]
    fn strict(&self) -> bool {
        self.settings.is_strict
    }

    /// The store's name without secrets, once this process has connected.
    #[getter]
    fn store(&self, py: Python<'_>) -> Option<String> {
        self.connection(py).opened().map(|client| client.store().to_owned())
    }

    fn connect(&self, py: Python<'_>) -> Call {
        let connection = self.connection(py);
        Call::new(async move { connection.client().await.map(drop) })
    }

    fn close(&self, py: Python<'_>) -> Call {
        let connection = self.connection(py);
        Call::new(async move {
            if connection.client.is_some() {
                close_when_idle(connection.client().await?).await
            } else {
                Ok(())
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

    fn reset(&self, py: Python<'_>) -> Call {
        let connection = self.connection(py);
        Call::new(async move { connection.client().await?.reset().await })
    }

    /// The counters of this process.
    fn counters(&self, py: Python<'_>) -> Vec<CounterFields> {
        let fields = |Counter { name, help, label_names, series }| (name, help, label_names, series);
        counters::read(self.connection(py).opened()).into_iter().map(fields).collect()
    }
}

/// An identity under which locks are re-entrant. A forked child gets a new one.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Scope {
    pub(crate) label: Arc<str>,
    scope: PerProcess<OnceLock<leasehold::Scope>>,
}

impl Scope {
    pub(crate) fn identity(&self, py: Python<'_>) -> Arc<OnceLock<leasehold::Scope>> {
        self.scope.get(py, |_| false).unwrap_or_default()
    }
}

#[pymethods]
impl Scope {
    #[new]
    fn new(label: &str) -> Self {
        Self { label: label.into(), scope: PerProcess::new(OnceLock::new()) }
    }
}
