//! An operation in progress. It advances only while Python polls it, and is cancelled when it is dropped.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::bindings::{Parker, poll_blocking};
use pyo3::prelude::*;

use crate::convert::{ToPython, to_exception};
use crate::notifier::Caller;
use crate::process::Owned;

/// How long a blocking wait goes without checking for signals.
const SLICE: Duration = Duration::from_millis(50);

type Output = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

type Running = BoxFuture<'static, Output>;

#[pyclass(frozen, module = "leasehold._native")]
pub(crate) struct Call(Owned<Running>);

impl Call {
    pub(crate) fn new<T: ToPython>(
        future: impl Future<Output = leasehold::Result<T>> + Send + 'static,
    ) -> Self {
        let output = |result: leasehold::Result<T>| -> Output {
            Box::new(|py| result.map_err(|error| to_exception(py, &error))?.to_python(py))
        };
        Self(Owned::new(future.map(output).boxed()))
    }

    fn take(&self, py: Python<'_>) -> PyResult<Running> {
        let running = self.0.take(py).map_err(|lost| to_exception(py, &lost.into()))?;
        running.ok_or_else(|| pyo3::exceptions::PyRuntimeError::new_err("the call has ended"))
    }
}

#[pymethods]
impl Call {
    /// Blocks until the result is ready, without the GIL. Raises `TimeoutError` after `timeout` seconds.
    #[pyo3(signature = (timeout=None))]
    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Py<PyAny>> {
        let mut future = self.take(py)?;
        let parker = Arc::new(Parker::default());
        let waker = Waker::from(parker.clone());
        let clock = leasehold::Clock::system();
        let limit = timeout.and_then(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)).ok());
        let deadline = limit.map(|limit| clock.now().after(limit));
        loop {
            let slice = deadline.map_or(SLICE, |deadline| deadline.since(clock.now()).min(SLICE));
            let polled = py.detach(|| {
                let slice_end = clock.now().after(slice);
                parker.attend();
                // An operation may be woken for each of its steps. Taking the GIL between them would stall other threads.
                loop {
                    let polled = poll_blocking(future.as_mut(), &mut Context::from_waker(&waker));
                    if polled.is_ready() || !parker.wait(slice_end.since(clock.now())) {
                        return polled;
                    }
                    if clock.now() >= slice_end {
                        return poll_blocking(future.as_mut(), &mut Context::from_waker(&waker));
                    }
                }
            });
            // Before the result is delivered: the handler would otherwise raise just after, and drop a lease.
            py.check_signals()?;
            if let Poll::Ready(output) = polled {
                return output(py);
            }
            if slice.is_zero() {
                return Err(pyo3::exceptions::PyTimeoutError::new_err(()));
            }
        }
    }

    /// Returns the result, or `caller` itself if there is none yet. Its notifier then reports when to poll again.
    fn poll(&self, caller: &Bound<'_, Caller>) -> PyResult<Py<PyAny>> {
        let py = caller.py();
        let mut running = self.take(caller.py())?;
        if let Poll::Ready(output) = running.poll_unpin(&mut Context::from_waker(&caller.get().waker)) {
            return output(py);
        }
        *self.0.get(py) = Some(running);
        Ok(caller.clone().into_any().unbind())
    }

    fn cancel(&self, py: Python<'_>) {
        drop(self.0.take(py));
    }
}
