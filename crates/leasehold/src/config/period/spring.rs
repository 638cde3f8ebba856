//! Translates the cron dialect of Spring's `@Scheduled`, and the numbered weekdays of Quartz, into the six fields that a
//! period accepts.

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

/// Returns six fields that fire on every day that the numbered weekdays mean in Spring or in Quartz.
pub(crate) fn with_both_numberings(expression: &str) -> Option<String> {
    let expression = expression.to_ascii_uppercase();
    let fields: Vec<_> = expression.split_whitespace().collect();
    let (weekdays, others) = fields.split_last()?;
    let in_spring = weekdays.split(',').map(by_name).collect::<Option<Vec<_>>>();
    let in_quartz = weekdays.split(',').map(|item| by_name(&renumbered(item)?)).collect::<Option<Vec<_>>>();
    let mut days = Vec::new();
    for day in in_spring.iter().chain(&in_quartz).flatten().flat_map(|item| item.split(',')) {
        if !days.contains(&day) {
            days.push(day);
        }
    }
    (!days.is_empty()).then(|| format!("{} {}", others.join(" "), days.join(",")))
}

/// Gives an item of Quartz's list of weekdays, in which Sunday is 1, the numbers of Spring.
fn renumbered(item: &str) -> Option<String> {
    let (days, suffix) = item.split_at(item.find(['/', '#', 'L']).unwrap_or(item.len()));
    let earlier = |day: &str| match day.parse::<usize>() {
        Ok(number) => number.checked_sub(1).filter(|number| *number < SUNDAY),
        Err(_) => number(day).map(|number| number % SUNDAY),
    };
    let days = match days.split_once('-') {
        Some((first, last)) => format!("{}-{}", earlier(first)?, earlier(last)?),
        None if days == "*" => "0-6".to_owned(),
        None if suffix.starts_with('/') => format!("{}-6", earlier(days)?),
        None => earlier(days)?.to_string(),
    };
    Some(days + suffix)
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
    fn numbered_weekdays_mean_the_days_of_both_numberings() {
        for (weekdays, expected) in [
            ("1", Some("MON,SUN")),
            ("1-5", Some("MON,TUE,WED,THU,FRI,SUN")),
            ("0", Some("SUN")),
            ("7", Some("SUN,SAT")),
            ("*/3", Some("MON,THU,SUN,WED,SAT")),
            ("2/3", Some("TUE,FRI,MON,THU")),
            ("6L", Some("SATL,FRIL")),
            ("2#1,fri", Some("TUE#1,FRI,MON#1")),
            ("8", None),
        ] {
            let expected = expected.map(|days| format!("0 0 2 ? * {days}"));
            assert_eq!(with_both_numberings(&format!("0 0 2 ? * {weekdays}")), expected, "{weekdays}");
        }
    }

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
