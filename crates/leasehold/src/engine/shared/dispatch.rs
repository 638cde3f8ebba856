//! Delivers events to observers and to `tracing` on a thread of their own, so that a slow one cannot delay renewals.
//!
//! The sender waits for each delivery, so an event is normally seen before the call that caused it returns. That
//! waiting has a budget; once it is used up, events queue.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, mpsc};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock};

use crate::engine::panics;
use crate::telemetry::event::{Event, Observer};
use crate::telemetry::log;
use crate::telemetry::totals::Totals;

/// Senders wait for observers for at most `BUDGET` in each `WINDOW`.
const BUDGET: Duration = Duration::from_millis(200);
const WINDOW: Duration = Duration::from_secs(2);
/// While this many events are undelivered, new ones are dropped.
const MAX_QUEUED: usize = 65_536;

#[derive(Debug)]
pub(crate) struct Dispatcher {
    observers: Arc<[Arc<dyn Observer>]>,
    totals: Option<Totals>,
    backlog: Arc<Backlog>,
    /// The machine's clock, whichever one the client uses.
    clock: Clock,
}

#[derive(Debug, Default)]
struct Backlog {
    state: Mutex<State>,
    progress: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Set at the first event that has a listener. The inner `None` means delivery on the sender's thread.
    queue: Option<Option<mpsc::Sender<Event>>>,
    sent: usize,
    delivered: usize,
    /// Whether a wait has used up its budget. No sender waits again until the queue is empty.
    is_behind: bool,
    /// When the current window ends, and what is left of its budget.
    window_ends: BootTime,
    budget: Duration,
}

impl Backlog {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Waits until the events that have been sent so far are delivered.
    fn wait<'a>(&self, state: MutexGuard<'a, State>, timeout: Duration) -> MutexGuard<'a, State> {
        let sent = state.sent;
        let waited = self.progress.wait_timeout_while(state, timeout, |state| state.delivered < sent);
        let (mut state, _) = waited.ignore_poison();
        state.is_behind |= state.delivered < sent;
        state
    }
}

impl Dispatcher {
    /// `inline` starts no thread: a simulation must be deterministic.
    pub(crate) fn new(observers: Vec<Arc<dyn Observer>>, totals: Option<Totals>, inline: bool) -> Self {
        let backlog = Arc::<Backlog>::default();
        backlog.lock().queue = inline.then_some(None);
        Self { observers: observers.into(), totals, backlog, clock: Clock::system() }
    }

    pub(crate) fn totals(&self) -> Option<&Totals> {
        self.totals.as_ref()
    }

    /// Returns whether the totals, an observer or a trace-level subscriber want high-volume events.
    pub(crate) fn is_observed(&self) -> bool {
        self.totals.is_some()
            || !self.observers.is_empty()
            || panics::contain(|| tracing::enabled!(tracing::Level::TRACE)).unwrap_or(false)
    }

    pub(crate) fn emit(&self, event: &Event) {
        self.count(event);
        if self.observers.is_empty() && !log::may_be_traced(event) {
            deliver(&[], event);
            return;
        }
        let mut state = self.backlog.lock();
        let started = self.clock.now();
        let queued = state.sent - state.delivered;
        let Some(queue) = state.queue.get_or_insert_with(|| self.start()) else {
            drop(state);
            deliver(&self.observers, event);
            return;
        };
        if queued >= MAX_QUEUED || queue.send(event.clone()).is_err() {
            return;
        }
        state.sent += 1;
        state.is_behind &= queued > 0;
        if started >= state.window_ends {
            state.window_ends = started.after(WINDOW);
            state.budget = BUDGET;
        }
        let budget = state.budget;
        if !state.is_behind && !budget.is_zero() {
            let mut state = self.backlog.wait(state, budget);
            state.budget = state.budget.saturating_sub(self.clock.now().since(started));
        }
    }

    /// Like [`emit`](Self::emit), on a caller's thread. Without observers, the event is logged right there.
    pub(crate) fn emit_on_caller(&self, event: &Event) {
        if self.observers.is_empty() {
            self.count(event);
            deliver(&[], event);
        } else {
            self.emit(event);
        }
    }

    fn count(&self, event: &Event) {
        if let Some(totals) = &self.totals {
            totals.record(event);
        }
    }

    /// Gives queued events a last chance to be delivered.
    pub(crate) fn flush(&self) {
        drop(self.backlog.wait(self.backlog.lock(), BUDGET));
    }

    /// Ends the thread once it has delivered the queued events.
    pub(crate) fn stop(&self) {
        self.backlog.lock().queue = Some(None);
    }

    fn start(&self) -> Option<mpsc::Sender<Event>> {
        let (queue, events) = mpsc::channel();
        let observers = self.observers.clone();
        let backlog = self.backlog.clone();
        let serve = move || {
            for event in events {
                deliver(&observers, &event);
                backlog.lock().delivered += 1;
                backlog.progress.notify_all();
            }
        };
        std::thread::Builder::new().name("leasehold-event".to_owned()).spawn(serve).ok().map(|_| queue)
    }
}

impl Drop for Dispatcher {
    fn drop(&mut self) {
        self.stop();
    }
}

fn deliver(observers: &[Arc<dyn Observer>], event: &Event) {
    panics::contain(|| log::trace(event));
    for observer in observers {
        panics::contain(|| observer.on(event));
    }
}
