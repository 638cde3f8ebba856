//! The state that an acquire future shares with the engine: a slot for the result, and whether the future is
//! still polled.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use leasehold_core::{Error, Result};

use crate::engine::panics;
use crate::engine::state::LeaseInner;

/// The result slot of one acquire.
#[derive(Debug)]
pub(crate) struct ReplySlot {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    phase: Phase,
    waker: Option<Waker>,
    /// Whether the future was polled since the engine last checked.
    polled: bool,
    /// The engine's task to wake if the future is dropped.
    on_abandon: Option<Waker>,
}

#[derive(Debug)]
enum Phase {
    Waiting,
    Ready(Result<Arc<LeaseInner>>),
    Taken,
    Abandoned,
}

impl ReplySlot {
    pub(crate) fn new() -> Arc<Self> {
        let inner = Inner { phase: Phase::Waiting, waker: None, polled: true, on_abandon: None };
        Arc::new(Self { inner: Mutex::new(inner) })
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the result if it is ready, and marks a lease as received. Called by the future.
    pub(crate) fn poll(&self, context: &Context<'_>) -> Poll<Result<Arc<LeaseInner>>> {
        let mut inner = self.lock();
        inner.polled = true;
        if !matches!(inner.phase, Phase::Ready(_)) {
            inner.waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        match std::mem::replace(&mut inner.phase, Phase::Taken) {
            Phase::Ready(Ok(lease)) => {
                lease.mark_received();
                Poll::Ready(Ok(lease))
            }
            Phase::Ready(Err(error)) => Poll::Ready(Err(error)),
            Phase::Waiting | Phase::Taken | Phase::Abandoned => Poll::Pending,
        }
    }

    /// Abandons the acquire when the future is dropped. Returns whether the engine must be notified, and any
    /// lease that was delivered but not received.
    pub(crate) fn abandon(&self) -> (bool, Option<Arc<LeaseInner>>) {
        let mut inner = self.lock();
        let (phase, on_abandon) =
            (std::mem::replace(&mut inner.phase, Phase::Abandoned), inner.on_abandon.take());
        drop(inner);
        on_abandon.into_iter().for_each(Waker::wake);
        match phase {
            Phase::Waiting => (true, None),
            Phase::Ready(Ok(lease)) => (true, Some(lease)),
            Phase::Ready(Err(_)) | Phase::Taken | Phase::Abandoned => (false, None),
        }
    }

    /// Has `task` woken if the future is dropped. Returns whether it is still waiting. Called by the engine.
    pub(crate) fn wake_on_abandon(&self, task: &Waker) -> bool {
        let mut inner = self.lock();
        inner.on_abandon = Some(task.clone());
        matches!(inner.phase, Phase::Waiting)
    }

    /// Stores an error and wakes the future. Returns whether it was still waiting. Called by the engine.
    pub(crate) fn fail(&self, error: &Error) -> bool {
        let waker = {
            let mut inner = self.lock();
            if !matches!(inner.phase, Phase::Waiting) {
                return false;
            }
            inner.phase = Phase::Ready(Err(error.clone()));
            inner.waker.take()
        };
        // Wake outside the lock, because a waker may poll the future inline.
        if let Some(waker) = waker {
            panics::wake(waker);
        }
        true
    }

    /// Stores a lease if the future is still waiting, and returns its waker. `make` is called only in that
    /// case, and its lease is not visible until it returns.
    pub(crate) fn offer(&self, make: impl FnOnce() -> Arc<LeaseInner>) -> Option<Option<Waker>> {
        let mut inner = self.lock();
        if !matches!(inner.phase, Phase::Waiting) {
            return None;
        }
        inner.phase = Phase::Ready(Ok(make()));
        Some(inner.waker.take())
    }

    /// Takes back a lease that was delivered but not yet received. Called by the engine.
    pub(crate) fn retract(&self) -> Option<Arc<LeaseInner>> {
        let mut inner = self.lock();
        match std::mem::replace(&mut inner.phase, Phase::Waiting) {
            Phase::Ready(Ok(lease)) => Some(lease),
            other => {
                inner.phase = other;
                None
            }
        }
    }

    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.lock().phase, Phase::Waiting)
    }

    /// Returns whether this acquire can never get another result.
    pub(crate) fn is_over(&self) -> bool {
        match self.lock().phase {
            Phase::Waiting | Phase::Ready(Ok(_)) => false,
            Phase::Ready(Err(_)) | Phase::Taken | Phase::Abandoned => true,
        }
    }

    /// Returns whether the future was polled since the last call, and wakes it. The engine calls this before
    /// refreshing a queue entry: an unpolled future would not take the lease, so its entry may expire.
    pub(crate) fn is_polled(&self) -> bool {
        let (alive, waker) = {
            let mut inner = self.lock();
            (std::mem::replace(&mut inner.polled, false), inner.waker.clone())
        };
        if let Some(waker) = waker {
            panics::wake(waker);
        }
        alive
    }
}
