//! The spellings of a duration that are periods.
//!
//! Any other text is a key, and a marker is stored under it. So this grammar must never change: if a text changed sides,
//! its job would miss its marker and run again.

use std::time::Duration;

use crate::config::parse_duration;

/// Parses `0`, short units in lower case such as `1h30m`, and ISO 8601 without weeks, such as `P1DT2H`.
pub(super) fn parse_compact(text: &str) -> Option<Duration> {
    let is_compact = match text.strip_prefix(['P', 'p']) {
        Some(iso) => {
            let iso = iso.to_ascii_lowercase();
            let (date, time) = iso.split_once('t').unwrap_or((&iso, ""));
            has_only_units(date, &["d"]) && has_only_units(time, &["h", "m", "s"])
        }
        None => text == "0" || has_only_units(text, &["d", "h", "m", "s", "ms"]),
    };
    if !is_compact {
        return None;
    }
    parse_duration(&without_padding(text)).ok()
}

/// Returns whether the text has only numbers and these units, and a fraction only in its last number.
fn has_only_units(text: &str, units: &[&str]) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    if let Some((_, fraction)) = text.split_once('.')
        && fraction.trim_start_matches(is_digit).contains(is_digit)
    {
        return false;
    }
    let mut words = text.split(|c: char| is_digit(c) || c == '.');
    words.all(|word| word.is_empty() || units.contains(&word))
}

/// Shortens leading zeros, because a period may have any number of them and jiff limits the digits. Two remain, so that
/// the key `00` does not become `0`.
fn without_padding(text: &str) -> String {
    let mut short = String::new();
    for mut term in text.split_inclusive(|c: char| c.is_ascii_alphabetic()) {
        while term.starts_with("000") {
            term = &term[1..];
        }
        short.push_str(term);
    }
    short
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::Period;

    #[test]
    fn compact_spellings_are_periods() {
        for (text, millis) in [
            ("90s", 90_000),
            ("1d2h3m4s5ms", 93_784_005),
            ("1000ms", 1000),
            ("1.5d", 129_600_000),
            ("1h1.5m", 3_690_000),
            ("1.000000000s", 1000),
            ("0000000000000000000000015m", 900_000),
            ("36600d", 3_162_240_000_000),
            ("PT2M", 120_000),
            ("pt2m", 120_000),
            ("P1D", 86_400_000),
            ("P1.5DT0.5H", 131_400_000),
        ] {
            assert_eq!(
                text.parse::<Period>().unwrap(),
                Period::Every(Duration::from_millis(millis)),
                "{text}"
            );
        }
    }

    #[test]
    fn other_spellings_are_keys() {
        let durations = [
            "30S", "24H", "1h 30m", "1h,30m", "2 m", "1w2d", "1.5w", "1.5hours", "1.5d2h", "+5s", "1s5us",
            "P1W", "P0M1D",
        ];
        let others = [
            "90",
            "00",
            "1m1h",
            "1m1m",
            "1.5h2m",
            "1,5h",
            "1.h",
            ".5s",
            "1.0000000000s",
            "36601d",
            "-5s",
            "5s ago",
            "02:00:00",
            "1mo",
            "1y",
            "P",
            "PT",
            "P1DT",
            "P2M",
            "PT5MS",
            "PT1,5H",
        ];
        for key in durations {
            assert!(super::parse_duration(key).is_ok(), "{key}");
        }
        for key in durations.into_iter().chain(others) {
            assert_eq!(key.parse::<Period>().unwrap(), Period::Text(key.to_owned()));
        }
    }
}
