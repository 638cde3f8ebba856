//! Slots of a fixed length, aligned to a zone's clock.

use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;

const DAY_MILLIS: i64 = 86_400_000;

/// Returns the last instant, at or before `now`, at which the zone's clock reached a multiple of `length`
/// since 1970.
///
/// A boundary that a clock change skips takes effect at the change. A repeated boundary starts a new slot,
/// unless slots last a day or more.
pub(super) fn start(now: Timestamp, length: Duration, zone: &TimeZone) -> Timestamp {
    let length = i64::try_from(length.as_millis()).unwrap_or(i64::MAX).max(1);
    let instant = |millis: i64| {
        Timestamp::from_millisecond(millis).unwrap_or(if millis < 0 {
            Timestamp::MIN
        } else {
            Timestamp::MAX
        })
    };
    let on_clock = |millis: i64| millis + i64::from(zone.to_offset(instant(millis)).seconds()) * 1000;
    let mut time = now.as_millisecond();
    for change in zone.preceding(instant(time + 1)).map(|change| change.timestamp().as_millisecond()) {
        let into_slot = on_clock(time).rem_euclid(length);
        let boundary = on_clock(time) - into_slot;
        let clock_before = on_clock(change - 1);
        let repeated = boundary <= clock_before;
        if time - into_slot >= change {
            if !repeated || length < DAY_MILLIS {
                break;
            }
        } else if !repeated {
            return instant(change);
        }
        time = change - 1;
    }
    instant(time.saturating_sub(on_clock(time).rem_euclid(length)))
}
