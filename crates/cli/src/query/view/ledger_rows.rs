//! Formats a lock's markers, recent runs and pauses for `status` and `list`.

use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Clock, Marker, Snapshot};

use crate::output::format::{host_of, millis, rough, utc_seconds};
use crate::query::ledger::Look;
use crate::query::once::Once;
use crate::query::summary::Past;
use crate::query::{pauses, view};

/// Returns the additional rows of `status`.
pub(crate) fn rows(
    look: &Look,
    once: Option<&Once>,
    limit: Option<Duration>,
    clock: &Clock,
) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if let Some(mark) = &look.paused {
        rows.push(("paused", pauses::said(mark, clock)));
    }
    if let Some(slot) = view::slot(look, once) {
        let now = slot.done.as_ref().map_or_else(|| "not done yet".to_owned(), |mark| done(mark, clock));
        let earlier = look.marks.iter().find(|mark| slot.done.as_ref() != Some(*mark));
        let earlier =
            earlier.map_or_else(String::new, |mark| format!(" · {} {}", mark.key, done(mark, clock)));
        rows.push(("once", format!("{}: {} {now}{earlier}", slot.period, slot.slot)));
    }
    let history = &look.history;
    if !history.recent.is_empty() {
        rows.push(("recent", history.recent.iter().map(past).collect::<Vec<_>>().join(" · ")));
    }
    if let Some(good) = &history.ok {
        let skips = match history.skips {
            0 => String::new(),
            1 => ", skipped once since".to_owned(),
            times => format!(", skipped {times} times since"),
        };
        rows.push(("last ok", format!("ended {} ago on {}{skips}", rough(good.ago), good.host)));
    }
    if let (Some(limit), Some(since)) = (limit, history.without_good_run()) {
        let text = match limit.checked_sub(since) {
            Some(left) => format!("in {} (limit {})", rough(left), exact(limit)),
            None => format!("for {} (limit {})", rough(since - limit), exact(limit)),
        };
        rows.push(("overdue", text));
    }
    rows
}

/// Formats when and where a slot was done. Omits the date if the slot's key already shows it.
fn done(mark: &Marker, clock: &Clock) -> String {
    let at = clock.wall_micros().saturating_sub(millis(mark.age).saturating_mul(1000));
    let at = utc_seconds(at).unwrap_or_default();
    let time = at.split_once(' ').filter(|(day, _)| mark.key.starts_with(day)).map(|(_, time)| time);
    format!("done {} by {}", time.unwrap_or(&at), host_of(&mark.by))
}

fn past(past: &Past) -> String {
    let took = rough(Duration::from_millis(past.ms));
    if past.ok() {
        return format!("ok {took}");
    }
    let code = past.code.map_or_else(String::new, |code| format!("exit {code}, "));
    format!("{} {took} ({code}{})", past.words().to_uppercase(), past.host)
}

/// Returns the pause or cooldown note of a lock with no holder.
pub(crate) fn note(snapshot: &Snapshot, look: &Look) -> Option<String> {
    if let Some(mark) = &look.paused {
        return pauses::note(mark).map(|note| format!("{note:?}"));
    }
    snapshot.closed.as_ref().and_then(|closed| closed.note.text().map(str::to_owned))
}
