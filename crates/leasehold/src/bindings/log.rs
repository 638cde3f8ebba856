//! Passes the engine's log events on as text.

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU8, Ordering};

use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// The levels that are forwarded, with their numbers.
const LEVELS: [(Level, u8); 4] =
    [(Level::DEBUG, 10), (Level::INFO, 20), (Level::WARN, 30), (Level::ERROR, 40)];

static MIN_LEVEL: AtomicU8 = AtomicU8::new(30);

/// Passes each event of at least `level` to `sink`, which must not block. The levels are 10 for debug, 20 for info, 30
/// for warnings and 40 for errors. A later call changes only the level.
pub fn forward(level: u8, sink: fn(u8, String)) {
    let changed = MIN_LEVEL.swap(level, Ordering::SeqCst) != level;
    // A native module has its own copy of `tracing`, so only an earlier call can have set the subscriber.
    if tracing::subscriber::set_global_default(Forwarder(sink)).is_err() && changed {
        tracing::callsite::rebuild_interest_cache();
    }
}

fn number(level: Level) -> Option<u8> {
    LEVELS.iter().find(|(other, _)| *other == level).map(|(_, number)| *number)
}

struct Forwarder(fn(u8, String));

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
        let Some(level) = number(*event.metadata().level()) else { return };
        let mut text = Text::default();
        event.record(&mut text);
        (self.0)(level, text.message + &text.fields);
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
