//! What the application's own SQL does.

use leasehold::bindings::db::{self, Dialect, SavepointUse};
use pyo3::prelude::*;
use pyo3::types::PyString;

/// Each property is a method of [`db::Effects`].
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Effects(db::Effects);

#[pymethods]
impl Effects {
    /// `vendor` is the name that Leasehold, Django or SQLAlchemy has for the database.
    #[new]
    fn new(sql: &Bound<'_, PyString>, vendor: &str) -> Self {
        let dialect = match vendor {
            "postgres" | "postgresql" | "cockroachdb" => Dialect::Postgres,
            "mysql" | "mariadb" => Dialect::MySql,
            // The frameworks also show the statements of other databases. SQLite's quotes are closest to theirs.
            _ => Dialect::Sqlite,
        };
        // It is for the driver to refuse SQL with surrogates.
        Self(db::Effects::of(&sql.to_string_lossy(), dialect))
    }

    #[getter]
    fn writes(&self) -> bool {
        self.0.writes()
    }

    #[getter]
    fn leaves_nothing(&self) -> bool {
        self.0.leaves_nothing()
    }

    #[getter]
    fn only_reads(&self) -> bool {
        self.0.only_reads()
    }

    #[getter]
    fn sets_transaction(&self) -> bool {
        self.0.sets_transaction()
    }

    #[getter]
    fn may_follow_fence(&self) -> bool {
        self.0.may_follow_fence()
    }

    #[getter]
    fn commits(&self) -> bool {
        self.0.commits()
    }

    #[getter]
    fn commits_implicitly(&self) -> bool {
        self.0.commits_implicitly()
    }

    /// Each name comes with whether the statement rolls back to that savepoint, or else sets it.
    #[getter]
    fn savepoints(&self) -> Vec<(&str, bool)> {
        let described = self.0.savepoints().map(|savepoint| match savepoint {
            SavepointUse::Set(name) => (name.as_str(), false),
            SavepointUse::RollBackTo(name) => (name.as_str(), true),
        });
        described.collect()
    }
}
