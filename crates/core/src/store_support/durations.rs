//! Formats durations as users write them.

use std::time::Duration;

/// Units and their length in milliseconds. A duration uses each at most once, in this order.
pub const UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// Formats a duration to the millisecond, in the syntax that `parse_duration` reads: `1h30m`, `250ms`, `0`.
#[must_use]
pub fn exact(duration: Duration) -> String {
    let mut rest = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let mut text = String::new();
    for (unit, millis) in UNITS {
        // Use days only for whole days, so that `26h` is printed as it was written.
        let is_days_and_more = unit == "d" && rest % millis != 0;
        if rest >= millis && !is_days_and_more {
            text.push_str(&format!("{}{unit}", rest / millis));
            rest %= millis;
        }
    }
    if text.is_empty() { "0".to_owned() } else { text }
}
