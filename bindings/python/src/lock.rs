//! The description of a lock of any kind, and its acquire.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use leasehold::{Error, Held, Leasehold, LockAll, LockName, Result};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::call::Call;
use crate::client::{Client, Scope};
use crate::convert::{check_name, duration, optional_duration};
use crate::lease::Lease;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Mutex,
    Read,
    Write,
    /// The number of permits.
    Semaphore(u32),
    All,
}

#[derive(Debug, Clone)]
enum Setting {
    Ttl(Duration),
    MaxHold(Duration),
    AtLeast(Duration),
    Note(String),
    Fair,
}

/// Applies settings to a `Lock` or a `LockAll`, which have the same methods for them.
macro_rules! configured {
    ($lock:expr, $settings:expr) => {
        $settings.iter().fold($lock, |lock, setting| match setting {
            Setting::Ttl(ttl) => lock.ttl(*ttl),
            Setting::MaxHold(limit) => lock.max_hold(*limit),
            Setting::AtLeast(time) => lock.at_least(*time),
            Setting::Note(note) => lock.note(note),
            Setting::Fair => lock.fair(),
        })
    };
}

#[derive(Debug)]
struct Description {
    /// Never empty. Sorted like the leases of a multi-lock.
    names: Vec<String>,
    kind: Kind,
    settings: Vec<Setting>,
}

#[derive(Debug, Clone, Copy)]
enum Wait {
    Forever,
    Within(Duration),
    /// One attempt, which does not look up the holder.
    Try,
}

impl Description {
    fn lock(&self, client: &Leasehold) -> leasehold::Lock {
        let name = &self.names[0];
        let lock = match self.kind {
            Kind::Mutex | Kind::All => client.lock(name),
            Kind::Read => client.rwlock(name).read(),
            Kind::Write => client.rwlock(name).write(),
            Kind::Semaphore(permits) => client.semaphore(name, permits),
        };
        configured!(lock, self.settings)
    }

    fn lock_all(&self, client: &Leasehold) -> LockAll {
        configured!(client.lock_all(&self.names), self.settings)
    }
}

async fn acquire(lock: leasehold::Lock, wait: Wait) -> Result<Option<leasehold::Lease>> {
    match wait {
        Wait::Forever => lock.acquire().await.map(Some),
        Wait::Within(Duration::ZERO) => lock.attempt().await.map(Some),
        Wait::Within(wait) => lock.acquire_within(wait).await.map(Some),
        Wait::Try => lock.try_acquire().await,
    }
}

async fn acquire_all(lock: LockAll, wait: Wait) -> Result<Option<Vec<leasehold::Lease>>> {
    let set = match wait {
        Wait::Forever => lock.acquire().await.map(Some),
        Wait::Within(Duration::ZERO) => lock.attempt().await.map(Some),
        Wait::Within(wait) => lock.acquire_within(wait).await.map(Some),
        Wait::Try => lock.try_acquire().await,
    };
    Ok(set?.map(leasehold::LeaseSet::into_leases))
}

async fn acquire_or_fail_open(lock: leasehold::Lock, wait: Wait) -> Result<Option<leasehold::Lease>, Error> {
    let lock = lock.fail_open();
    let held = match wait {
        Wait::Forever => lock.acquire().await,
        Wait::Within(Duration::ZERO) | Wait::Try => lock.attempt().await,
        Wait::Within(wait) => lock.acquire_within(wait).await,
    };
    Ok(if let Held::Lease(lease) = held? { Some(lease) } else { None })
}

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Lock {
    client: Py<Client>,
    scope: Option<Py<Scope>>,
    description: Arc<Description>,
    wait: Option<Duration>,
}

impl Lock {
    fn start(&self, py: Python<'_>, wait: Wait, fails_open: bool) -> Call {
        let (connection, description) = (self.client.get().connection(py), self.description.clone());
        let scope = self.scope.as_ref().map(|scope| (scope.get().label.clone(), scope.get().scope.get(py)));
        Call::new(async move {
            let client = connection.client().await?;
            let leases = if description.kind == Kind::All {
                Box::pin(acquire_all(description.lock_all(client), wait)).await?
            } else {
                let mut lock = description.lock(client);
                if let Some((label, scope)) = scope {
                    lock = lock.within(scope.get_or_init(|| client.scope(label)));
                }
                let lease = if fails_open {
                    Box::pin(acquire_or_fail_open(lock, wait)).await
                } else {
                    acquire(lock, wait).await
                };
                lease?.map(|lease| vec![lease])
            };
            let holder = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
            Ok(leases.map(|leases| Lease::new(&description.names, leases, holder)))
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
        mut names: Vec<String>,
        kind: &Bound<'_, PyAny>,
        options: &Bound<'_, PyDict>,
    ) -> PyResult<Self> {
        names.iter().try_for_each(|name| check_name(options.py(), name))?;
        if names.is_empty() {
            return Err(PyValueError::new_err("at least one lock name is needed"));
        }
        if names.len() > 1 {
            names.sort_by_cached_key(|name| LockName::parse(name).ok());
            names.dedup_by_key(|name| LockName::parse(name).ok());
        }
        let kind = match kind.extract::<&str>() {
            Ok("mutex") => Kind::Mutex,
            Ok("read") => Kind::Read,
            Ok("write") => Kind::Write,
            Ok("all") => Kind::All,
            _ => Kind::Semaphore(kind.extract().map_err(|_| PyValueError::new_err("too many permits"))?),
        };
        let (mut settings, mut wait) = (Vec::new(), None);
        for (option, value) in options {
            match option.extract::<&str>()? {
                "ttl" | "wait" | "max_hold" | "at_least" | "note" | "fair" if value.is_none() => {}
                "ttl" => settings.push(Setting::Ttl(duration(&value)?)),
                "wait" => wait = Some(duration(&value)?),
                "max_hold" => settings.push(Setting::MaxHold(duration(&value)?)),
                "at_least" => settings.push(Setting::AtLeast(duration(&value)?)),
                "note" => settings.push(Setting::Note(value.extract()?)),
                "fair" => settings.extend(value.extract::<bool>()?.then_some(Setting::Fair)),
                other => return Err(PyTypeError::new_err(format!("unexpected keyword argument '{other}'"))),
            }
        }
        Ok(Self { client, scope, description: Arc::new(Description { names, kind, settings }), wait })
    }

    #[pyo3(signature = (wait=None))]
    fn acquire(&self, py: Python<'_>, wait: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        Ok(self.start(py, self.wait(wait)?, false))
    }

    /// The result is `None` if the lock is busy.
    fn try_acquire(&self, py: Python<'_>) -> Call {
        self.start(py, Wait::Try, false)
    }

    /// The result is `None` if the store is unreachable.
    fn acquire_or_fail_open(&self, py: Python<'_>) -> PyResult<Call> {
        if self.description.kind == Kind::All {
            return Err(PyValueError::new_err("a multi-lock cannot fail open"));
        }
        Ok(self.start(py, self.wait(None)?, true))
    }
}
