//! Recognises keys that were probably meant as a schedule, such as `24H` or `weekdays`, or as a template.

use leasehold_core::ConfigError;

use super::compact::parse_compact;
use super::{KEY_FLAG_ADVICE, MISSPELT, Period, cron};
use crate::config::error::invalid;
use crate::config::{exact, parse_duration};

/// Words that name a schedule by themselves, as do the units in [`MISSPELT`].
const SCHEDULE_WORDS: &str = "hourly daily dayly nightly weekly biweekly fortnightly monthly quarterly yearly annually \
    year years quarter fortnight night morning evening midnight noon today everyday weekday weekdays workday workdays \
    weekend weekends monday tuesday wednesday thursday friday saturday sunday mondays tuesdays wednesdays thursdays \
    fridays saturdays sundays mon tue wed thu fri sat sun";
/// Units that name a schedule only after a number.
const SHORT_UNITS: [&str; 10] = ["s", "m", "h", "d", "y", "mo", "yr", "yrs", "am", "pm"];
/// The usual periods, in seconds. Any other number is more likely an id.
const USUAL_SECONDS: [u64; 10] = [60, 300, 600, 900, 1800, 3600, 21_600, 43_200, 86_400, 604_800];
const FILLERS: [&str; 8] = ["every", "each", "per", "once", "twice", "a", "an", "at"];

/// Fails if a key looks like a schedule. Its job would run once, and then be skipped for years.
pub(crate) fn refuse_schedule(key: &str) -> Result<(), ConfigError> {
    if !looks_like_schedule(key) {
        return Ok(());
    }
    if key.trim().eq_ignore_ascii_case("@reboot") {
        let advice = format!("{}.{KEY_FLAG_ADVICE}", cron::REBOOT_ADVICE);
        return Err(invalid("invalid period (a start is not a schedule)", advice));
    }
    if is_cron_like(key) {
        let cron::Fault { problem, advice } = cron::fault(key);
        return Err(invalid(format!("invalid period ({problem})"), format!("{advice}.{KEY_FLAG_ADVICE}")));
    }
    let advice = match right_spelling(key) {
        Some(period) => format!("did you mean {period}?"),
        None => {
            "write hourly, daily, weekly, monthly, a duration such as 24h, or a cron expression.".to_owned()
        }
    };
    Err(invalid("invalid period", advice + KEY_FLAG_ADVICE))
}

/// Returns the period that a key spells in another case, with other units, or after `every`.
fn right_spelling(key: &str) -> Option<String> {
    let key = key.trim().to_ascii_lowercase();
    let text = key.trim_start_matches('@').strip_prefix("every ").unwrap_or(&key);
    let spelling = match parse_duration(text) {
        Ok(length) if parse_compact(text).is_none() => exact(length),
        _ => text.to_owned(),
    };
    let is_period = spelling.parse().is_ok_and(|period| !matches!(period, Period::Text(_)));
    is_period.then_some(spelling)
}

pub(super) fn looks_like_schedule(key: &str) -> bool {
    let key = key.trim().to_ascii_lowercase();
    key.starts_with('@')
        || parse_duration(&key).is_ok()
        || is_cron_like(&key)
        || is_time_of_day(&key)
        || is_phrase(&key)
        || lacks_unit(&key)
}

/// Returns whether a key has a placeholder that nothing has filled in: `{user}`, `${user}`, `#{user.id}` or `$(date)`.
pub(crate) fn looks_like_template(key: &str) -> bool {
    let is_placeholder = |after_brace: &str| {
        let Some((inside, _)) = after_brace.split_once('}') else { return false };
        let is_expression = inside.chars().all(|c| c.is_alphanumeric() || "_.[]#!".contains(c));
        // Values have digits, as in `{4711}` or the Redis hash tag `{user7}`. The exception is the position `{0}`.
        is_expression && (inside.len() == 1 || !inside.ends_with(|c: char| c.is_ascii_digit()))
    };
    key.contains("$(") || key.split('{').skip(1).any(is_placeholder)
}

/// A cron expression that is invalid, never fires, or has the wrong number of fields.
pub(crate) fn is_cron_like(key: &str) -> bool {
    let is_field = |field: &&str| field.chars().all(|c| c.is_ascii_digit() || "*/,-?".contains(c));
    let fields: Vec<_> = key.split_whitespace().collect();
    let leading = fields.iter().copied().take_while(is_field).count();
    (leading >= 1 && key.contains('*')) || (leading >= 2 && (5..=7).contains(&fields.len()))
}

/// A usual period in seconds or milliseconds.
fn lacks_unit(key: &str) -> bool {
    let is_usual =
        |number: u64| USUAL_SECONDS.iter().any(|seconds| [*seconds, seconds * 1000].contains(&number));
    key.parse().is_ok_and(is_usual)
}

fn is_time_of_day(key: &str) -> bool {
    let is_number = |text: &str| (1..=2).contains(&text.len()) && text.chars().all(|c| c.is_ascii_digit());
    key.split_once(':').is_some_and(|(hour, minute)| is_number(hour) && is_number(minute))
}

/// Schedule words and short numbers only. A trailing number, as in `week-23`, makes an ordinary key.
fn is_phrase(key: &str) -> bool {
    let words: Vec<_> = key.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).collect();
    let has_number = key.contains(|c: char| c.is_ascii_digit());
    let names_schedule = |word: &&str| {
        MISSPELT.contains(word)
            || SCHEDULE_WORDS.split(' ').any(|known| known == *word)
            || (has_number && SHORT_UNITS.contains(word))
    };
    key.ends_with(char::is_alphabetic)
        && key.split(|c: char| !c.is_ascii_digit()).all(|number| number.len() <= 3)
        && words.iter().any(names_schedule)
        && words.iter().all(|word| names_schedule(word) || FILLERS.contains(word))
}
