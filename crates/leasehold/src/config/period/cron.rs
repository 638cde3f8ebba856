//! Cron expressions: five fields with the semantics of crontab(5), or six with the seconds first, as in Spring and Quartz.

use std::time::Duration;

use croner::parser::{CronParser, FixedTimeRule, Seconds, Year};
use croner::{Cron, Direction};
use jiff::Timestamp;
use jiff::civil::Time;
use jiff::tz::TimeZone;

use super::{DAY, MAX_BYTES};

/// The name and the values of each field.
const FIELDS: [(&str, &str); 6] = [
    ("second", "0 to 59"),
    ("minute", "0 to 59"),
    ("hour", "0 to 23"),
    ("day of the month", "1 to 31"),
    ("month", "1 to 12"),
    ("day of the week", "SUN to SAT"),
];

const MONTH_NAMES: &str =
    "JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER";
const DAY_NAMES: &str = "SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY";
/// The most days that are tried for one such as `L-3`. It is enough for any that exists in February.
const MAX_DAYS_TRIED: usize = 1000;

pub(crate) struct Schedule {
    /// It fires whenever one of these does.
    parts: Vec<Part>,
    has_fixed_time: bool,
}

struct Part {
    cron: Cron,
    /// Unless this is empty, it fires only this many days before the last of a month, which croner cannot express.
    before_last: Vec<i8>,
}

impl Schedule {
    pub(crate) fn parse(expression: &str) -> Option<Self> {
        let fields: Vec<_> = expression.split_whitespace().collect();
        let has_seconds = fields.len() == 6;
        let (second, fields) = fields.split_at(usize::from(has_seconds));
        let [minute, hour, day, month, weekday] = *fields else { return None };
        if has_seconds && is_numeric(weekday) {
            return None;
        }
        // Spring's users also write `0/2` for `*/2`.
        let with_wildcard = |field: &str| match field.strip_prefix("0/").filter(|_| has_seconds) {
            Some(step) => format!("*/{step}"),
            None => field.to_owned(),
        };
        let minute = &*with_wildcard(minute);
        let hour = &*with_wildcard(if has_seconds && hour == "0-23" { "*" } else { hour });
        // Cron decides both rules by a field's first character, so `*/2` counts as a wildcard.
        let is_wildcard = |field: &str| field.starts_with('*');
        let has_fixed_time = !is_wildcard(minute) && !is_wildcard(hour);
        let clock_changes = if has_fixed_time { FixedTimeRule::All } else { FixedTimeRule::NoWildcard };
        let parser = CronParser::builder()
            .seconds(if has_seconds { Seconds::Required } else { Seconds::Disallowed })
            .year(Year::Disallowed)
            // This allows `0/15`.
            .sloppy_ranges(has_seconds)
            // Six-field dialects disagree on two restricted day fields. If either is enough, no firing lacks a slot.
            .dom_and_dow(!has_seconds && (is_wildcard(day) || is_wildcard(weekday)))
            .fixed_time_rule(clock_changes)
            .build();
        let part = |day: &str, weekday: &str, before_last| {
            let text = [second, &[minute, hour, day, month, weekday]].concat().join(" ");
            Some(Part { cron: parser.parse(&text).ok()?, before_last })
        };
        let before_last: Vec<_> = day.split(',').filter_map(days_before_last).collect();
        if before_last.is_empty() || !has_seconds {
            return Some(Self { parts: vec![part(day, weekday, Vec::new())?], has_fixed_time });
        }
        let needs_both = weekday.starts_with('+') || matches!(weekday, "*" | "?");
        let mut parts = vec![part("*", if needs_both { weekday } else { "*" }, before_last)?];
        let other_days: Vec<_> = day.split(',').filter(|item| days_before_last(item).is_none()).collect();
        if !other_days.is_empty() {
            parts.push(part(&other_days.join(","), weekday, Vec::new())?);
        } else if !needs_both {
            parts.push(part("*", weekday, Vec::new())?);
        }
        Some(Self { parts, has_fixed_time })
    }

    /// Whether it fires exactly once for each local time, whatever daylight saving does.
    pub(crate) fn has_fixed_time(&self) -> bool {
        self.has_fixed_time
    }

    /// The latest firing at or before `now`.
    pub(crate) fn latest(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        self.parts.iter().filter_map(|part| part.find(now, zone, Direction::Backward)).max()
    }

    /// The first firing after `now`.
    pub(crate) fn next(&self, now: Timestamp, zone: &TimeZone) -> Option<Timestamp> {
        self.parts.iter().filter_map(|part| part.find(now, zone, Direction::Forward)).min()
    }

