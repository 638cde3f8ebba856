//! Fuzz targets for durations, periods and configuration files. Each function panics if an invariant is
//! violated. The fuzzer and the tests below call them.

use std::path::Path;
use std::time::Duration;

use super::file::parse;
use super::period::{Period, Zone};
use super::{Wait, exact, parse_duration};

/// A password in a URL, which must never appear in an error.
const SECRET: &str = ":hunter2@";
/// The maximum duration: 100 years of 366 days.
const MAX_DURATION: Duration = Duration::from_secs(100 * 366 * 86_400);

/// Parses the first line as a duration, a wait and a period. Each must round-trip to the millisecond or be
/// rejected with a message. Optional further lines give a zone and a time, which select a slot of the period.
pub fn times(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let mut lines = text.split('\n');
    let text = lines.next().unwrap_or_default();
    match parse_duration(text) {
        Ok(duration) => {
            assert!(duration <= MAX_DURATION);
            let whole = millis(duration);
            assert_eq!(parse_duration(&exact(duration)).map_err(|error| error.message), Ok(whole));
            assert_eq!(text.parse::<Wait>().ok(), Some(Wait::For(duration)));
        }
        Err(error) => {
            assert!(!error.message.is_empty());
            assert!(text == "forever" || text.parse::<Wait>().is_err());
        }
    }
    let Ok(period) = text.parse::<Period>() else { return };
    let again = period.to_string().parse::<Period>();
    let zone = lines.next().and_then(|name| name.parse::<Zone>().ok()).unwrap_or_default();
    let at = lines.next().and_then(|micros| micros.parse::<u64>().ok()).unwrap_or(1_750_000_000_000_000);
    let slot = period.slot(at, &zone);
    assert!(!slot.is_empty() && !slot.contains(char::is_control), "{slot:?}");
    // Another host that parses the printed period must compute the same marker key.
    assert_eq!(again.map(|again| again.slot(at, &zone)).ok(), Some(slot.clone()), "{period}");
    assert!(period.keep() >= Duration::from_secs(2), "{period}");
    if let Period::Every(length) = period {
        // A change in the zone's UTC offset can lengthen a slot.
        let stretch = Duration::from_secs(if zone == Zone::default() { 0 } else { 2 * 86_400 });
        begins_before(&slot, at, length + stretch);
    }
}

fn millis(duration: Duration) -> Duration {
    Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

/// Asserts that a slot contains the time it was computed for.
fn begins_before(slot: &str, micros: u64, length: Duration) {
    let Ok(start) = slot.parse::<jiff::Timestamp>() else { panic!("{slot} is not a timestamp") };
    let Ok(at) = i64::try_from(micros / 1000) else { return };
    // All times beyond the calendar's range share one slot.
    if jiff::Timestamp::from_millisecond(at).is_ok() {
        let since = at - start.as_millisecond();
        assert!((0..=i64::MAX).contains(&since) && since as u128 <= length.as_millis(), "{slot} for {at}");
    }
}

/// Checks that a configuration file either parses or is rejected with a valid line number, and that no error
/// reveals a password.
pub fn file(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    match parse(text) {
        Ok(contents) => {
            let path = Path::new("/etc/leasehold/config.toml");
            for world_readable in [false, true] {
                if let Err(error) = contents.check(path, world_readable) {
                    assert!(error.message.starts_with("/etc/leasehold/config.toml"), "{error}");
                    hides(text, &format!("{error} {error:?}"));
                }
            }
            let options = contents.rules.iter().map(|rule| rule.options());
            for span in options
                .chain([contents.run.clone()])
                .flat_map(|options| [options.ttl, options.grace])
                .flatten()
            {
                assert!(parse_duration(&exact(span.0)).is_ok());
            }
        }
        Err(error) => {
            let lines = text.matches('\n').count() + 1;
            assert!(error.line.is_none_or(|line| (1..=lines).contains(&line)), "{:?} of {lines}", error.line);
            assert!(!error.message.is_empty() && !error.message.contains('\n'), "{:?}", error.message);
            hides(text, &format!("{} {}", error.message, error.help.unwrap_or_default()));
        }
    }
}

/// Asserts that the message omits the password, provided that the input has it only in `url` keys.
fn hides(text: &str, message: &str) {
    let mut lines = text.lines().filter(|line| line.contains(SECRET));
    let is_secret = lines.all(|line| line.trim_start().starts_with("url"));
    assert!(!is_secret || !message.contains(SECRET), "{message}");
}

#[cfg(test)]
mod tests {
    use leasehold_conformance::corpus;

    #[test]
    fn durations_and_periods_round_trip() {
        corpus::check("times", super::times);
    }

    #[test]
    fn file_errors_hide_passwords() {
        corpus::check("config", super::file);
    }
}
