//! Mistakes in the program. Python logs their texts, or raises their errors.

use std::collections::BTreeMap;
use std::sync::Mutex;

use leasehold::bindings::IgnorePoison as _;
use leasehold::bindings::db;
use leasehold::bindings::mistakes::keys::{self, Finding, Function, Words};
use leasehold::bindings::mistakes::{Mistake, Moment, Situation, Warned};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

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
    is_in_plain_work: bool,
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
    let situation = Situation { moment, is_strict: strict, is_in_plain_work, vetoes: &vetoes };
    let place = place.as_ref().map(|place| WARNED.place(&place.0));
    mistake.report(situation, place, &details).map_err(|error| to_exception(py, &error.into()))
}

/// Lets each place have its warnings again.
#[pyfunction]
pub(crate) fn forget_warnings() {
    WARNED.clear();
}

/// Returns the mistakes in the key of a call or a job.
#[pyfunction]
#[expect(clippy::needless_pass_by_value, reason = "PyO3 passes what it has converted by value")]
pub(crate) fn check_key(key: Lossy, label: Lossy) -> Vec<Found> {
    found(keys::check_parts(&key.0, Function { identity: &label.0, label: &label.0 }, WORDS))
}

/// The decorators of one client. Only threads that hold the GIL lock the mutex, so it is never locked at a fork.
#[pyclass(frozen, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Declarations(Mutex<keys::Declarations>);

#[pymethods]
impl Declarations {
    #[new]
    fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns the mistakes of a decorator. `form` is equal for two decorators that compute the same keys.
    #[expect(clippy::needless_pass_by_value, reason = "PyO3 passes what it has converted by value")]
    fn check(&self, form: Lossy, identity: Lossy, label: Lossy) -> Vec<Found> {
        let function = Function { identity: &identity.0, label: &label.0 };
        found(self.0.lock().ignore_poison().check(&form.0, function))
    }
}

/// The name, place and details of a mistake, as [`report`] takes them.
type Found = (&'static str, String, BTreeMap<&'static str, String>);

fn found(finding: Option<Finding>) -> Vec<Found> {
    let convert = |Finding { mistake, place, details }| (mistake.name(), place, BTreeMap::from_iter(details));
    finding.into_iter().map(convert).collect()
}
