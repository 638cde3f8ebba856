//! Describes pause markers.

use std::time::Duration;

use leasehold::{Clock, Marker};
use serde_json::Value;

use crate::output::format::{harmless, millis, utc_minutes};

/// Describes a pause: `paused until .. by alice@web-1 ("..")`.
pub(crate) fn said(mark: &Marker, clock: &Clock) -> String {
    let note = note(mark).map_or_else(String::new, |note| format!(" ({note:?})"));
    harmless(&format!("paused until {} by {}{note}", until(mark.lasting, clock), by(mark)))
}

/// Returns who created the pause: `alice@web-1`.
pub(crate) fn by(mark: &Marker) -> String {
    let text: Value = serde_json::from_str(&mark.text).unwrap_or(Value::Null);
    text["by"].as_str().unwrap_or(&mark.by).to_owned()
}

/// Returns the pause's note, if any.
pub(crate) fn note(mark: &Marker) -> Option<String> {
    let text: Value = serde_json::from_str(&mark.text).ok()?;
    text["note"].as_str().map(str::to_owned)
}

/// Formats the end of a pause by this host's clock: `16:10Z`, with the date unless it is today.
pub(crate) fn until(lasting: Duration, clock: &Clock) -> String {
    let now = clock.wall_micros();
    let end = utc_minutes(now.saturating_add(millis(lasting).saturating_mul(1000))).unwrap_or_default();
    let today = utc_minutes(now).unwrap_or_default();
    match (end.split_once(' '), today.split_once(' ')) {
        (Some((day, time)), Some((today, _))) if day == today => time.to_owned(),
        _ => end,
    }
}
