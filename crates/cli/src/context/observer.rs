//! Observes library events: keeps what later messages need, and prints the events under `-vv`.

use std::sync::{Mutex, MutexGuard};

use leasehold::bindings::IgnorePoison as _;
use leasehold::{Error, ErrorDetail, Event, Observer};
use leasehold_query::format::{self, humanize, millis};
use leasehold_query::view;
use tokio::sync::Notify;

use crate::context::{connect, store_activity};
use crate::output::printer::Printer;

/// The observer of one client.
#[derive(Debug)]
pub(crate) struct ClientObserver {
    printer: Printer,
    state: Mutex<ObservedState>,
    takeover: Notify,
}

/// The latest state derived from events.
#[derive(Debug, Clone, Default)]
pub(crate) struct ObservedState {
    /// The number of waiters ahead in the queue.
    pub(crate) ahead: Option<u32>,
    /// Whether the store has ever queued or granted a request of this client.
    pub(crate) was_admitted: bool,
    /// Whether an acquire has begun to wait out a holder that seems to be dead.
    pub(crate) awaits_takeover: bool,
    /// The store and error message of the last renewal, if it failed.
    pub(crate) renewal_error: Option<String>,
    /// Whether that renewal failed because the store was unreachable.
    pub(crate) unreachable: bool,
    /// What else is known about that failure.
    pub(crate) renewal_detail: Option<ErrorDetail>,
    /// Whether an unrecognized error was printed since the last successful request.
    has_warned_of_unrecognized: bool,
}

impl ClientObserver {
    pub(crate) fn new(printer: Printer) -> Self {
        Self { printer, state: Mutex::default(), takeover: Notify::new() }
    }

    /// Returns once an acquire waits out a holder that seems to be dead.
    pub(crate) async fn takeover_started(&self) {
        self.takeover.notified().await;
    }

    pub(crate) fn state(&self) -> ObservedState {
        self.lock().clone()
    }

    /// Prints the first unrecognized error of an interruption, because a wait may outlast it and never report it.
    fn warn_of_unrecognized(&self, error: Option<&Error>) {
        match error {
            None => self.lock().has_warned_of_unrecognized = false,
            Some(error) if error.is_unrecognized() && error.is_interruption() => {
                let has_warned = std::mem::replace(&mut self.lock().has_warned_of_unrecognized, true);
                if !has_warned {
                    self.printer.warn(format_args!("unknown error from {}; retrying", describe_error(error)));
                }
            }
            Some(_) => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, ObservedState> {
        // Poisoning is harmless, because each update is a single assignment.
        self.state.lock().ignore_poison()
    }
}

impl Observer for ClientObserver {
    fn on(&self, event: &Event) {
        let printer = self.printer;
        match event {
            // The lease that announces a wait for several locks says nothing about those locks.
            Event::Waiting { name, .. }
            | Event::Acquired { name, .. }
            | Event::Renewed { name, .. }
            | Event::RenewalFailed { name, .. }
                if view::is_hidden(name.as_str()) => {}
            Event::Waiting { ahead, name } => {
                let mut state = self.lock();
                state.ahead = *ahead;
                state.was_admitted = true;
                drop(state);
                let ahead = ahead.map_or_else(|| "some".to_owned(), |ahead| ahead.to_string());
                printer.trace(format_args!("{name}: waiting, {ahead} ahead"));
            }
            Event::AwaitingTakeover { name, left } => {
                self.lock().awaits_takeover = true;
                self.takeover.notify_one();
                printer
                    .trace(format_args!("{name}: taking over in {}, unless it is renewed", humanize(*left)));
            }
            Event::Acquired { name, token, waited, .. } => {
                self.lock().was_admitted = true;
                printer.debug(format_args!("{name}: acquired after {}, token {token}", humanize(*waited)));
            }
            Event::Renewed { name, remaining, .. } => {
                let mut state = self.lock();
                state.renewal_error = None;
                state.unreachable = false;
                state.renewal_detail = None;
                drop(state);
                printer.trace(format_args!("{name}: renewed, {} left", humanize(*remaining)));
            }
            Event::RenewalFailed { name, error, remaining, .. } => {
                let unreachable = connect::is_down(error);
                let message = describe_error(error);
                let mut state = self.lock();
                state.renewal_error = Some(message);
                state.unreachable = unreachable;
                state.renewal_detail = error.detail().cloned();
                drop(state);
                printer.trace(format_args!("{name}: renewal failed, {} left: {error}", humanize(*remaining)));
            }
            Event::Request { op, name, took, error } => {
                store_activity::observe(*took, error.as_ref());
                self.warn_of_unrecognized(error.as_ref());
                let name = name.as_ref().map_or("the store", |name| name.as_str());
                let response = error.as_ref().map_or_else(|| "ok".to_owned(), ToString::to_string);
                printer.trace(format_args!("request to {op} {name}: {response} ({} ms)", millis(*took)));
            }
            // `run` reports the other events itself.
            _ => {}
        }
    }
}

/// Formats a store error without the operation that caused it.
fn describe_error(error: &Error) -> String {
    match error {
        Error::Store(error) if !error.message.is_empty() => {
            format!("{}: {}", format::store(&error.store), error.message)
        }
        _ => error.to_string(),
    }
}
