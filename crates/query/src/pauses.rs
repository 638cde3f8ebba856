//! Describes pause markers.

use std::time::Duration;

use leasehold::{Clock, Marker};
use serde_json::Value;

use crate::output::format::{millis, sanitize, utc_minutes};

/// Describes a pause: `paused until .. by alice@web-1 ("..")`.
pub(crate) fn describe(marker: &Marker, clock: &Clock) -> String {
    let note = note(marker).map_or_else(String::new, |note| format!(" ({note:?})"));
    sanitize(&format!("paused until {} by {}{note}", until(marker.lasting, clock), paused_by(marker)))
}

/// Returns who created the pause: `alice@web-1`.
pub(crate) fn paused_by(marker: &Marker) -> String {
    let text: Value = serde_json::from_str(&marker.text).unwrap_or(Value::Null);
    text["by"].as_str().unwrap_or(&marker.by).to_owned()
}

/// Returns the pause's note, if any.
pub(crate) fn note(marker: &Marker) -> Option<String> {
    let text: Value = serde_json::from_str(&marker.text).ok()?;
    text["note"].as_str().map(str::to_owned)
}

/// Formats the end of a pause by this host's clock: `16:10Z`, with the date unless it is today.
pub(crate) fn until(remaining: Duration, clock: &Clock) -> String {
    let now = clock.wall_micros();
    let end = utc_minutes(now.saturating_add(millis(remaining).saturating_mul(1000))).unwrap_or_default();
    let today = utc_minutes(now).unwrap_or_default();
    match (end.split_once(' '), today.split_once(' ')) {
        (Some((day, time)), Some((today, _))) if day == today => time.to_owned(),
        _ => end,
    }
}
