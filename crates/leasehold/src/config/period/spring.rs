//! Translates the cron dialect of Spring's `@Scheduled` into the six fields that a period accepts.

const WEEKDAYS: [&str; 7] = ["MON", "TUE", "WED", "THU", "FRI", "SAT", "SUN"];
const SUNDAY: usize = 7;

/// Expands a macro, and writes the weekdays by name. Returns `None` if that fails; the other fields are not checked.
pub(crate) fn translate(expression: &str) -> Option<String> {
    let expression = expression.trim().to_ascii_uppercase();
    let expanded = match expression.as_str() {
        "@YEARLY" | "@ANNUALLY" => "0 0 0 1 1 *",
        "@MONTHLY" => "0 0 0 1 * *",
        "@WEEKLY" => "0 0 0 * * 0",
        "@DAILY" | "@MIDNIGHT" => "0 0 0 * * *",
        "@HOURLY" => "0 0 * * * *",
        fields => fields,
    };
    let fields: Vec<_> = expanded.split_whitespace().collect();
    let [second, minute, hour, day, month, weekdays] = fields[..] else { return None };
    let weekdays = weekdays.split(',').map(by_name).collect::<Option<Vec<_>>>()?.join(",");
    // In Spring, a day must match both fields.
    let is_restricted = |field: &str| !matches!(field, "*" | "?");
    let both = if is_restricted(day) && is_restricted(&weekdays) { "+" } else { "" };
    Some(format!("{second} {minute} {hour} {day} {month} {both}{weekdays}"))
}

/// Rewrites one item of the list of weekdays, such as `1-5`, `*/2`, `5L` or `5#2`.
fn by_name(item: &str) -> Option<String> {
    if matches!(item, "*" | "?") {
        return Some(item.to_owned());
    }
    if let Some((day, week)) = item.split_once('#') {
        return Some(format!("{}#{week}", name(number(day)?)));
    }
    if let Some(day) = item.strip_suffix('L') {
        return Some(format!("{}L", name(number(day)?)));
    }
    let (range, step) = match item.split_once('/') {
        Some((range, step)) => (range, Some(step.parse().ok().filter(|step: &usize| *step > 0)?)),
        None => (item, None),
    };
    let days = match range.split_once('-') {
        Some((first, last)) if number(first)? == number(last)? => number(first)?..=number(last)?,
        // A range may start on Sunday, whichever number it has.
        Some((first, last)) => number(first)? % SUNDAY..=number(last)?,
        None if range == "*" => 1..=SUNDAY,
        None if step.is_some() => number(range)?..=SUNDAY,
        None => number(range)?..=number(range)?,
    };
    let names: Vec<_> = days.step_by(step.unwrap_or(1)).map(name).collect();
    (!names.is_empty()).then(|| names.join(","))
}

/// Parses a weekday. Monday is 1, and Sunday is 0 or 7.
fn number(day: &str) -> Option<usize> {
    let by_name = WEEKDAYS.iter().position(|name| *name == day).map(|index| index + 1);
    by_name.or_else(|| day.parse().ok().filter(|number| *number <= SUNDAY))
}

fn name(number: usize) -> &'static str {
    WEEKDAYS[(number + SUNDAY - 1) % SUNDAY]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weekdays_are_written_by_name() {
        for (spring, expected) in [
            ("0 0 2 * * 1", Some("0 0 2 * * MON")),
            ("0 0 2 ? * 0,6", Some("0 0 2 ? * SUN,SAT")),
            ("0 0 2 * * 7-2", Some("0 0 2 * * SUN,MON,TUE")),
            ("0 0 2 * * */2", Some("0 0 2 * * MON,WED,FRI,SUN")),
            ("0 0 2 ? * 5L", Some("0 0 2 ? * FRIL")),
            ("0 0 2 ? * fri#2", Some("0 0 2 ? * FRI#2")),
            ("0 0 2 * * SUN-7", Some("0 0 2 * * SUN")),
            ("0 0 2 8-14 * 1", Some("0 0 2 8-14 * +MON")),
            ("0 0 2 8-14 * 1,2", Some("0 0 2 8-14 * +MON,TUE")),
            (" @weekly ", Some("0 0 0 * * SUN")),
            ("0 0 2 * * 8", None),
            ("0 0 2 * * 5-2", None),
            ("0 2 * * *", None),
        ] {
            assert_eq!(translate(spring).as_deref(), expected, "{spring}");
        }
    }
}
