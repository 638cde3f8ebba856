//! The `db` option. Python runs the statements that each phase yields.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold::bindings::db::{
    self, Dialect, Failure, Options, Phase, Placeholders, Reply, Step, StepFields,
};
use leasehold::bindings::idempotent::Value;
use leasehold::{Code, Result};
use pyo3::IntoPyObjectExt as _;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::call::Call;
use crate::convert::{ToPython, optional_duration, to_exception};
use crate::process::Owned;

const DIALECTS: [(&str, Dialect); 3] =
    [("mysql", Dialect::MySql), ("postgres", Dialect::Postgres), ("sqlite", Dialect::Sqlite)];

pub(crate) fn add_constants(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let tables = DIALECTS.map(|(name, dialect)| (name, db::done_table(dialect)));
    let blockers = DIALECTS.iter().filter_map(|(name, dialect)| Some((*name, db::blockers(*dialect)?)));
    module.add("DONE_SQL", BTreeMap::from(tables))?;
    module.add("BLOCKERS_SQL", blockers.collect::<BTreeMap<_, _>>())?;
    module.add("ISOLATION_SQL", db::isolation_query(Dialect::MySql))?;
    module.add("PROCESS_SQL", db::POSTGRES_PROCESS)?;
    module.add("DATABASE_CODE", Code::DATABASE.to_string())
}

/// Returns the exception for work that has got no connection of its pool in time.
#[pyfunction]
pub(crate) fn no_connection(py: Python<'_>, name: &str, waited: f64) -> PyErr {
    to_exception(py, &db::no_connection(name, Duration::try_from_secs_f64(waited).unwrap_or_default()))
}

fn failure(sqlstate: Option<String>, number: i64, message: &Bound<'_, PyString>) -> Failure {
    // The text of an exception may contain surrogates.
    Failure::new(sqlstate, number.try_into().unwrap_or_default(), message.to_string_lossy().into_owned())
}

impl ToPython for db::Transaction {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(Py::new(py, Transaction(Owned::new(self)))?.into_any())
    }
}

impl ToPython for Step {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let StepFields { kind, text, params, number, result_text: _ } = self.into();
        (kind, text, params, number).into_py_any(py)
    }
}

/// The statements around one run of the work.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Transaction(Owned<db::Transaction>);

impl Transaction {
    /// Reads the arguments that a transaction without work has, and passes them to `make`.
    pub(crate) fn without_work(
        py: Python<'_>,
        dialect: &str,
        placeholders: &str,
        make: impl FnOnce(Dialect, Placeholders) -> Result<db::Transaction>,
    ) -> PyResult<Self> {
        Self::new(py, (dialect, placeholders), false, None, |dialect, options| {
            make(dialect, options.placeholders)
        })
    }

    /// Reads the arguments that every kind of work has, and passes them to `make`.
    pub(crate) fn new(
        py: Python<'_>,
        (dialect, placeholders): (&str, &str),
        is_joined: bool,
        max_idle: Option<&Bound<'_, PyAny>>,
        make: impl FnOnce(Dialect, Options) -> Result<db::Transaction>,
    ) -> PyResult<Self> {
        let max_idle = optional_duration(max_idle)?;
        let made = db::placeholders(placeholders).and_then(|placeholders| {
            make(db::dialect(dialect)?, Options { placeholders, is_joined, max_idle })
        });
        made.map(|made| Self(Owned::new(made))).map_err(|error| to_exception(py, &error))
    }

    pub(crate) fn get(&self, py: Python<'_>) -> Result<db::Transaction> {
        Ok(self.0.read(py, Clone::clone)?)
    }

    fn step(
        &self,
        py: Python<'_>,
        step: impl FnOnce(db::Transaction) -> Result<Step>,
    ) -> PyResult<Py<PyAny>> {
        self.get(py).and_then(step).map_err(|error| to_exception(py, &error))?.to_python(py)
    }
}

#[pymethods]
impl Transaction {
    #[staticmethod]
    fn sweep(py: Python<'_>, dialect: &str, placeholders: &str) -> PyResult<Self> {
        let make = |dialect, placeholders| Ok(db::Transaction::sweep(dialect, placeholders));
        Self::without_work(py, dialect, placeholders, make)
    }

    /// Returns the first step of a phase. `json` is the result of an idempotent call, if it could be encoded.
    #[pyo3(signature = (phase, json=None))]
    fn start(&self, py: Python<'_>, phase: &str, json: Option<String>) -> PyResult<Py<PyAny>> {
        self.step(py, |transaction| transaction.start(Phase::named(phase, || json.map(Value::Json))?))
    }

    fn rows(&self, py: Python<'_>, rows: Vec<Vec<Option<String>>>) -> PyResult<Py<PyAny>> {
        self.step(py, |transaction| transaction.resume(Ok(Reply::Rows(rows))))
    }

    fn changed(&self, py: Python<'_>, count: i64) -> PyResult<Py<PyAny>> {
        self.step(py, |transaction| {
            transaction.resume(Ok(Reply::Changed(count.try_into().unwrap_or_default())))
        })
    }

    fn failed(
        &self,
        py: Python<'_>,
        sqlstate: Option<String>,
        number: i64,
        message: &Bound<'_, PyString>,
    ) -> PyResult<Py<PyAny>> {
        self.step(py, |transaction| transaction.resume(Err(failure(sqlstate, number, message))))
    }

    /// Takes the failure of the caller's own statement in a joined transaction. Returns a note if the idle limit is the cause.
    fn diagnose(
        &self,
        py: Python<'_>,
        sqlstate: Option<String>,
        number: i64,
        message: &Bound<'_, PyString>,
    ) -> Option<String> {
        match self.get(py).ok()?.start(Phase::Diagnose(failure(sqlstate, number, message))) {
            Ok(Step::Ended(note)) => note,
            _ => None,
        }
    }

    /// Takes the transactions in whose work this one begins.
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes what it has converted by value")]
    fn nest_in(&self, py: Python<'_>, outer: Vec<PyRef<'_, Self>>) {
        // A forked child has no part in its parent's transactions.
        let outer: Vec<_> = outer.iter().filter_map(|transaction| transaction.get(py).ok()).collect();
        if let Ok(transaction) = self.get(py) {
            transaction.nest_in(&outer);
        }
    }

    /// Returns a table that a statement of this transaction writes, if the work has read it on another connection.
    fn note_statement(&self, py: Python<'_>, sql: &Bound<'_, PyString>, is_own: bool) -> Option<String> {
        self.get(py).ok()?.note_statement(&sql.to_string_lossy(), is_own)
    }

    /// Takes the schema that an ORM maps the work's tables to.
    fn set_schema(&self, py: Python<'_>, name: String) {
        if let Ok(transaction) = self.get(py) {
            transaction.set_schema(name);
        }
    }

    #[getter]
    fn has_snapshot(&self, py: Python<'_>) -> bool {
        self.get(py).is_ok_and(|transaction| transaction.has_snapshot())
    }

    /// The result is the next step.
    fn wait(&self, py: Python<'_>) -> Call {
        let transaction = self.get(py);
        Call::new(async move { transaction?.wait().await })
    }

    #[getter]
    fn is_clean(&self, py: Python<'_>) -> bool {
        self.get(py).is_ok_and(|transaction| transaction.is_clean())
    }
}
