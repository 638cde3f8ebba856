//! A lock of any kind, and its acquire.

use std::sync::Arc;
use std::time::Duration;

use leasehold::Held;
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
    client: Py<Client>,
    scope: Option<Py<Scope>>,
    description: Arc<Description>,
    wait: Option<Duration>,
}

impl Lock {
    /// Without a `wait`, it has that of a lock in its caller's transaction.
    fn start(&self, py: Python<'_>, wait: Option<Wait>, fails_open: bool) -> Call {
        let connection = self.client.get().connection(py);
        let description = self.description.clone();
        let scope = self.scope.as_ref().map(|scope| (scope.get().label.clone(), scope.get().identity(py)));
        Call::new(async move {
            let client = connection.client().await?;
            let scope = scope.as_ref().map(|(label, scope)| scope.get_or_init(|| client.scope(label)));
            let wait = wait.map_or_else(|| description.joined_wait(client).map(Wait::Within), Ok)?;
            let leases = if fails_open {
                match Box::pin(description.acquire_or_fail_open(client, scope, wait)).await? {
                    Held::Lease(lease) => Some(vec![lease]),
                    Held::Open(_) => None,
                }
            } else {
                description.acquire(client, scope, wait).await?
            };
            let holder = holder().await;
            Ok(leases.map(|leases| Lease::new(description.names(), leases, holder)))
        })
    }

    fn wait(&self, wait: Option<&Bound<'_, PyAny>>) -> PyResult<Wait> {
        Ok(optional_duration(wait)?.or(self.wait).map_or(Wait::Forever, Wait::Within))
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

    #[pyo3(signature = (wait=None))]
    fn acquire(&self, py: Python<'_>, wait: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        Ok(self.start(py, Some(self.wait(wait)?), false))
    }

    /// Acquires a lock with `db` inside its caller's transaction.
    fn acquire_joined(&self, py: Python<'_>) -> Call {
        self.start(py, self.wait.map(Wait::Within), false)
    }

    /// The result is `None` if the lock is busy.
    fn try_acquire(&self, py: Python<'_>) -> Call {
        self.start(py, Some(Wait::Try), false)
    }

    /// The result is `None` if the store is unreachable. If it `is_joined`, it waits as `acquire_joined` does.
    #[pyo3(signature = (is_joined=false))]
    fn acquire_or_fail_open(&self, py: Python<'_>, is_joined: bool) -> PyResult<Call> {
        if self.description.kind() == Kind::All {
            return Err(PyValueError::new_err("a multi-lock cannot fail open"));
        }
        let wait = if is_joined { self.wait.map(Wait::Within) } else { Some(self.wait(None)?) };
        Ok(self.start(py, wait, true))
    }
}
