//! Five-field cron expressions, with the semantics of crontab(5).

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::DAY;

pub(crate) struct Schedule(Cron);

impl Schedule {
    pub(crate) fn parse(expression: &str) -> Option<Self> {
        let fields: Vec<_> = expression.split_whitespace().collect();
        let [minute, hour, day, _, weekday] = fields[..] else { return None };
        // Cron decides both rules by a field's first character, so `*/2` counts as a wildcard.
        let either_is_wildcard = |a: &str, b: &str| a.starts_with('*') || b.starts_with('*');
        let clock_changes =
            if either_is_wildcard(minute, hour) { FixedTimeRule::NoWildcard } else { FixedTimeRule::All };
        let parser = CronParser::builder()
            .seconds(Seconds::Disallowed)
            .year(Year::Disallowed)
            .dom_and_dow(either_is_wildcard(day, weekday))
            .fixed_time_rule(clock_changes)
            .build();
        parser.parse(expression).ok().map(Self)
    }

    /// The latest firing at or before `now`.
    pub(crate) fn latest(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let firing =
            self.0.find_previous_occurrence(&whole_second(now).to_zoned_datetime(zone.clone()), true);
        Some(firing.ok()?.timestamp())
    }

    /// The first firing after `now`.
    pub(crate) fn next(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let firing = self.0.find_next_occurrence(&whole_second(now).to_zoned_datetime(zone.clone()), false);
        Some(firing.ok()?.timestamp())
    }
}

fn whole_second(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Returns the expression with single spaces, if it is valid and ever fires.
pub(super) fn normalize(expression: &str) -> Option<String> {
    Schedule::parse(expression)?.latest(Timestamp::UNIX_EPOCH, &TimeZone::UTC)?;
    Some(expression.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// An upper bound for the time between two firings.
pub(super) fn longest_gap(expression: &str) -> Duration {
    let days = match expression.split_whitespace().collect::<Vec<_>>()[..] {
        [_, _, "*", "*", "*"] => 2,
        [_, _, "*", "*", _] => 8,
        [_, _, _, "*", "*"] => 62,
        // February 29 comes at least every eight years.
        _ => 8 * 366,
    };
    Duration::from_secs(days * DAY)
}
