//! Delivers events to observers and to `tracing` on a thread of their own, so that a slow one cannot delay renewals.
//!
//! The engine waits for each delivery, so an event is normally seen before the call that caused it returns. That
//! waiting has a budget; once it is used up, events queue.

use std::cell::{Cell, OnceCell};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use leasehold_core::{BootTime, Clock};

use crate::engine::panics;
use crate::telemetry::event::{Event, Observer};
use crate::telemetry::log;

/// The engine waits for observers for at most `BUDGET` in each `WINDOW`.
const BUDGET: Duration = Duration::from_millis(200);
const WINDOW: Duration = Duration::from_secs(2);
/// While this many events are undelivered, new ones are dropped.
const MAX_QUEUED: usize = 65_536;

#[derive(Debug)]
pub(super) struct Dispatcher {
    observers: Arc<[Arc<dyn Observer>]>,
    /// Started on the first event that has a listener. `None` means delivery on the engine's thread.
    queue: OnceCell<Option<mpsc::Sender<Event>>>,
    backlog: Arc<Backlog>,
    /// The machine's clock, whichever one the client uses.
    clock: Clock,
    /// When the current window ends, and what is left of its budget.
    budget: Cell<(BootTime, Duration)>,
}

/// The number of events that are queued or being delivered.
#[derive(Debug, Default)]
struct Backlog {
    count: Mutex<usize>,
    emptied: Condvar,
}

impl Backlog {
    fn count(&self) -> MutexGuard<'_, usize> {
        self.count.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait_until_empty(&self, timeout: Duration) {
        drop(self.emptied.wait_timeout_while(self.count(), timeout, |count| *count > 0));
    }
}

impl Dispatcher {
    /// `inline` starts no thread: a simulation must be deterministic.
    pub(super) fn new(observers: &[Arc<dyn Observer>], inline: bool) -> Self {
        Self {
            observers: observers.into(),
            queue: if inline { OnceCell::from(None) } else { OnceCell::new() },
            backlog: Arc::default(),
            clock: Clock::system(),
            budget: Cell::default(),
        }
    }

    pub(super) fn emit(&self, event: &Event) {
        let has_listener = !self.observers.is_empty() || log::may_be_traced(event);
        let Some(queue) = has_listener.then(|| self.queue.get_or_init(|| self.start()).as_ref()).flatten()
        else {
            return deliver(&self.observers, event);
        };
        let mut count = self.backlog.count();
        let queued = *count;
        if queued >= MAX_QUEUED || queue.send(event.clone()).is_err() {
            return;
        }
        *count += 1;
        drop(count);
        if queued == 0 {
            self.wait_within_budget();
        }
    }

    /// Gives queued events a last chance to be delivered.
    pub(super) fn flush(&self) {
        self.backlog.wait_until_empty(BUDGET);
    }

    fn wait_within_budget(&self) {
        let started = self.clock.now();
        let (ends, left) = match self.budget.get() {
            (ends, _) if started >= ends => (started.after(WINDOW), BUDGET),
            current => current,
        };
        if !left.is_zero() {
            self.backlog.wait_until_empty(left);
            self.budget.set((ends, left.saturating_sub(self.clock.now().since(started))));
        }
    }

    fn start(&self) -> Option<mpsc::Sender<Event>> {
        let (queue, events) = mpsc::channel();
        let (observers, backlog) = (self.observers.clone(), self.backlog.clone());
        let serve = move || {
            for event in events {
                deliver(&observers, &event);
                let mut count = backlog.count();
                *count -= 1;
                if *count == 0 {
                    backlog.emptied.notify_one();
                }
            }
        };
        std::thread::Builder::new().name("leasehold-event".to_owned()).spawn(serve).ok().map(|_| queue)
    }
}

fn deliver(observers: &[Arc<dyn Observer>], event: &Event) {
    panics::contain(|| log::trace(event));
    for observer in observers {
        panics::contain(|| observer.on(event));
    }
}
