//! Human-readable formats for durations, times, paths and command lines.

use std::ffi::OsStr;
use std::time::Duration;

use jiff::Timestamp;
use leasehold::config::redact;
pub use leasehold::history::{host_of, micros, millis, utc};
use leasehold::shell;

/// Formats a measured duration: `0.4s`, `12s`, `3m12s`, `29h05m`, `5d03h`.
pub fn humanize(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        // Round down, so that 9.96 s does not become `10.0s`.
        0..10 => format!("{}.{}s", seconds, duration.subsec_millis() / 100),
        10..60 => format!("{seconds}s"),
        60..3600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        3600..360_000 => format!("{}h{:02}m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{}d{:02}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats a duration in clock style: `0:14`, `3:12`, `2:10:00`.
pub fn hms(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let hours = seconds / 3600;
    let minutes = seconds % 3600 / 60;
    let seconds = seconds % 60;
    if hours == 0 { format!("{minutes}:{seconds:02}") } else { format!("{hours}:{minutes:02}:{seconds:02}") }
}

/// Formats a UTC time to the second: `2025-06-03 16:10:05Z`.
pub fn utc_seconds(micros: u64) -> Option<String> {
    let seconds = i64::try_from(micros / 1_000_000).ok()?;
    Timestamp::from_second(seconds).ok().map(|time| time.strftime("%Y-%m-%d %H:%M:%SZ").to_string())
}

/// Formats a UTC time to the minute: `2025-06-03 16:10Z`.
pub fn utc_minutes(micros: u64) -> Option<String> {
    let seconds = i64::try_from(micros / 1_000_000).ok()?;
    Timestamp::from_second(seconds).ok().map(|time| time.strftime("%Y-%m-%d %H:%MZ").to_string())
}

/// Parses a time such as `2025-06-03T16:10:05Z` or `2025-06-03T16:10Z` as wall-clock microseconds.
pub fn parse_utc(text: &str) -> Option<u64> {
    u64::try_from(text.parse::<Timestamp>().ok()?.as_microsecond()).ok()
}

/// Parses the date of an HTTP header, such as `Tue, 03 Jun 2025 16:10:00 GMT`, as wall-clock microseconds.
pub fn parse_http_date(text: &str) -> Option<u64> {
    let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
    u64::try_from(time.as_microsecond()).ok()
}

/// Formats an age: `just now`, `9 minutes ago`, `yesterday`.
pub fn ago(age: Duration) -> String {
    let minutes = age.as_secs() / 60;
    let (number, unit) = match minutes {
        0 => return "just now".to_owned(),
        1..60 => (minutes, "minute"),
        60..1440 => (minutes / 60, "hour"),
        1440..2880 => return "yesterday".to_owned(),
        _ => (minutes / 1440, "day"),
    };
    format!("{number} {unit}{} ago", if number == 1 { "" } else { "s" })
}

/// Formats the UTC time of day to the millisecond.
pub fn time_of_day(micros: u64) -> Option<String> {
    let millis = i64::try_from(micros / 1000).ok()?;
    Timestamp::from_millisecond(millis).ok().map(|time| time.strftime("%H:%M:%S%.3f").to_string())
}

/// Formats a store for display. A SQLite store is shown as its path, with `~` for the home directory.
pub fn store(url: &str) -> String {
    let Some(path) = url.strip_prefix("sqlite:") else { return url.to_owned() };
    let home = std::env::var("HOME").ok().filter(|home| home.len() > 1);
    match home.and_then(|home| path.strip_prefix(&home)?.strip_prefix('/').map(str::to_owned)) {
        Some(rest) => format!("~/{rest}"),
        None => path.to_owned(),
    }
}

/// Shell-quotes a word if necessary.
pub fn quoted(word: &OsStr) -> String {
    shell::quoted(&word.to_string_lossy())
}

/// Formats a command line. Redacts URL passwords, because the text ends up in mails and logs.
pub fn command_line<'a>(words: impl IntoIterator<Item = &'a OsStr>) -> String {
    let shown = |word: &OsStr| quoted(redact(&word.to_string_lossy()).as_ref());
    words.into_iter().map(shown).collect::<Vec<_>>().join(" ")
}

/// Replaces control characters with `?`, so that untrusted text cannot control the terminal.
pub fn sanitize(text: &str) -> String {
    text.chars().map(|c| if c.is_control() { '?' } else { c }).collect()
}

/// Like [`sanitize`], but keeps newlines and tabs. Every message and all data pass through this when printed.
pub fn sanitize_lines(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && !matches!(c, '\n' | '\t') { '?' } else { c }).collect()
}

/// Formats an ordinal: `1st`, `2nd`, `3rd`, `4th`.
pub fn ordinal(number: u32) -> String {
    let ending = match (number % 10, number % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    };
    format!("{number}{ending}")
}

/// Describes an attempt other than the first: `attempt 2` or `attempt 2, takeover`.
pub fn attempt(number: u32, is_takeover: bool) -> Option<String> {
    let takeover = if is_takeover { ", takeover" } else { "" };
    (number > 1).then(|| format!("attempt {number}{takeover}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_durations_times_and_ordinals() {
        let cases = [(0.96, "0.9s"), (9.99, "9.9s"), (59.9, "59s"), (192.0, "3m12s"), (104_700.0, "29h05m")];
        for (seconds, text) in cases {
            assert_eq!(humanize(Duration::from_secs_f64(seconds)), text);
        }
        assert_eq!(humanize(Duration::from_secs(443_000)), "5d03h");
        assert_eq!(hms(Duration::from_secs(14)), "0:14");
        assert_eq!(hms(Duration::from_secs(7800)), "2:10:00");
        assert_eq!([1, 2, 3, 11, 21].map(ordinal), ["1st", "2nd", "3rd", "11th", "21st"]);
        let minutes = [0, 1, 9, 90, 1500, 2900].map(|minutes| ago(Duration::from_secs(minutes * 60)));
        assert_eq!(
            minutes,
            ["just now", "1 minute ago", "9 minutes ago", "1 hour ago", "yesterday", "2 days ago"]
        );
        assert_eq!(utc(1_748_916_000_412_345).unwrap(), "2025-06-03T02:00:00.412Z");
        assert_eq!(time_of_day(1_748_916_000_400_000).unwrap(), "02:00:00.400");
    }

    #[test]
    fn command_line_redacts_url_passwords() {
        let words = ["--store", "rediss://me:hun:t@er2@h/0", "--store=redis://:hunter2@h", "a:b@c"];
        let shown = command_line(words.map(OsStr::new));
        assert_eq!(shown, "--store 'rediss://me:***@h/0' '--store=redis://:***@h' a:b@c");
    }

    #[test]
    fn quotes_words_for_a_shell() {
        assert_eq!(command_line(["a b", "", "it's", "--x=1"].map(OsStr::new)), r"'a b' '' 'it'\''s' --x=1");
        assert_eq!(["plain", "{a,b}", "!"].map(shell::single_quoted), ["'plain'", "'{a,b}'", "'!'"]);
    }
}
