//! The leases that one acquire returned: one, or several for a multi-lock.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use leasehold::bindings::{db, export, leases};
use leasehold::{LeaseState, Lost, LostReason};
use pyo3::prelude::*;

use crate::call::Call;
use crate::convert::{ToPython, duration, optional_duration, to_exception};
use crate::db::Transaction;
use crate::process::Owned;

#[pyclass(frozen, weakref, module = "leasehold._native")]
#[derive(Debug)]
pub(crate) struct Lease {
    /// Never empty. They are released if they are dropped here.
    leases: Owned<Vec<leasehold::Lease>>,
    tokens: Vec<(String, u64)>,
    /// The names in `tokens`, with their namespace.
    full_names: Vec<String>,
    /// Whether Python code has got the leases and must release them, which it need not for those of a job.
    is_received: bool,
    /// The engine knows the holder by the address of this waker, which therefore must not be reused.
    _holder: Waker,
}

/// Returns the waker of the call that acquires a lease.
pub(crate) async fn holder() -> Waker {
    poll_fn(|context| Poll::Ready(context.waker().clone())).await
}

impl ToPython for Lease {
    /// Fails if a lease has ended since its acquire: a blocking caller may have waited for the GIL for any time.
    fn to_python(mut self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        if let Err(lost) = self.check(py) {
            self.leases.take(py).into_iter().flatten().flatten().for_each(|lease| drop(lease.unused()));
            return Err(lost);
        }
        self.is_received = true;
        Ok(Py::new(py, self)?.into_any())
    }
}

impl Lease {
    /// `names` are those that the caller gave, in the order of `leases`.
    pub(crate) fn new(names: &[String], leases: Vec<leasehold::Lease>, holder: Waker) -> Self {
        let tokens =
            names.iter().zip(&leases).map(|(name, lease)| (name.clone(), lease.token().get())).collect();
        let full_names = leases.iter().take(names.len()).map(|lease| lease.name().to_string()).collect();
        Self { leases: Owned::new(leases), tokens, full_names, is_received: false, _holder: holder }
    }

    /// `views` has the lease of the job `name` first.
    pub(crate) fn of_job(name: &str, views: Vec<leasehold::Lease>) -> Self {
        Self::new(&[name.to_owned()], views, Waker::noop().clone())
    }

    /// Returns handles that do not release the leases.
    pub(crate) fn views(&self, py: Python<'_>) -> Result<Vec<leasehold::Lease>, Lost> {
        self.leases.read(py, |held| leases::views(held))
    }

    /// Returns a handle to the parts of `leases` that have these names, which does not release them. Fails if one has ended.
    pub(crate) fn view_of(py: Python<'_>, leases: Vec<Py<Self>>, names: &[String]) -> PyResult<Self> {
        let lost = |lost: Lost| to_exception(py, &lost.into());
        let mut parts = BTreeMap::new();
        for lease in leases {
            let lease = lease.get();
            if lease.tokens.iter().any(|(name, _)| names.contains(name)) {
                let own_names = lease.tokens.iter().map(|(name, _)| name.clone());
                parts.extend(own_names.zip(lease.views(py).map_err(lost)?));
            }
        }
        let (names, views): (Vec<_>, Vec<_>) =
            parts.into_iter().filter(|(name, _)| names.contains(name)).unzip();
        if views.is_empty() {
            return Err(lost(Lost::new(LostReason::Released)));
        }
        leases::check(&views).map_err(lost)?;
        Ok(Self::new(&names, views, Waker::noop().clone()))
    }

    /// Returns whether the program has released or exported the leases by itself, or has forked.
    pub(crate) fn is_given_up(&self, py: Python<'_>) -> bool {
        self.validity(py).is_err_and(|lost| matches!(lost.reason, LostReason::Released | LostReason::Forked))
    }

    fn validity(&self, py: Python<'_>) -> Result<(), Lost> {
        self.leases.read(py, |held| leases::check(held))?
    }
}

impl Drop for Lease {
    /// After `if lock.try_acquire():`, the work would otherwise run without the lock and without a sign of that.
    fn drop(&mut self) {
        let dropped = self.leases.dropped_value().filter(|_| self.is_received);
        for lease in dropped.into_iter().flatten().filter(|lease| lease.check().is_ok()) {
            tracing::warn!(name = %lease.name(), "a lease was garbage collected, which releases it; keep it in a variable");
        }
    }
}

#[pymethods]
impl Lease {
    #[getter]
    fn tokens(&self) -> Vec<(String, u64)> {
        self.tokens.clone()
    }

