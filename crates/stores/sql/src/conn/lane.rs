//! A queue whose requests are sent in batches.
//!
//! A lane normally has one batch in flight, and requests that arrive meanwhile form the next. If a batch is slow, the next
//! starts alongside it.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use tokio::task::JoinSet;

/// Maximum requests per transaction. More would hold row locks for too long.
pub(crate) const MAX_BATCH: usize = 64;
/// How long a batch waits for the previous one before it starts anyway.
pub(super) const MAX_BATCH_WAIT: Duration = Duration::from_millis(20);
/// Maximum batches in flight. It matches the pool size.
const MAX_IN_FLIGHT: usize = 6;

#[derive(Debug)]
pub(crate) struct Lane<J>(Mutex<Backlog<J>>);

#[derive(Debug)]
struct Backlog<J> {
    jobs: Vec<J>,
    /// Whether a task is serving this lane.
    is_served: bool,
}

impl<J> Default for Lane<J> {
    fn default() -> Self {
        Self(Mutex::new(Backlog { jobs: Vec::new(), is_served: false }))
    }
}

impl<J> Lane<J> {
    /// Adds a request. Returns whether the caller must start a task that [serves](Self::serve) the lane.
    pub(crate) fn push(&self, job: J) -> bool {
        let mut backlog = self.0.lock().ignore_poison();
        backlog.jobs.push(job);
        !std::mem::replace(&mut backlog.is_served, true)
    }

    /// Runs each batch that `take` removes from the backlog, until one is empty.
    pub(crate) async fn serve<F>(&self, take: impl Fn(&mut Vec<J>) -> Vec<J>, run: impl Fn(Vec<J>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut guard = ServeGuard { lane: self, is_done: false };
        let mut in_flight = JoinSet::new();
        while let Some(batch) = self.next(&take) {
            in_flight.spawn(run(batch));
            let _ = tokio::time::timeout(MAX_BATCH_WAIT, in_flight.join_next()).await;
            while in_flight.len() >= MAX_IN_FLIGHT {
                in_flight.join_next().await;
            }
        }
        guard.is_done = true;
        in_flight.detach_all();
    }

    /// Marks the lane idle if there is no further batch.
    fn next(&self, take: impl Fn(&mut Vec<J>) -> Vec<J>) -> Option<Vec<J>> {
        let mut backlog = self.0.lock().ignore_poison();
        let batch = take(&mut backlog.jobs);
        backlog.is_served = !batch.is_empty();
        backlog.is_served.then_some(batch)
    }
}

/// Resets a lane if its task is dropped early, as happens when the runtime shuts down.
struct ServeGuard<'a, J> {
    lane: &'a Lane<J>,
    is_done: bool,
}

impl<J> Drop for ServeGuard<'_, J> {
    fn drop(&mut self) {
        if !self.is_done {
            *self.lane.0.lock().ignore_poison() = Backlog { jobs: Vec::new(), is_served: false };
        }
    }
}
