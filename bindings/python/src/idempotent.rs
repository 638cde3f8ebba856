//! Idempotent calls. Python runs the work between `begin` and `finish`, and encodes its result.

use std::ops::ControlFlow;

use leasehold::bindings::idempotent::{self, Description, Options, Remember, Run, Value};
use leasehold::bindings::lock::Setting;
use leasehold::bindings::{db, leases};
use leasehold::{Lost, LostReason};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::call::Call;
use crate::client::Client;
use crate::convert::{ToPython, duration, to_exception};
use crate::db::Transaction;
use crate::lease::Lease;
use crate::process::Owned;

/// The content of a fingerprint, and of its canonical form.
type Fingerprints = (Option<Vec<u8>>, Option<Vec<u8>>);

/// Returns whether a value of the option `remember` stands for "forever".
#[pyfunction]
pub(crate) fn is_forever(value: &Bound<'_, PyAny>) -> bool {
    value.extract::<&str>().is_ok_and(idempotent::is_forever)
}

fn read_options(given: &Bound<'_, PyDict>) -> PyResult<Options> {
    let mut options = Options::default();
    for (option, value) in given {
        match option.extract::<&str>()? {
            "wait" | "remember" | "at_most" | "ttl" | "note" if value.is_none() => {}
            "wait" => options.wait = Some(duration(&value)?),
            "remember" if is_forever(&value) => options.remember = Some(Remember::Forever),
            "remember" => options.remember = Some(Remember::For(duration(&value)?)),
            "at_most" => options.at_most = Some(duration(&value)?),
            "ttl" => options.lock.push(Setting::Ttl(duration(&value)?)),
            "note" => options.lock.push(Setting::Note(value.extract()?)),
            option => return Err(PyTypeError::new_err(format!("unexpected keyword argument '{option}'"))),
        }
    }
    Ok(options)
}

#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Idempotent {
    client: Py<Client>,
    description: Description,
}

impl Idempotent {
    fn described(&self, fingerprint: Option<&[u8]>, canonical: Option<&[u8]>) -> Description {
        self.description
            .clone()
            .with_fingerprint(fingerprint.map(<[u8]>::to_vec), canonical.map(<[u8]>::to_vec))
    }
}

#[pymethods]
impl Idempotent {
    #[new]
    fn new(client: Py<Client>, key: String, options: &Bound<'_, PyDict>) -> PyResult<Self> {
        let description = Description::new(key, read_options(options)?);
        Ok(Self { client, description: description.map_err(|error| to_exception(options.py(), &error))? })
    }

    /// The result is an `IdempotentRun` if the caller should do the work, and otherwise the stored JSON.
    #[pyo3(signature = (fingerprint, canonical=None))]
    fn begin(&self, py: Python<'_>, fingerprint: Option<&[u8]>, canonical: Option<&[u8]>) -> Call {
        let connection = self.client.get().connection(py);
        let description = self.described(fingerprint, canonical);
        Call::new(async move {
            Ok(match description.begin(connection.client().await?).await? {
                ControlFlow::Continue(run) => {
                    Begun::Run(IdempotentRun { name: description.name().to_owned(), run: Owned::new(run) })
                }
                ControlFlow::Break(replay) => Begun::Replay(replay.json().to_owned()),
            })
        })
    }

    /// Like `begin`, for a call with `db`. The result may also be a `Lookup`.
    fn begin_in(
        &self,
        py: Python<'_>,
        fingerprint: Option<&[u8]>,
        canonical: Option<&[u8]>,
        is_joined: bool,
    ) -> Call {
        let connection = self.client.get().connection(py);
        let description = self.described(fingerprint, canonical);
        Call::new(async move {
            let begun = description.begin_in(connection.client().await?, is_joined).await?;
            Begun::new(description.name().to_owned(), begun)
        })
    }

    /// The result is the transaction that forgets a call with `db`.
    fn forget_in(&self, py: Python<'_>, dialect: String, placeholders: String, is_joined: bool) -> Call {
        let connection = self.client.get().connection(py);
        let description = self.description.clone();
        Call::new(async move {
            let dialect = db::dialect(&dialect)?;
            let placeholders = db::placeholders(&placeholders)?;
            db::Transaction::forget(
                connection.client().await?,
                &description,
                dialect,
                placeholders,
                is_joined,
            )
        })
    }

    /// Returns the exception for a stored result that Python cannot decode.
    fn undecodable(&self, py: Python<'_>) -> PyErr {
        to_exception(py, &self.description.undecodable())
    }

