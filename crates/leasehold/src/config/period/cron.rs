//! Cron expressions: five fields with the semantics of crontab(5), or six with the seconds first, as in Spring and Quartz.

use std::time::Duration;

use croner::Cron;
use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::DAY;

/// The name and the values of each field.
const FIELDS: [(&str, &str); 6] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of the month", "1 to 31"),
    ("month", "1 to 12"),
    ("day of the week", "SUN to SAT"),
];

pub(crate) struct Schedule {
    cron: Cron,
    has_fixed_time: bool,
}

impl Schedule {
    pub(crate) fn parse(expression: &str) -> Option<Self> {
        let fields: Vec<_> = expression.split_whitespace().collect();
        let has_seconds = fields.len() == 6;
        let [minute, hour, day, _, weekday] = fields[usize::from(has_seconds)..] else { return None };
        if has_seconds && is_numeric(weekday) {
            return None;
        }
        // Cron decides both rules by a field's first character, so `*/2` counts as a wildcard.
        let either_is_wildcard = |a: &str, b: &str| a.starts_with('*') || b.starts_with('*');
        let has_fixed_time = !either_is_wildcard(minute, hour);
        let clock_changes = if has_fixed_time { FixedTimeRule::All } else { FixedTimeRule::NoWildcard };
        let parser = CronParser::builder()
            .seconds(if has_seconds { Seconds::Required } else { Seconds::Disallowed })
            .year(Year::Disallowed)
            // This allows `0/15`.
            .sloppy_ranges(has_seconds)
            // Six-field dialects disagree on two restricted day fields. If either is enough, no firing lacks a slot.
            .dom_and_dow(!has_seconds && either_is_wildcard(day, weekday))
            .fixed_time_rule(clock_changes)
            .build();
        Some(Self { cron: parser.parse(expression).ok()?, has_fixed_time })
    }

    /// Whether it fires exactly once for each local time, whatever daylight saving does.
    pub(crate) fn has_fixed_time(&self) -> bool {
        self.has_fixed_time
    }

    /// The latest firing at or before `now`.
    pub(crate) fn latest(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let firing =
            self.cron.find_previous_occurrence(&whole_second(now).to_zoned_datetime(zone.clone()), true);
        Some(firing.ok()?.timestamp())
    }

    /// The first firing after `now`.
    pub(crate) fn next(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        let firing =
            self.cron.find_next_occurrence(&whole_second(now).to_zoned_datetime(zone.clone()), false);
        Some(firing.ok()?.timestamp())
    }
}

/// Returns whether a weekday field depends on how the days are numbered. The number in `MON#2` counts weeks.
fn is_numeric(weekdays: &str) -> bool {
    let days = weekdays.split(',').filter_map(|item| item.split('#').next());
    days.flat_map(str::chars).any(|c| c.is_ascii_digit())
}

/// Returns advice if the text would be a six-field expression, but for its numeric weekday.
pub(crate) fn weekday_advice(text: &str) -> Option<&'static str> {
    let fields: Vec<_> = text.split_whitespace().collect();
    let (weekday, others) = fields.split_last().filter(|_| fields.len() == 6)?;
    Schedule::parse(&format!("{} MON", others.join(" "))).filter(|_| is_numeric(weekday))?;
    Some(
        "write the weekday by name, such as MON or MON-FRI, because 1 is Monday in Spring and Sunday in Quartz",
    )
}

/// Returns the five fields that a word such as `@weekly` stands for in a crontab. Other text is returned unchanged.
pub(crate) fn expand_keyword(schedule: &str) -> &str {
    match schedule {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        "@yearly" | "@annually" => "0 0 1 1 *",
        expression => expression,
    }
}

/// Why a text is not a schedule.
pub(crate) struct Fault {
    pub(crate) problem: String,
    pub(crate) advice: String,
}

/// Finds the fault of a text that is known not to be a usable expression.
pub(crate) fn fault(expression: &str) -> Fault {
    let fields: Vec<_> = expression.split_whitespace().collect();
    let count = fields.len();
    if !(5..=6).contains(&count) {
        let problem = format!("it has {count} field{}", if count == 1 { "" } else { "s" });
        return Fault { problem, advice: "write five fields, or six with the seconds first".to_owned() };
    }
    if let Some(advice) = weekday_advice(expression) {
        return Fault {
            problem: "its weekday must be a name such as MON".to_owned(),
            advice: advice.to_owned(),
        };
    }
    for (index, (name, range)) in FIELDS[FIELDS.len() - count..].iter().enumerate() {
        let mut alone = vec!["*"; count];
        alone[index] = fields[index];
        if Schedule::parse(&alone.join(" ")).is_none() {
            let problem = format!("{} is not a valid {name}", fields[index]);
            let step =
                fields[index].split_once('/').filter(|(first, _)| count == 5 && first.parse::<u8>().is_ok());
            let advice = step.map_or_else(
                || format!("write {range}, a range, a list or *"),
                |(first, step)| format!("write a range before the step, as in {first}-LAST/{step}"),
            );
            return Fault { problem, advice };
        }
    }
    Fault { problem: "it never fires".to_owned(), advice: "write a day that its month has".to_owned() }
}

fn whole_second(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Returns the expression with single spaces, if it is valid and ever fires.
pub(crate) fn normalize(expression: &str) -> Option<String> {
    Schedule::parse(expression)?.latest(Timestamp::UNIX_EPOCH, &TimeZone::UTC)?;
    Some(expression.split_whitespace().collect::<Vec<_>>().join(" "))
}

/// An upper bound for the time between two firings.
pub(super) fn longest_gap(expression: &str) -> Duration {
    let days = match expression.split_whitespace().collect::<Vec<_>>()[..] {
        [.., "*" | "?", "*", "*" | "?"] => 2,
        [.., "*" | "?", "*", _] => 8,
        [.., "*", "*" | "?"] => 62,
        // February 29 comes at least every eight years.
        _ => 8 * 366,
    };
    Duration::from_secs(days * DAY)
}
