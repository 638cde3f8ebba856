//! Parses and formats durations as users write them, such as `90s`, `1h30m` and `PT2M`.

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use crate::{Code, ConfigError};

/// The longest duration that [`parse_duration`] accepts.
const LONGEST: Duration = Duration::from_secs(100 * 366 * 86_400);
/// The units that [`exact`] writes, and their length in milliseconds.
const UNITS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

/// Parses `250ms`, `90s`, `2m`, `1h30m`, `1d` or the ISO 8601 form `PT2M`. `0` needs no unit.
///
/// Also accepts fractions, weeks, unit words, upper case and spaces: `1.5h`, `1w`, `5min`, `30S`, `1h 30m`. A day has
/// 24 hours. Months and years are rejected, and so is `5M`, which can mean minutes or months.
///
/// Other numbers without a unit are rejected as ambiguous: flock reads them as seconds and Redis as
/// milliseconds.
///
/// # Errors
///
/// Returns an error if the text is not a valid duration. The error suggests a correct form.
pub fn parse_duration(text: &str) -> Result<Duration, ConfigError> {
    let text = text.trim();
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    check_common_mistakes(text)?;
    match length_of(&normalize(text)) {
        Some(duration) if duration <= LONGEST => Ok(duration),
        Some(_) => Err(invalid("the duration is longer than 100 years")),
        None => Err(invalid("invalid duration").help("write a duration such as 250ms, 90s, 2m, 1h30m or 1d")),
    }
}

fn check_common_mistakes(text: &str) -> Result<(), ConfigError> {
    if let Some(rest) = text.strip_prefix('-') {
        let is_flag = rest.starts_with(|c: char| c == '-' || c.is_ascii_alphabetic());
        if is_flag {
            return Err(invalid("the duration is missing").help("write a duration such as 90s, 2m or 1h30m"));
        }
        return Err(invalid("a duration cannot be negative"));
    }
    if !text.is_empty() && text.chars().all(|c| c.is_ascii_digit()) {
        return Err(invalid(missing_unit(text)));
    }
    let is_iso = text.starts_with(['P', 'p']);
    if !is_iso && text.split(|c: char| !c.is_ascii_alphabetic()).any(|word| word == "M") {
        return Err(invalid("the unit M is ambiguous: it can mean minutes or months")
            .help("write m for minutes, or a number of days such as 30d"));
    }
    Ok(())
}

/// Returns the text in lower case, with plain spaces, and with a space after each comma. Without that space, jiff
/// would read `1,500ms` as 1.5 ms.
fn normalize(text: &str) -> String {
    let text = text.to_ascii_lowercase().replace(',', ", ");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Parses normalized text. jiff allows no fraction of a day or week, so that is parsed as one of an hour, and scaled.
fn length_of(text: &str) -> Option<Duration> {
    let Some((before, after)) = text.split_once('.') else { return parse_span(text) };
    let (fraction, rest) = after.split_at(after.find(|c: char| !c.is_ascii_digit())?);
    let hours = match rest.trim_start().chars().next() {
        Some('d') => 24,
        Some('w') => 7 * 24,
        _ => return parse_span(text),
    };
    let whole = parse_span(&format!("{before}{rest}"))?;
    Some(whole + parse_span(&format!("0.{fraction}h"))? * hours)
}

fn parse_span(text: &str) -> Option<Duration> {
    // jiff reads `02:00:00` as two hours, but the user may mean a time of day.
    if text.contains(':') {
        return None;
    }
    let span: Span = text.parse().ok()?;
    // The first step fails for months and years, and the second for a negative span.
    let signed = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    Duration::try_from(signed).ok()
}

fn invalid(message: impl Into<String>) -> ConfigError {
    ConfigError::new(message).code(Code::DURATION)
}

/// Returns the error message for a number without a unit.
#[must_use]
pub fn missing_unit(digits: &str) -> String {
    format!("missing unit: write {digits}s, {digits}m or {digits}h")
}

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
            ("1h,30m", 5_400_000),
            ("2 hours", 7_200_000),
            ("2\u{a0}hours", 7_200_000),
            ("1.5s", 1500),
            ("1.5d", 129_600_000),
            ("0.5 weeks", 302_400_000),
            ("1w1.5d", 734_400_000),
            ("P1.5D", 129_600_000),
            ("3650d", 315_360_000_000),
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
    fn ambiguous_or_malformed_durations_are_rejected() {
        for bad in [
            "",
            "s",
            "2",
            "2x",
            "1 5s",
            "5M",
            "1mo",
            "1 month",
            "1y",
            "P1Y",
            "5s ago",
            "02:00:00",
            "1,500ms",
            "1.d",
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
