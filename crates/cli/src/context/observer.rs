//! Observes library events: keeps what later messages need, and prints the events under `-vv`.

use std::sync::{Mutex, MutexGuard, PoisonError};

use leasehold::{Error, Event, Observer};

use crate::context::{connect, leases, store_activity};
use crate::output::format::{self, millis, rough};
use crate::output::printer::Talk;

/// The observer of one client.
#[derive(Debug)]
pub(crate) struct Listener {
    talk: Talk,
    heard: Mutex<Heard>,
}

/// The latest state derived from events.
#[derive(Debug, Clone, Default)]
pub(crate) struct Heard {
    /// The number of waiters ahead in the queue.
    pub(crate) ahead: Option<u32>,
    /// The store and error message of the last renewal, if it failed.
    pub(crate) renewal_error: Option<String>,
    /// Whether that renewal failed because the store was unreachable.
    pub(crate) unreachable: bool,
}

impl Listener {
    pub(crate) fn new(talk: Talk) -> Self {
        Self { talk, heard: Mutex::default() }
    }

    pub(crate) fn heard(&self) -> Heard {
        self.lock().clone()
    }

    fn lock(&self) -> MutexGuard<'_, Heard> {
        // Poisoning is harmless, because each update is a single assignment.
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for Listener {
    fn on(&self, event: &Event) {
        let talk = self.talk;
        match event {
            // The lease that announces a wait for several locks says nothing about those locks.
            Event::Waiting { name, .. }
            | Event::Acquired { name, .. }
            | Event::Renewed { name, .. }
            | Event::RenewalFailed { name, .. }
                if leases::is_hidden(name.as_str()) => {}
            Event::Waiting { ahead, name } => {
                self.lock().ahead = *ahead;
                let ahead = ahead.map_or_else(|| "some".to_owned(), |ahead| ahead.to_string());
                talk.trace(format_args!("{name}: waiting, {ahead} ahead"));
            }
            Event::Acquired { name, token, waited, .. } => {
                talk.explain(format_args!("{name}: acquired after {}, token {token}", rough(*waited)));
            }
            Event::Renewed { name, remaining, .. } => {
                let mut heard = self.lock();
                (heard.renewal_error, heard.unreachable) = (None, false);
                drop(heard);
                talk.trace(format_args!("{name}: renewed, {} left", rough(*remaining)));
            }
            Event::RenewalFailed { name, error, remaining, .. } => {
                let (unreachable, said) = (connect::is_down(error), said(error));
                let mut heard = self.lock();
                (heard.renewal_error, heard.unreachable) = (Some(said), unreachable);
                drop(heard);
                talk.trace(format_args!("{name}: renewal failed, {} left: {error}", rough(*remaining)));
            }
            Event::Asked { op, name, took, error } => {
                store_activity::observe(*took, error.as_ref());
                let name = name.as_ref().map_or("the store", |name| name.as_str());
                let answer = error.as_ref().map_or_else(|| "ok".to_owned(), ToString::to_string);
                talk.trace(format_args!("request to {op} {name}: {answer} ({} ms)", millis(*took)));
            }
            // `run` reports the other events itself.
            _ => {}
        }
    }
}

/// Formats a store error without the operation that caused it.
fn said(error: &Error) -> String {
    match error {
        Error::Store(error) if !error.message.is_empty() => {
            format!("{}: {}", format::store(&error.store), error.message)
        }
        _ => error.to_string(),
    }
}
