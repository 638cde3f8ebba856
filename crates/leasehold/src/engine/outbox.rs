//! Collects requests into batches, so that concurrent callers share one store call, one task and one timer.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{Error, LockName, OnResult, Op, Result, StoreError};
use smallvec::SmallVec;
use tokio::sync::Notify;

use crate::engine::Engine;

/// The maximum number of requests per batch, so that one call does not block the store for long.
const MAX_BATCH: usize = 64;
/// While this many batches are in flight, further requests wait to form a larger one.
const MAX_IN_FLIGHT: usize = 2;
/// The limit of that wait, so that a slow link or a stalled batch does not hold up other requests.
const MAX_DELAY: Duration = Duration::from_millis(2);

/// The requests of one kind that have not been answered yet.
pub(crate) struct Outbox<T> {
    queued: RefCell<VecDeque<T>>,
    /// The number of batches in flight.
    in_flight: Cell<usize>,
    changed: Notify,
}

impl<T: 'static> Outbox<T> {
    pub(super) fn new() -> Rc<Self> {
        Rc::new(Self { queued: RefCell::default(), in_flight: Cell::new(0), changed: Notify::new() })
    }

    pub(super) fn push(&self, request: T) {
        self.queued.borrow_mut().push_back(request);
        if matches!(self.len(), 1 | MAX_BATCH) {
            self.changed.notify_waiters();
        }
    }

    /// Passes each batch to `send`, which runs as a task. Never returns.
    pub(super) async fn run<F>(self: Rc<Self>, engine: Rc<Engine>, send: fn(Rc<Engine>, Vec<T>) -> F)
    where
        F: Future<Output = ()> + 'static,
    {
        let ready = || self.in_flight.get() < MAX_IN_FLIGHT || self.len() >= MAX_BATCH;
        loop {
            self.until(|| self.len() > 0).await;
            // On a simulated clock, the delay would last until the test advances it.
            if !ready() && engine.clock.runs() {
                engine.clock.within(MAX_DELAY, self.until(ready)).await;
            }
            self.spawn(&engine, send(engine.clone(), self.take()));
        }
    }

    /// Runs `batch` as a task, and counts it as in flight.
    pub(super) fn spawn(self: &Rc<Self>, engine: &Engine, batch: impl Future<Output = ()> + 'static) {
        let outbox = self.clone();
        self.in_flight.update(|count| count + 1);
        engine.spawn(batch.map(move |()| {
            outbox.in_flight.update(|count| count - 1);
            outbox.changed.notify_waiters();
        }));
    }

    pub(super) fn in_flight(&self) -> usize {
        self.in_flight.get()
    }

    /// Waits until no request is queued or in flight.
    pub(super) async fn idle(&self) {
        self.until(|| self.len() + self.in_flight.get() == 0).await;
    }

    fn len(&self) -> usize {
        self.queued.borrow().len()
    }

    fn take(&self) -> Vec<T> {
        let (size, mut queued) = (self.len().min(MAX_BATCH), self.queued.borrow_mut());
        let batch = queued.drain(..size).collect();
        if queued.is_empty() {
            queued.shrink_to(MAX_BATCH * 4);
        }
        batch
    }

    async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.changed.notified().await;
        }
    }
}

impl<T> std::fmt::Debug for Outbox<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Outbox").field("in_flight", &self.in_flight).finish_non_exhaustive()
    }
}

impl Engine {
    /// Like [`call`](Self::call), for a batch. Calls `on_result` exactly once for each of `requests`: as soon as the
    /// store reports it, or with an unknown outcome after the call has ended or been dropped at its timeout.
    pub(super) async fn call_batch<R, T: Send>(
        &self,
        op: Op,
        (requests, name): (&[R], fn(&R) -> &LockName),
        call: impl AsyncFnOnce(OnResult<'_, T>),
        mut on_result: impl FnMut(usize, Result<T>),
    ) {
        let (sent, timeout) = (self.clock.now(), self.settings.timeout);
        let mut answered = [false; MAX_BATCH];
        let mut report = |index: usize, result: Result<T>| {
            self.report_request(op, Some(name(&requests[index])), sent, result.as_ref().err());
            on_result(index, result);
        };
        // The store's future must be `Send`, so it cannot call into the engine.
        let results = Mutex::new(SmallVec::<[_; 1]>::with_capacity(requests.len()));
        let lock = || results.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = {
            let collect = |index: usize, result: Result<T>| lock().push((index, result));
            let mut call = pin!(call(&collect));
            let driven = poll_fn(|context| {
                let poll = call.as_mut().poll(context);
                let mut results = lock();
                if results.iter().any(|(_, result)| result.is_ok()) {
                    self.latency.record(sent, self.clock.now());
                }
                for (index, result) in results.drain(..) {
                    if index < requests.len() && !std::mem::replace(&mut answered[index], true) {
                        report(index, result);
                    }
                }
                poll.map(Ok)
            });
            self.timed(op, None, timeout, driven).await
        };
        for index in (0..requests.len()).filter(|index| !answered[*index]) {
            let name = name(&requests[index]);
            let error = match &outcome {
                Err(Error::Store(error)) => StoreError::clone(error).about(name).into(),
                _ => self.no_response(op, Some(name), timeout),
            };
            report(index, Err(error));
        }
    }
}
