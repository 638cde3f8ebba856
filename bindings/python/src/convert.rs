//! Converts arguments from Python, and results and errors to the classes of `leasehold.info` and `leasehold.errors`.

use std::time::Duration;

use leasehold::bindings::leases::reason_name;
use leasehold::config::parse_duration;
use leasehold::{Busy, Code, Cooldown, Entry, Error, Holder, LockMode, LockName, LostReason, Snapshot};
use pyo3::IntoPyObjectExt as _;
use pyo3::call::PyCallArgs;
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDelta, PyDict, PyString};

/// The longest duration, as in `parse_duration`.
const MAX_SECONDS: f64 = 100.0 * 366.0 * 86_400.0;

/// Reads a duration: text with a unit, a `timedelta`, or a number of seconds.
pub(crate) fn duration(value: &Bound<'_, PyAny>) -> PyResult<Duration> {
    if let Ok(text) = value.cast::<PyString>() {
        return parse_duration(text.to_str()?).map_err(|error| to_exception(value.py(), &error.into()));
    }
    let seconds = if value.is_instance_of::<PyDelta>() {
        value.call_method0("total_seconds")?.extract()?
    } else {
        match value.extract::<f64>() {
            Ok(seconds) if !value.is_instance_of::<PyBool>() => seconds,
            Err(error) if !error.is_instance_of::<PyTypeError>(value.py()) => f64::INFINITY,
            _ => {
                let expected = "a duration must be text such as '30s', a timedelta or a number of seconds";
                return Err(PyTypeError::new_err(format!("{expected}, not {}", value.get_type().name()?)));
            }
        }
    };
    if !(0.0..=MAX_SECONDS).contains(&seconds) {
        return Err(PyValueError::new_err(format!(
            "a duration must be from 0 to 100 years, not {seconds} s"
        )));
    }
    Ok(Duration::from_secs_f64(seconds.abs()))
}

pub(crate) fn optional_duration(value: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Duration>> {
    value.map(duration).transpose()
}

/// Returns a duration as a number of seconds.
#[pyfunction]
pub(crate) fn seconds(value: &Bound<'_, PyAny>) -> PyResult<f64> {
    Ok(duration(value)?.as_secs_f64())
}

/// Checks a lock name now, so that the traceback shows where it came from.
pub(crate) fn check_name(py: Python<'_>, name: &str) -> PyResult<()> {
    LockName::parse(name).map(drop).map_err(|error| to_exception(py, &error.into()))
}

/// The result of a call. It is converted on the caller's thread.
pub(crate) trait ToPython: Send + 'static {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>>;
}

/// Implements [`ToPython`] for types that PyO3 converts.
macro_rules! converted_by_pyo3 {
    ($($type:ty),+) => {$(
        impl ToPython for $type {
            fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
                pyo3::IntoPyObjectExt::into_py_any(self, py)
            }
        }
    )+};
}

converted_by_pyo3!(bool, String, Vec<String>);

impl ToPython for () {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        Ok(py.None())
    }
}

impl<T: ToPython> ToPython for Option<T> {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.map_or_else(|| Ok(py.None()), |value| value.to_python(py))
    }
}

/// Creates an instance of a class in `leasehold.info`.
pub(crate) fn info<'py>(py: Python<'py>, class: &str, fields: impl PyCallArgs<'py>) -> PyResult<Py<PyAny>> {
    Ok(py.import("leasehold.info")?.getattr(class)?.call1(fields)?.unbind())
}

impl ToPython for Holder {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Self { host, user, pid, program, note, token, held, left, .. } = self;
        let held = held.as_secs_f64();
        let left = left.as_secs_f64();
        info(py, "Holder", (host, user, pid, program, note.text(), token.get(), held, left))
    }
}

impl ToPython for Cooldown {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        info(py, "Cooldown", (self.left.as_secs_f64(), self.note.text()))
    }
}

impl ToPython for Busy {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let holder = self.holder.to_python(py)?;
        let cooldown = self.closed.to_python(py)?;
        info(py, "BusyInfo", (self.name.as_str(), holder, self.ahead, cooldown))
    }
}

impl ToPython for Entry {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let Self { owner, note, token, lock_mode, age, left, .. } = self;
        let mode = match lock_mode {
            LockMode::EXCLUSIVE => "exclusive",
            LockMode::SHARED => "shared",
            LockMode::UPGRADEABLE => "upgradeable",
            _ => "permits",
        };
        let token = token.map(leasehold::Token::get);
        let age = age.as_secs_f64();
        let left = left.as_secs_f64();
        info(
            py,
            "Entry",
            (owner.host, owner.user, owner.pid, owner.program, note.text(), mode, token, age, left),
        )
    }
}

impl ToPython for Snapshot {
    fn to_python(self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let entries = |entries: Vec<Entry>| {
            let entries: PyResult<Vec<_>> = entries.into_iter().map(|entry| entry.to_python(py)).collect();
            pyo3::types::PyTuple::new(py, entries?)?.into_py_any(py)
        };
        let limit = self.limit();
        let holders = entries(self.holders)?;
        let waiters = entries(self.waiters)?;
        info(py, "Snapshot", (self.name.as_str(), holders, waiters, self.closed.to_python(py)?, limit))
    }
}

pub(crate) fn to_exception(py: Python<'_>, error: &Error) -> PyErr {
    let build = || {
        let fields = PyDict::new(py);
        fields.set_item("code", error.code().to_string())?;
        fields.set_item("hint", error.help())?;
        let class = match error {
            Error::Busy(busy) | Error::TimedOut { busy, .. } => {
                fields.set_item("busy", Busy::clone(busy).to_python(py)?)?;
                if matches!(error, Error::Busy(_)) { "Busy" } else { "TimedOut" }
            }
            Error::Lost(lost) => {
                fields.set_item("reason", reason_name(lost.reason))?;
                if lost.reason == LostReason::Forked { "ForkedLease" } else { "LeaseLost" }
            }
            Error::Store(_) => {
                fields.set_item("retryable", error.is_retryable())?;
                fields.set_item("outcome_unknown", error.outcome_unknown())?;
                "StoreError"
            }
            Error::Unsupported(_) => "Unsupported",
            _ if error.code() == Code::FINGERPRINT => "FingerprintMismatch",
            _ if error.code() == Code::NO_RESULT => "ResultUnavailable",
            _ if error.code() == Code::STALE_TOKEN => "StaleToken",
            Error::Name(_) | Error::Config(_) => "ConfigError",
            _ => "LeaseholdError",
        };
        py.import("leasehold.errors")?.getattr(class)?.call((error.to_string(),), Some(&fields))
    };
    build().map_or_else(|failure| failure, PyErr::from_value)
}
