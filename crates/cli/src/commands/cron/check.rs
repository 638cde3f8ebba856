//! `leasehold cron --check`: prints the jobs of a crontab and their next firings.

use leasehold::{Clock, Period};
use leasehold_query::json::{self, Time, V1, Version};
use schemars::JsonSchema;
use serde::Serialize;

use super::entry::{Crontab, Entry};
use super::name_flag;
use super::reboot::{self, RebootLine};
use super::table::Source;
use crate::output::error::Failure;
use crate::output::printer::{Printer, print};
use crate::output::table::{Shrink, fitted};

const FIRINGS_SHOWN: usize = 3;

/// One job of a crontab, or an `@reboot` line.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CronOutput {
    v: Version,
    /// The number of its line.
    line: usize,
    /// Its lock, without the namespace. An `@reboot` line has no lock, and this is its name in the log.
    name: String,
    /// When it fires, as a cron expression, as `@every` and a duration, or as `@reboot`.
    schedule: String,
    /// The same in English. Its wording may change.
    in_words: String,
    /// The time zone of the schedule. Null for `@reboot`.
    tz: Option<String>,
    /// The period or key for which it succeeds once. Null for `@reboot`.
    once: Option<String>,
    /// Its next three firings. Empty for `@reboot`.
    next: Vec<Time>,
}

/// Checks the file of the crontab with this name. Without one, it shows the names that a fleet has to retire when it gets one.
pub(super) fn run(source: &Source, name: Option<&str>, printer: Printer) -> Result<(), Failure> {
    let Crontab { entries, reboot_lines, commented_out } = source.load(name, &source.read()?, printer)?;
    let now = Clock::system().wall_micros();
    let mut rows = Vec::from_iter(entries.iter().map(|entry| Row::of_job(entry, now)));
    rows.extend(reboot_lines.iter().map(Row::of_reboot_line));
    rows.sort_by_key(|row| row.output.line);
    if !rows.is_empty() {
        print_table(rows, printer);
    } else if commented_out.is_empty() {
        return Err(source.no_job().into());
    } else {
        printer.warn(source.no_job());
    }
    if name.is_none() {
        printer.warn(name_flag::NEEDED_TO_RUN);
    }
    Ok(())
}

/// A line as JSON, and the two columns that the table words differently.
struct Row {
    output: CronOutput,
    once: String,
    next: String,
}

impl Row {
    fn of_job(entry: &Entry, now: u64) -> Self {
        let firings = &entry.job.firings;
        let next: Vec<_> = firings.all_after(now).take(FIRINGS_SHOWN).collect();
        let period = firings.as_period().period();
        let keyword = if matches!(period, Period::Every(_)) { "@every " } else { "" };
        let once: String =
            entry.job.settings.once.iter().map(|once| once.spec.period().to_string()).collect();
        let output = CronOutput {
            v: V1,
            line: entry.line,
            name: entry.job.name.to_string(),
            schedule: format!("{keyword}{period}"),
            in_words: firings.in_words(),
            tz: Some(firings.zone().to_string()),
            once: Some(once.clone()),
            next: next.iter().copied().filter_map(Time::from_micros).collect(),
        };
        let once = if once == period.to_string() { "each firing".to_owned() } else { once };
        let next: Vec<_> = next.into_iter().map(|time| firings.format(time)).collect();
        Self { output, once, next: next.join(", ") }
    }

    fn of_reboot_line(line: &RebootLine) -> Self {
        let output = CronOutput {
            v: V1,
            line: line.line,
            name: line.name.clone(),
            schedule: reboot::SCHEDULE.to_owned(),
            in_words: "At each scheduler's start, on its own host".to_owned(),
            tz: None,
            once: None,
            next: Vec::new(),
        };
        Self { output, once: "-".to_owned(), next: "-".to_owned() }
    }
}

fn print_table(lines: Vec<Row>, printer: Printer) {
    let mut rows = Vec::new();
    for Row { output, once, next } in lines {
        if printer.json {
            print(&json::line(&output));
        } else {
            let CronOutput { line, name, schedule, in_words, tz, .. } = output;
            let tz = tz.unwrap_or_else(|| "-".to_owned());
            rows.push([name, line.to_string(), schedule, tz, once, next, in_words]);
        }
    }
    if printer.level >= 0 {
        let steps = [
            Shrink::Below("IN WORDS", ""),
            Shrink::Below("NEXT", "next: "),
            Shrink::Below("ONCE", "once: "),
            Shrink::Below("ZONE", "zone: "),
            Shrink::Below("SCHEDULE", "schedule: "),
        ];
        print(&fitted(["NAME", "LINE", "SCHEDULE", "ZONE", "ONCE", "NEXT", "IN WORDS"], rows, &steps));
    }
}
