//! Parses durations such as `90s`, `1h30m` and `PT2M`.

use std::time::Duration;

use leasehold_core::store_support::durations::{UNITS, exact};
use leasehold_core::{Code, ConfigError};
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use super::error::one_line;

/// The units of the long spellings, and the words for each.
const WORDS: [(&str, u64, &[&str]); 6] = [
    ("w", 604_800_000, &["wk", "wks", "week", "weeks"]),
    ("d", 86_400_000, &["day", "days"]),
    ("h", 3_600_000, &["hr", "hrs", "hour", "hours"]),
    ("m", 60_000, &["min", "mins", "minute", "minutes"]),
    ("s", 1000, &["sec", "secs", "second", "seconds"]),
    ("ms", 1, &["msec", "msecs", "milli", "millis", "millisecond", "milliseconds"]),
];
/// Maximum accepted duration.
pub(super) const MAX_DURATION: Duration = Duration::from_secs(100 * 366 * 86_400);

/// Parses `250ms`, `90s`, `2m`, `1h30m`, `1d` or the ISO 8601 form `PT2M`. `0` needs no unit.
///
/// Also accepts weeks, unit words, upper case and spaces: `1w`, `5min`, `30S`, `1h 30m`. `5M` is rejected,
/// because it can mean minutes or months.
///
/// Other numbers without a unit are rejected as ambiguous: flock reads them as seconds and Redis as
/// milliseconds.
///
/// # Errors
///
/// Returns an error if the text is not a valid duration. The error suggests a correct form.
pub fn parse_duration(text: &str) -> Result<Duration, ConfigError> {
    let text = text.trim();
    let Some(terms) = split_terms(text) else { return parse_compact(text) };
    let mut compact = String::new();
    for (number, word) in terms {
        if word == "M" {
            return Err(invalid_duration("the unit M is ambiguous: it can mean minutes or months")
                .help("write m for minutes, or a number of days such as 30d"));
        }
        let word = word.to_ascii_lowercase();
        let unit = WORDS.iter().find(|(_, _, words)| words.contains(&word.as_str()));
        compact.push_str(number);
        compact.push_str(unit.map_or(word.as_str(), |(unit, _, _)| *unit));
    }
    within_limit(parse_units(&compact, &WORDS.map(|(unit, millis, _)| (unit, millis))))
}

/// Splits `1 hour, 30min` into numbers and unit words. Returns `None` for text of any other shape.
fn split_terms(text: &str) -> Option<Vec<(&str, &str)>> {
    let mut rest = text;
    let mut terms = Vec::new();
    loop {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let after = after.trim_start();
        let (word, after) =
            after.split_at(after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len()));
        if number.is_empty() || word.is_empty() {
            return None;
        }
        terms.push((number, word));
        if after.is_empty() {
            return Some(terms);
        }
        rest = after.strip_prefix(',').unwrap_or(after).trim_start();
    }
}

/// Parses only the short and ISO 8601 spellings. Periods try this first, because some other spellings are valid keys.
pub(super) fn parse_compact(text: &str) -> Result<Duration, ConfigError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if let Some(positive) = text.strip_prefix('-') {
        let missing = positive.starts_with(|c: char| c == '-' || c.is_ascii_alphabetic());
        return Err(if missing {
            invalid_duration("the duration is missing").help("write a duration such as 90s, 2m or 1h30m")
        } else {
            invalid_duration("a duration cannot be negative")
        });
    }
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_digit()) {
        return Err(invalid_duration(missing_unit(text)));
    }
    within_limit(match text.strip_prefix(['P', 'p']) {
        Some(iso) => parse_iso(iso),
        None => parse_units(text, &UNITS),
    })
}

fn within_limit(parsed: Option<Duration>) -> Result<Duration, ConfigError> {
    match parsed {
        Some(duration) if duration <= MAX_DURATION => Ok(duration),
        Some(_) => Err(invalid_duration("the duration is longer than 100 years")),
        None => {
            Err(invalid_duration("invalid duration")
                .help("write a duration such as 250ms, 90s, 2m, 1h30m or 1d"))
        }
    }
}

fn invalid_duration(message: impl Into<String>) -> ConfigError {
    ConfigError::new(message).code(Code::DURATION)
}

/// Returns the error message for a number without a unit.
fn missing_unit(digits: &str) -> String {
    format!("missing unit: write {digits}s, {digits}m or {digits}h")
}

/// Parses an ISO 8601 duration without its leading `P`.
fn parse_iso(text: &str) -> Option<Duration> {
    let text = text.to_ascii_lowercase();
    let (days, time) = text.split_once('t').map_or((text.as_str(), None), |(days, time)| (days, Some(time)));
    let days = if days.is_empty() { Duration::ZERO } else { parse_units(days, &UNITS[..1])? };
    match time {
        None if text.is_empty() => None,
        None => Some(days),
        Some(time) => days.checked_add(parse_units(time, &UNITS[1..4])?),
    }
}

