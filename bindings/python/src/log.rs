//! Queues the engine's log events for Python's `logging`, which a Python thread feeds from here.

use std::fmt::{self, Write as _};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use leasehold::bindings::Process;
use pyo3::prelude::*;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::notifier::Queue;

/// While this many records are undelivered, new ones are dropped.
const MAX_QUEUED: usize = 10_000;
/// The levels that are forwarded, with their numbers in `logging`.
const LEVELS: [(Level, u8); 4] =
    [(Level::DEBUG, 10), (Level::INFO, 20), (Level::WARN, 30), (Level::ERROR, 40)];

static MIN_LEVEL: AtomicU8 = AtomicU8::new(30);
static RECORDS: OnceLock<Box<Records>> = OnceLock::new();

/// The records of one process. A forked child appends its own, because the parent's may be locked forever.
#[derive(Debug)]
struct Records {
    process: Process,
    queue: Queue<(u8, String)>,
    child: OnceLock<Box<Records>>,
}

/// Returns the slot for the records of this process.
fn slot() -> &'static OnceLock<Box<Records>> {
    let mut slot = &RECORDS;
    while let Some(inherited) = slot.get().filter(|records| !records.process.is_this()) {
        slot = &inherited.child;
    }
    slot
}

/// Starts to queue events of at least `level`. Returns a descriptor that is readable while there are records.
#[pyfunction]
pub(crate) fn start_logging(level: i64) -> PyResult<i32> {
    let level = u8::try_from(level.clamp(0, 30)).unwrap_or(30);
    let changed = MIN_LEVEL.swap(level, Ordering::SeqCst) != level;
    // This module has its own copy of `tracing`, so only an earlier call can have set the subscriber.
    if tracing::subscriber::set_global_default(Forwarder).is_err() && changed {
        tracing::callsite::rebuild_interest_cache();
    }
    if let Some(records) = slot().get() {
        return Ok(records.queue.descriptor());
    }
    let records = Records { process: Process::this(), queue: Queue::new()?, child: OnceLock::new() };
    Ok(slot().get_or_init(|| Box::new(records)).queue.descriptor())
}

/// Returns the queued records, each as a level and a message.
#[pyfunction]
pub(crate) fn take_log_records() -> Vec<(u8, String)> {
    slot().get().map(|records| records.queue.take()).unwrap_or_default()
}

fn number(level: Level) -> Option<u8> {
    LEVELS.iter().find(|(other, _)| *other == level).map(|(_, number)| *number)
}

struct Forwarder;

impl Subscriber for Forwarder {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        // The drivers' own events may contain requests, and so passwords.
        let is_ours = metadata.is_event() && metadata.target().starts_with("leasehold");
        is_ours && number(*metadata.level()).is_some_and(|number| number >= MIN_LEVEL.load(Ordering::SeqCst))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        let wanted = LEVELS.iter().find(|(_, number)| *number >= MIN_LEVEL.load(Ordering::SeqCst));
        wanted.map(|(level, _)| LevelFilter::from_level(*level))
    }

    fn event(&self, event: &Event<'_>) {
        let (Some(records), Some(level)) = (slot().get(), number(*event.metadata().level())) else { return };
        let mut text = Text::default();
        event.record(&mut text);
        records.queue.push((level, text.message + &text.fields), MAX_QUEUED);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string cannot fail.
        _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}
