//! `leasehold cron --check`: prints the jobs of a crontab and their next firings.

use leasehold::Clock;
use leasehold_query::json::{self, Time, V1, Version};
use schemars::JsonSchema;
use serde::Serialize;

use super::table::Entry;
use crate::output::printer::{Printer, print};
use crate::output::table::columns;

const FIRINGS_SHOWN: usize = 3;

/// One job of a crontab.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CronOutput {
    v: Version,
    /// The number of its line.
    line: usize,
    /// Its lock, without the namespace.
    name: String,
    /// When it fires, as a cron expression.
    schedule: String,
    /// The time zone of the schedule.
    tz: String,
    /// The period or key for which it succeeds once.
    once: String,
    /// Its next three firings.
    next: Vec<Time>,
}

pub(super) fn print_table(entries: &[Entry], printer: Printer) {
    let now = Clock::system().wall_micros();
    let mut rows = Vec::new();
    for entry in entries {
        let firings = &entry.job.firings;
        let next: Vec<_> = firings.all_after(now).take(FIRINGS_SHOWN).collect();
        let output = CronOutput {
            v: V1,
            line: entry.line,
            name: entry.job.name.to_string(),
            schedule: firings.as_period().period().to_string(),
            tz: firings.zone().to_string(),
            once: entry.job.settings.once.iter().map(|once| once.spec.period().to_string()).collect(),
            next: next.iter().copied().filter_map(Time::from_micros).collect(),
        };
        if printer.json {
            print(&json::line(&output));
        } else {
            let CronOutput { name, schedule, tz, once, .. } = output;
            let once = if once == schedule { "each firing".to_owned() } else { once };
            let next: Vec<_> = next.into_iter().map(|time| firings.format(time)).collect();
            rows.push([name, schedule, tz, once, next.join(", ")]);
        }
    }
    if printer.level >= 0 {
        print(&columns(["NAME", "SCHEDULE", "ZONE", "ONCE", "NEXT"], rows));
    }
}
