//! Checks the time fields of a crontab line.

use super::{Problem, problem};

const KEYWORDS: [&str; 8] =
    ["@reboot", "@yearly", "@annually", "@monthly", "@weekly", "@daily", "@midnight", "@hourly"];
/// Each field's name, lowest and highest number, and accepted words.
const FIELDS: [(&str, u32, u32, &str); 5] = [
    ("minute", 0, 59, ""),
    ("hour", 0, 23, ""),
    ("day of the month", 1, 31, ""),
    ("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    ("day of the week", 0, 7, "sun mon tue wed thu fri sat"),
];

/// Returns a problem if cron would reject the schedule.
pub(super) fn check(schedule: &str) -> Option<Problem> {
    // In cronie, a leading dash turns off logging.
    let schedule = schedule.strip_prefix('-').unwrap_or(schedule);
    let rejected = |what: String| format!("{what}, so cron ignores the line or the whole file");
    if schedule.starts_with('@') {
        return (!KEYWORDS.contains(&schedule)).then(|| {
            problem(
                rejected(format!("{schedule} is not a schedule")),
                format!("write one of {}", KEYWORDS.join(", ")),
            )
        });
    }
    schedule.split_whitespace().zip(FIELDS).find_map(|(field, (name, min, max, words))| {
        let is_value = |text: &str| {
            text.parse().is_ok_and(|number: u32| (min..=max).contains(&number))
                || words.split_whitespace().any(|word| text.to_ascii_lowercase().starts_with(word))
        };
        let is_valid = |item: &str| {
            let (range, step) = item.split_once('/').unwrap_or((item, "1"));
            // In cronie, `~` picks a random value, and its bounds are optional.
            let is_bound = |text: &str| is_value(text) || (text.is_empty() && range.contains('~'));
            step.parse().is_ok_and(|step: u32| step > 0)
                && (range == "*" || range.splitn(2, ['-', '~']).all(is_bound))
        };
        (!field.split(',').all(is_valid)).then(|| {
            problem(
                rejected(format!("{field} is not a valid {name}")),
                format!("write {min} to {max}, a range, a list or *"),
            )
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_what_cron_accepts() {
        for good in
            ["@reboot", "*/5 0-23/2 1,15 JAN-jun mon-fri", "59 23 31 12 7", "~ 1~5 * * Sunday", "-0 2 * * *"]
        {
            assert!(check(good).is_none(), "{good}");
        }
        for bad in
            ["@dayly", "61 2 * * *", "0 24 * * *", "0 0 0 * *", "*/0 * * * *", "0 0 * * root", "1, * * * *"]
        {
            assert!(check(bad).is_some(), "{bad}");
        }
    }
}
