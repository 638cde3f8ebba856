//! Collects requests into batches, so that concurrent callers share one store call, one task and one timer.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::time::Duration;

use leasehold_core::Clock;
use tokio::sync::Notify;

/// The maximum number of requests per batch, so that one call does not block the store for long.
pub(crate) const MAX_BATCH: usize = 64;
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

impl<T> Outbox<T> {
    pub(crate) fn new() -> Self {
        Self { queued: RefCell::default(), in_flight: Cell::new(0), changed: Notify::new() }
    }

    pub(crate) fn push(&self, request: T) {
        self.queued.borrow_mut().push_back(request);
        if matches!(self.len(), 1 | MAX_BATCH) {
            self.changed.notify_waiters();
        }
    }

    /// Waits for the next batch. It counts as in flight until [`done`](Self::done) is called.
    pub(crate) async fn next(&self, clock: &Clock) -> Vec<T> {
        let ready = || self.in_flight.get() < MAX_IN_FLIGHT || self.len() >= MAX_BATCH;
        self.until(|| self.len() > 0).await;
        // On a simulated clock, the delay would last until the test advances it.
        if !ready() && clock.runs() {
            clock.within(MAX_DELAY, self.until(ready)).await;
        }
        self.in_flight.update(|count| count + 1);
        self.take()
    }

    pub(crate) fn done(&self) {
        self.in_flight.update(|count| count - 1);
        self.changed.notify_waiters();
    }

    /// Waits until no request is queued or in flight.
    pub(crate) async fn idle(&self) {
        self.until(|| self.len() + self.in_flight.get() == 0).await;
    }

    fn len(&self) -> usize {
        self.queued.borrow().len()
    }

    fn take(&self) -> Vec<T> {
        let size = self.len().min(MAX_BATCH);
        let mut queued = self.queued.borrow_mut();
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