    fn forget(&self, py: Python<'_>) -> Call {
        let connection = self.client.get().connection(py);
        let description = self.description.clone();
        Call::new(async move { description.forget(connection.client().await?).await })
    }
}

enum Begun {
    Run(IdempotentRun),
    Replay(String),
    Lookup(Lookup),
}

impl Begun {
    fn new(name: String, begun: idempotent::Begun) -> leasehold::Result<Self> {
        Ok(match begun {
            idempotent::Begun::Run(run) => Self::Run(IdempotentRun { name, run: Owned::new(run) }),
            idempotent::Begun::Replay(replay) => Self::Replay(replay.json().to_owned()),
            idempotent::Begun::Lookup(lookup) => {
                let connection_wait = lookup.connection_wait()?.as_secs_f64();
                Self::Lookup(Lookup { name, connection_wait, call: Owned::new(lookup) })
            }
        })
    }
}

impl ToPython for Begun {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        match self {
            Self::Run(run) => Ok(Py::new(py, run)?.into_any()),
            Self::Replay(json) => json.to_python(py),
            Self::Lookup(lookup) => Ok(Py::new(py, lookup)?.into_any()),
        }
    }
}

/// A call with `db` that must read its row before it goes on. It holds no lease.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Lookup {
    name: String,
    /// For how many seconds the read may wait for a connection of a pool.
    #[pyo3(get)]
    connection_wait: f64,
    call: Owned<idempotent::Lookup>,
}

#[pymethods]
impl Lookup {
    /// Prepares the read, whose only phase is `look`.
    fn transaction(&self, py: Python<'_>, dialect: &str, placeholders: &str) -> PyResult<Transaction> {
        Transaction::without_work(py, dialect, placeholders, |dialect, placeholders| {
            self.call.read(py, |lookup| db::Transaction::of_lookup(lookup, dialect, placeholders))?
        })
    }

    /// Goes on after the read. The result is like that of `begin_in`.
    fn go_on(&self, py: Python<'_>) -> Call {
        let lookup = self.call.take(py).and_then(|lookup| lookup.ok_or(Lost::new(LostReason::Released)));
        let name = self.name.clone();
        Call::new(async move { Begun::new(name, lookup?.go_on().await?) })
    }
}

/// A call whose work this caller does. If it is dropped, nothing is stored.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct IdempotentRun {
    name: String,
    run: Owned<Run>,
}

#[pymethods]
impl IdempotentRun {
    /// Returns a handle that does not release the lease. Fails if that has already ended.
    fn lease(&self, py: Python<'_>) -> PyResult<Lease> {
        let views = self.run.read(py, Run::leases).and_then(|views| leases::check(&views).map(|()| views));
        views.map(|views| Lease::of_job(&self.name, views)).map_err(|lost| to_exception(py, &lost.into()))
    }

    /// Returns for how many seconds its work may wait for a connection of a pool.
    fn connection_wait(&self, py: Python<'_>) -> PyResult<f64> {
        let wait = self.run.read(py, Run::connection_wait);
        wait.map(|wait| wait.as_secs_f64()).map_err(|lost| to_exception(py, &lost.into()))
    }

    /// Prepares the call's transaction. A later call with the same key in the caller's transaction passes its fingerprints `again`.
    fn transaction(
        &self,
        py: Python<'_>,
        dialect: &str,
        placeholders: &str,
        is_joined: bool,
        max_idle: Option<&Bound<'_, PyAny>>,
        again: Option<Fingerprints>,
    ) -> PyResult<Transaction> {
        let again =
            again.as_ref().map(|(fingerprint, canonical)| (fingerprint.as_deref(), canonical.as_deref()));
        Transaction::new(py, (dialect, placeholders), is_joined, max_idle, |dialect, options| {
            self.run.read(py, |run| db::Transaction::of_call(run, again, dialect, options))?
        })
    }

    /// Marks the key as done. `json` is `None` for a value that could not be encoded.
    fn finish(&self, py: Python<'_>, json: Option<String>) -> Call {
        let run = self.run.take(py).inspect_err(|lost| {
            tracing::warn!(name = %self.name, %lost, "this process cannot mark the work as done");
        });
        Call::new(async move {
            if let Ok(Some(run)) = run {
                run.finish(json.map_or(Value::Unencodable, Value::Json)).await;
            }
            Ok(())
        })
    }

    /// Releases the lease, and stores nothing. In a forked child it does nothing.
    fn fail(&self, py: Python<'_>) -> Call {
        let run = self.run.take(py);
        Call::new(async move {
            if let Ok(Some(run)) = run {
                run.fail().await;
            }
            Ok(())
        })
    }
}