    #[getter]
    fn full_names(&self) -> Vec<String> {
        self.full_names.clone()
    }

    #[getter]
    fn remaining(&self, py: Python<'_>) -> f64 {
        self.leases.read(py, |held| leases::remaining(held)).unwrap_or_default().as_secs_f64()
    }

    #[getter]
    fn state(&self, py: Python<'_>) -> &'static str {
        let is_endangered = |lease: &leasehold::Lease| lease.state() == LeaseState::Endangered;
        match self.validity(py).and_then(|()| self.leases.read(py, |leases| leases.iter().any(is_endangered)))
        {
            Ok(false) => "held",
            Ok(true) => "endangered",
            Err(_) => "lost",
        }
    }

    #[getter]
    fn release_would_free(&self, py: Python<'_>) -> bool {
        self.leases.read(py, |held| leases::would_free(held)).unwrap_or(false)
    }

    fn check(&self, py: Python<'_>) -> PyResult<()> {
        self.validity(py).map_err(|lost| to_exception(py, &lost.into()))
    }

    #[getter]
    fn deadline(&self, py: Python<'_>) -> Option<f64> {
        let first = self.leases.read(py, |leases| leases.iter().filter_map(leasehold::Lease::deadline).min());
        first.ok().flatten().map(|left| left.as_secs_f64())
    }

    fn set_deadline(&self, py: Python<'_>, after: Option<&Bound<'_, PyAny>>) -> PyResult<()> {
        let after = optional_duration(after)?;
        let set = self.leases.read(py, |held| leases::set_deadline(held, after));
        set.unwrap_or_else(|lost| Err(lost.into())).map_err(|error| to_exception(py, &error))
    }

    fn ensure(&self, py: Python<'_>, validity: &Bound<'_, PyAny>) -> PyResult<Call> {
        let validity = duration(validity)?;
        let held = self.views(py);
        Ok(Call::new(async move { leases::ensure(&held?, validity).await }))
    }

    /// Returns a call that asks the store about the leases before a commit, and fails if one is lost.
    fn confirm(&self, py: Python<'_>) -> Call {
        let held = self.views(py);
        Call::new(async move { leases::confirm(&held?).await })
    }

    /// Prepares a transaction behind the fence of each lock.
    fn transaction(
        &self,
        py: Python<'_>,
        dialect: &str,
        placeholders: &str,
        is_joined: bool,
        max_idle: Option<&Bound<'_, PyAny>>,
        wait: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Transaction> {
        let wait = optional_duration(wait)?;
        let names: Vec<_> = self.tokens.iter().map(|(name, _)| name.clone()).collect();
        Transaction::new(py, (dialect, placeholders), is_joined, max_idle, |dialect, options| {
            db::Transaction::of_lock(&names, &self.views(py)?, wait, dialect, options)
        })
    }

    /// Makes the commit of a transaction depend on the leases. Python still releases them.
    fn keep_in(&self, py: Python<'_>, transaction: &Bound<'_, Transaction>, has_db: bool) -> PyResult<()> {
        let views = self.views(py).map_err(|lost| to_exception(py, &lost.into()))?;
        let transaction = transaction.get().get(py).map_err(|error| to_exception(py, &error))?;
        if has_db {
            transaction.watch(&views);
        } else {
            transaction.keep(&views);
        }
        Ok(())
    }

    /// Returns a call that ends when a lease does.
    fn lost(&self, py: Python<'_>) -> Call {
        let held = self.views(py);
        Call::new(async move {
            if let Ok(held) = held {
                leases::lost(&held).await;
            }
            Ok(())
        })
    }

    /// Ends the only lease, and returns its ticket. A refusal leaves the lease held.
    fn export(&self, py: Python<'_>, within: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        let within = optional_duration(within)?;
        let checked = self.leases.read(py, |held| held.iter().try_for_each(|it| export::check(it, within)));
        checked.unwrap_or_else(|lost| Err(lost.into())).map_err(|error| to_exception(py, &error))?;
        let lease = self.leases.take(py).unwrap_or_default().and_then(|mut held| held.pop());
        Ok(Call::new(
            async move { export::export(lease.ok_or(Lost::new(LostReason::Released))?, within).await },
        ))
    }

    /// Releases the leases. It does nothing a second time.
    #[pyo3(signature = (cooldown=None))]
    fn release(&self, py: Python<'_>, cooldown: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        let cooldown = optional_duration(cooldown)?.unwrap_or_default();
        let held = self.leases.take(py);
        Ok(Call::new(async move { leases::release(held?.unwrap_or_default(), cooldown).await }))
    }
}
