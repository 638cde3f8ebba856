//! A lock of any kind, and its acquire.

use std::sync::Arc;
use std::time::Duration;

use leasehold::Held;
use leasehold::bindings::kept;
use leasehold::bindings::lock::{Description, Kind, Setting, Wait};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::call::Call;
use crate::client::{Client, Scope};
use crate::convert::{check_name, duration, optional_duration};
use crate::lease::{Lease, holder};

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Lock {
    #[pyo3(get)]
    pub(crate) client: Py<Client>,
    pub(crate) scope: Option<Py<Scope>>,
    pub(crate) description: Arc<Description>,
    pub(crate) wait: Option<Duration>,
}

/// One acquire of a lock, or of some of its names.
#[derive(Debug)]
pub(crate) struct Acquire {
    pub(crate) description: Arc<Description>,
    pub(crate) wait: Wait,
    /// How long the caller has waited already, which a timeout includes.
    pub(crate) waited: Duration,
    /// Whether the limit is that of a transaction, because the program has set none.
    pub(crate) is_default_limit: bool,
    pub(crate) in_scope: bool,
    pub(crate) fails_open: bool,
}

impl Lock {
    pub(crate) fn start(&self, py: Python<'_>, acquire: Acquire) -> PyResult<Call> {
        let Acquire { description, wait, waited: earlier, is_default_limit, in_scope, fails_open } = acquire;
        if fails_open && description.kind() == Kind::All {
            return Err(PyValueError::new_err("a multi-lock cannot fail open"));
        }
        let connection = self.client.get().connection(py);
        let scope = match &self.scope {
            Some(scope) if in_scope => Some((scope.get().label.clone(), scope.get().identity(py))),
            Some(_) | None => None,
        };
        let with_whole_wait = move |error| kept::with_whole_wait(error, earlier, is_default_limit);
        Ok(Call::new(async move {
            let client = connection.client().await?;
            let scope = scope.as_ref().map(|(label, scope)| scope.get_or_init(|| client.scope(label)));
            let leases = if fails_open {
                let held = Box::pin(description.acquire_or_fail_open(client, scope, wait)).await;
                match held.map_err(with_whole_wait)? {
                    Held::Lease(lease) => Some(vec![lease]),
                    Held::Open(_) => None,
                }
            } else {
                match description.acquire(client, scope, wait).await {
                    Err(leasehold::Error::Busy(_)) if matches!(wait, Wait::Try) => None,
                    leases => Some(leases.map_err(with_whole_wait)?),
                }
            };
            let holder = holder().await;
            Ok(leases.map(|leases| Lease::new(description.names(), leases, holder)))
        }))
    }

    /// Returns the acquire of all the names, with the lock's own options.
    fn plain_acquire(&self) -> Acquire {
        Acquire {
            description: self.description.clone(),
            wait: self.wait.map_or(Wait::Forever, Wait::Within),
            waited: Duration::ZERO,
            is_default_limit: false,
            in_scope: true,
            fails_open: false,
        }
    }
}

#[pymethods]
impl Lock {
    /// `kind` is `mutex`, `read`, `write`, `all`, or the number of a semaphore's permits.
    #[new]
    fn new(
        client: Py<Client>,
        scope: Option<Py<Scope>>,
        names: Vec<String>,
        kind: &Bound<'_, PyAny>,
        options: &Bound<'_, PyDict>,
    ) -> PyResult<Self> {
        names.iter().try_for_each(|name| check_name(options.py(), name))?;
        if names.is_empty() {
            return Err(PyValueError::new_err("at least one lock name is needed"));
        }
        let kind = match kind.extract::<&str>() {
            Ok("mutex") => Kind::Mutex,
            Ok("read") => Kind::Read,
            Ok("write") => Kind::Write,
            Ok("all") => Kind::All,
            _ => Kind::Semaphore(kind.extract().map_err(|_| PyValueError::new_err("too many permits"))?),
        };
        let mut settings = Vec::new();
        let mut wait = None;
        for (option, value) in options {
            match option.extract::<&str>()? {
                "ttl" | "wait" | "max_hold" | "at_least" | "note" | "fair" | "release_in_background"
                    if value.is_none() => {}
                "ttl" => settings.push(Setting::Ttl(duration(&value)?)),
                "wait" => wait = Some(duration(&value)?),
                "max_hold" => settings.push(Setting::MaxHold(duration(&value)?)),
                "at_least" => settings.push(Setting::AtLeast(duration(&value)?)),
                "note" => settings.push(Setting::Note(value.extract()?)),
                "fair" => settings.extend(value.extract::<bool>()?.then_some(Setting::Fair)),
                "release_in_background" => {
                    settings.extend(value.extract::<bool>()?.then_some(Setting::ReleaseInBackground))
                }
                other => return Err(PyTypeError::new_err(format!("unexpected keyword argument '{other}'"))),
            }
        }
        Ok(Self { client, scope, description: Arc::new(Description::new(names, kind, settings)), wait })
    }

    /// The lock's own limit for a wait, in seconds.
    #[getter]
    fn wait(&self) -> Option<f64> {
        self.wait.map(|wait| wait.as_secs_f64())
    }

    #[pyo3(signature = (wait=None))]
    fn acquire(&self, py: Python<'_>, wait: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        let mut acquire = self.plain_acquire();
        if let Some(wait) = optional_duration(wait)? {
            acquire.wait = Wait::Within(wait);
        }
        self.start(py, acquire)
    }

    /// The result is `None` if the lock is busy.
    fn try_acquire(&self, py: Python<'_>) -> PyResult<Call> {
        self.start(py, Acquire { wait: Wait::Try, ..self.plain_acquire() })
    }

    /// The result is `None` if the store is unreachable.
    fn acquire_or_fail_open(&self, py: Python<'_>) -> PyResult<Call> {
        self.start(py, Acquire { fails_open: true, ..self.plain_acquire() })
    }
}