    /// Returns the shortest time between two firings, if it fired on every day. It is at most a day.
    pub(crate) fn shortest_gap(&self) -> Option<Duration> {
        // The parts differ only in their days.
        let pattern = &self.parts.first()?.cron.pattern;
        let seconds: Vec<u32> = (0..60).filter(|it| pattern.second_match(*it).unwrap_or(false)).collect();
        let minutes: Vec<u32> = (0..60).filter(|it| pattern.minute_match(*it).unwrap_or(false)).collect();
        let hours: Vec<u32> = (0..24).filter(|it| pattern.hour_match(*it).unwrap_or(false)).collect();
        let mut shortest = DAY;
        // The time from the first to the last firing within one value of the field.
        let mut span = 0;
        for (values, unit) in [(seconds, 1), (minutes, 60), (hours, 3600)] {
            for pair in values.windows(2) {
                shortest = shortest.min(u64::from(pair[1] - pair[0]) * unit - span);
            }
            span += u64::from(values.last()? - values.first()?) * unit;
        }
        Some(Duration::from_secs(shortest.min(DAY - span)))
    }

    /// Says in English when it fires.
    pub(crate) fn in_words(&self) -> String {
        let words = |part: &Part| {
            let when = part.cron.describe().trim_end_matches('.').replace("At every", "Every");
            let counts: Vec<_> = part.before_last.iter().map(i8::to_string).collect();
            if counts.is_empty() {
                return when;
            }
            let unit = if part.before_last == [1] { "day" } else { "days" };
            format!("{when}, {} {unit} before the last day of the month", counts.join(" or "))
        };
        self.parts.iter().map(words).collect::<Vec<_>>().join("; ")
    }
}

impl Part {
    fn find(&self, now: Timestamp, zone: &TimeZone, direction: Direction) -> Option<Timestamp> {
        let is_forward = matches!(direction, Direction::Forward);
        let mut from = whole_second(now);
        for _ in 0..MAX_DAYS_TRIED {
            let local = from.to_zoned_datetime(zone.clone());
            let found = if is_forward {
                self.cron.find_next_occurrence(&local, false)
            } else {
                self.cron.find_previous_occurrence(&local, true)
            };
            let found = found.ok()?;
            let date = found.date();
            if self.before_last.is_empty() || self.before_last.contains(&(date.days_in_month() - date.day()))
            {
                return Some(found.timestamp());
            }
            let boundary = if is_forward { date.tomorrow().ok()? } else { date };
            let midnight = zone.to_timestamp(boundary.to_datetime(Time::midnight())).ok()?;
            from = Timestamp::from_second(midnight.as_second() - 1).ok()?;
        }
        None
    }
}

/// Parses a day such as `L-3`.
fn days_before_last(item: &str) -> Option<i8> {
    item.strip_prefix(['L', 'l'])?.strip_prefix('-')?.parse().ok().filter(|count| (1..=30).contains(count))
}

/// Rewrites what only some crons accept into what every version of Leasehold reads: `0/5` in five fields, whole names
/// such as `monday`, and a seventh field for any year.
pub(crate) fn in_standard_form(expression: &str) -> String {
    let mut fields: Vec<_> = expression.split_whitespace().collect();
    if fields.len() == 7 && fields[6] == "*" {
        fields.pop();
    }
    let last_values: &[u8] = if fields.len() == 5 { &[59, 23, 31, 12, 7] } else { &[] };
    let item = |item: &str, last: Option<&u8>| {
        let item: String = item.split_inclusive(['-', '/', '#', '+']).map(abbreviated).collect();
        match item.split_once('/').zip(last) {
            Some(((first, step), last))
                if !first.is_empty() && first.chars().all(|c| c.is_ascii_alphanumeric()) =>
            {
                format!("{first}-{last}/{step}")
            }
            _ => item,
        }
    };
    let field = |(index, field): (usize, &&str)| {
        field.split(',').map(|text| item(text, last_values.get(index))).collect::<Vec<_>>().join(",")
    };
    fields.iter().enumerate().map(field).collect::<Vec<_>>().join(" ")
}

/// Shortens the whole name of a month or a weekday. A separator may follow it.
fn abbreviated(text: &str) -> String {
    let name = text.trim_end_matches(|c: char| !c.is_ascii_alphabetic());
    let mut names = MONTH_NAMES.split(' ').chain(DAY_NAMES.split(' '));
    if names.any(|known| known.eq_ignore_ascii_case(name)) {
        [&name[..3], &text[name.len()..]].concat()
    } else {
        text.to_owned()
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

/// What to do about `@reboot` as a period or a schedule.
pub(crate) const REBOOT_ADVICE: &str = "only a line of leasehold cron can have it; in a program, do the work at the start, \
    or under a leader election if one host is enough";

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
    if expression.len() > MAX_BYTES {
        return Fault {
            problem: format!("it has {} bytes, and the limit is {MAX_BYTES}", expression.len()),
            advice: "write ranges or steps instead of lists, or split it into two schedules".to_owned(),
        };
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
