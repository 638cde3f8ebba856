//! Mistakes in the program. Python logs their texts, or raises their errors.

use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold::bindings::IgnorePoison as _;
use leasehold::bindings::db;
use leasehold::bindings::mistakes::keys::{self, Argument, Finding, Function, Words};
use leasehold::bindings::mistakes::{Mistake, Moment, Situation, Warned};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyInt, PyString};

use crate::convert::to_exception;
use crate::db::Transaction;

const WORDS: Words<'_> = Words { absent: &["None"], object: None };

static WARNED: Warned = Warned::new();

/// A text that may have lone surrogates, as the name of a file can. A warning must not raise for those.
pub(crate) struct Lossy(String);

impl FromPyObject<'_, '_> for Lossy {
    type Error = PyErr;

    fn extract(text: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        Ok(Self(text.cast::<PyString>()?.to_string_lossy().into_owned()))
    }
}

/// Raises if a mistake is an error. Otherwise returns the text to log, unless the place has had it.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes what it has converted by value")]
pub(crate) fn report(
    name: &str,
    place: Option<Lossy>,
    details: &Bound<'_, PyDict>,
    moment: &str,
    strict: bool,
    transactions: Vec<PyRef<'_, Transaction>>,
) -> PyResult<Option<String>> {
    let py = details.py();
    let mistake = Mistake::find(name).ok_or_else(|| PyValueError::new_err(format!("no mistake {name}")))?;
    let moment = Moment::find(moment).ok_or_else(|| PyValueError::new_err(format!("no moment {moment}")))?;
    let mut texts: Vec<(Lossy, Lossy)> = Vec::new();
    for (name, value) in details {
        texts.push((name.extract()?, value.extract()?));
    }
    let details: Vec<_> = texts.iter().map(|(name, value)| (name.0.as_str(), value.0.as_str())).collect();
    // A forked child has no part in its parent's transactions.
    let transactions: Vec<_> =
        transactions.iter().filter_map(|transaction| transaction.get(py).ok()).collect();
    let vetoes: Vec<_> = transactions.iter().map(db::Transaction::veto).collect();
    let situation = Situation { moment, is_strict: strict, vetoes: &vetoes };
    let place = place.as_ref().map(|place| WARNED.place(&place.0));
    mistake.report(situation, place, &details).map_err(|error| to_exception(py, &error.into()))
}

/// Lets each place have its warnings again.
#[pyfunction]
pub(crate) fn forget_warnings() {
    WARNED.clear();
}

/// The latest keys of one client. Only threads that hold the GIL lock the mutex, so it is never locked at a fork.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct RecentKeys(Mutex<keys::RecentKeys>);

#[pymethods]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes what it has converted by value")]
impl RecentKeys {
    #[new]
    fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns the mistakes of a decorator. `form` is equal for two decorators that compute the same keys.
    fn check_declaration(&self, form: Lossy, identity: Lossy, label: Lossy) -> Vec<Found> {
        let function = Function { identity: &identity.0, label: &label.0 };
        found([self.check_sharing(&form.0, function)])
    }

    /// Returns the mistakes in the key of a call. `arguments` are those from which it was computed.
    fn check_call(
        &self,
        key: Lossy,
        identity: Lossy,
        label: Lossy,
        arguments: Vec<Bound<'_, PyAny>>,
    ) -> Vec<Found> {
        let function = Function { identity: &identity.0, label: &label.0 };
        let arguments: Vec<_> = arguments.iter().filter_map(argument).collect();
        found([
            self.check_sharing(&key.0, function),
            keys::check_parts(&key.0, function, WORDS),
            keys::check_arguments(&key.0, function, &arguments),
        ])
    }
}

impl RecentKeys {
    fn check_sharing(&self, key: &str, function: Function<'_>) -> Option<Finding> {
        self.0.lock().ignore_poison().check(0, key, function)
    }
}

fn argument(value: &Bound<'_, PyAny>) -> Option<Argument> {
    let number = if value.is_instance_of::<PyInt>() {
        value.extract::<i64>().ok()
    } else if value.is_instance_of::<PyString>() {
        None
    } else {
        return None;
    };
    Some(Argument { text: value.str().ok()?.to_string_lossy().into_owned(), number })
}

/// The name, place and details of a mistake, as [`report`] takes them.
type Found = (&'static str, String, BTreeMap<&'static str, String>);

fn found(findings: impl IntoIterator<Item = Option<Finding>>) -> Vec<Found> {
    let convert = |Finding { mistake, place, details }| (mistake.name(), place, BTreeMap::from_iter(details));
    findings.into_iter().flatten().map(convert).collect()
}
