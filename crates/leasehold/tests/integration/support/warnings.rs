//! Collects the warnings and errors that are logged on the test's own thread.

use std::fmt;
use std::sync::{Arc, Mutex};

use tracing::dispatcher::DefaultGuard;
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

/// It collects until it is dropped.
pub(crate) struct Warnings {
    lines: Lines,
    _default: DefaultGuard,
    /// With only one dispatcher, `tracing` would let another test's thread disable a call site for this one.
    _second: Dispatch,
}

impl Warnings {
    pub(crate) fn collect() -> Self {
        let second = Dispatch::new(NoSubscriber::new());
        let lines = Lines::default();
        Self { _default: tracing::subscriber::set_default(lines.clone()), lines, _second: second }
    }

    /// Returns the lines since the last look. Each starts with its level.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.lines.0.lock().unwrap())
    }
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<String>>>);

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "message" {
                self.0.lock().unwrap().push(format!("{} {value:?}", event.metadata().level()));
            }
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