/// Parses numbers with units, longest unit first. Only the last number may have a fraction.
fn parse_units(text: &str, mut units: &[(&str, u64)]) -> Option<Duration> {
    let mut rest = text;
    let mut sum = Duration::ZERO;
    let mut fraction_seen = false;
    while !rest.is_empty() {
        if fraction_seen {
            return None;
        }
        let number_ends = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (number, after) = rest.split_at(number_ends);
        let unit_ends = after.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(after.len());
        let (unit, after) = after.split_at(unit_ends);
        let at = units.iter().position(|(name, _)| *name == unit)?;
        let millis = units[at].1;
        units = &units[at + 1..];
        rest = after;
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        fraction_seen = number.contains('.');
        if whole.is_empty() || (fraction_seen && fraction.is_empty()) || fraction.len() > 9 {
            return None;
        }
        let whole = whole.parse::<u64>().ok()?.checked_mul(millis)?;
        sum = sum.checked_add(Duration::from_millis(whole))?;
        if fraction_seen {
            let scale = 10_u128.pow(u32::try_from(fraction.len()).ok()?);
            let nanos = u128::from(fraction.parse::<u64>().ok()?) * u128::from(millis) * 1_000_000 / scale;
            sum = sum.checked_add(Duration::from_nanos(u64::try_from(nanos).ok()?))?;
        }
    }
    if text.is_empty() { None } else { Some(sum) }
}

/// A duration in a configuration file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DurationValue(pub(super) Duration);

impl From<DurationValue> for Duration {
    fn from(value: DurationValue) -> Self {
        value.0
    }
}

impl<'de> Deserialize<'de> for DurationValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DurationVisitor)
    }
}

struct DurationVisitor;

impl Visitor<'_> for DurationVisitor {
    type Value = DurationValue;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(r#"a duration in quotes, such as "2m""#)
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<DurationValue, E> {
        parse_duration(text)
            .map(DurationValue)
            .map_err(|error| E::custom(format!("{text:?}: {}", one_line(&error))))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<DurationValue, E> {
        Err(E::custom(if number < 0 {
            "a duration cannot be negative".to_owned()
        } else {
            format!("{} (in quotes)", missing_unit(&number.to_string()))
        }))
    }
}

/// History that is younger than this is never removed because of its age.
pub(crate) const MIN_HISTORY_KEEP: Duration = Duration::from_secs(86_400);

/// Parses the age at which history is removed.
///
/// # Errors
///
/// As [`parse_duration`], and if the age is under a day.
pub fn parse_history_keep(text: &str) -> Result<Duration, ConfigError> {
    HistoryKeep::try_from(DurationValue(parse_duration(text)?)).map(Duration::from)
}

/// The value of `history_keep`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(try_from = "DurationValue")]
pub(super) struct HistoryKeep(Duration);

impl TryFrom<DurationValue> for HistoryKeep {
    type Error = ConfigError;

    fn try_from(DurationValue(keep): DurationValue) -> Result<Self, ConfigError> {
        if keep < MIN_HISTORY_KEEP {
            let error =
                ConfigError::new(format!("history is kept for at least 1d, so {} is too short", exact(keep)));
            return Err(error.code(Code::VALUE).help("to write none, use --no-history or no_history = true"));
        }
        Ok(Self(keep))
    }
}

impl From<HistoryKeep> for Duration {
    fn from(HistoryKeep(keep): HistoryKeep) -> Self {
        keep
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_round_trip() {
        for (text, millis) in [
            ("250ms", 250),
            ("90s", 90_000),
            ("2m", 120_000),
            ("1h30m", 5_400_000),
            ("1d", 86_400_000),
            ("1.5h", 5_400_000),
            ("0.25s", 250),
            ("PT2M", 120_000),
            ("P1DT0.5S", 86_400_500),
            ("P1D", 86_400_000),
            ("0", 0),
            ("0s", 0),
            ("5min", 300_000),
            ("30S", 30_000),
            ("1w", 604_800_000),
            ("1h 30m", 5_400_000),
            (" 1 Hour, 1.5 mins\r", 3_690_000),
        ] {
            let parsed = parse_duration(text).unwrap();
            assert_eq!(parsed, Duration::from_millis(millis), "{text}");
            assert_eq!(parse_duration(&exact(parsed)).unwrap(), parsed, "{text}");
        }
        assert_eq!(exact(Duration::from_millis(5_400_250)), "1h30m250ms");
        assert_eq!([26, 48].map(|hours| exact(Duration::from_secs(hours * 3600))), ["26h", "2d"]);
    }

    #[test]
    fn long_spellings_are_not_periods() {
        use crate::Period;

        for key in ["30S", "24H", "1h 30m", "2 m", "1w2d", "1.5hours"] {
            assert!(parse_duration(key).is_ok(), "{key}");
            assert_eq!(key.parse::<Period>().unwrap(), Period::Text(key.to_owned()));
        }
    }

    #[test]
    fn ambiguous_or_malformed_durations_are_rejected() {
        for bad in [
            "",
            "s",
            "2",
            "2x",
            "1 5s",
            "5M",
            "1mo",
            "1h,",
            "1h 30",
            "1min 1m",
            "1m1h",
            "1m1m",
            "-3s",
            "1.5h2m",
            "1.h",
            ".5s",
            "P",
            "PT",
            "P2M",
            "1e3s",
            "∞",
            "forever",
            "99999999999999999999s",
            "40000d",
            "200000d",
        ] {
            assert!(parse_duration(bad).is_err(), "{bad:?}");
        }
        assert_eq!(parse_duration("2").unwrap_err().message, "missing unit: write 2s, 2m or 2h");
        assert_eq!(parse_duration("30").unwrap_err().message, "missing unit: write 30s, 30m or 30h");
        assert_eq!(parse_duration("-3s").unwrap_err().message, "a duration cannot be negative");
        assert_eq!(parse_duration("--grace").unwrap_err().message, "the duration is missing");
    }
}
