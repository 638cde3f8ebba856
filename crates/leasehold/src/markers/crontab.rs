//! Simulates a crontab schedule against a period, to find runs that would be skipped by accident.

use std::time::Duration;

use jiff::Timestamp;

use crate::config::period::cron::{Schedule, expand_keyword};
use crate::config::period::{Period, Zone, format_in, timestamp};

const YEAR_SECONDS: i64 = 366 * 86_400;
/// Enough for a year of hourly firings.
const MAX_FIRINGS: usize = 9000;

/// Simulates a year of `schedule`, which fires in `cron_zone`, against a period in `zone`. Returns the local
/// time of the first firing that is skipped by accident. A skip counts as accidental if no run falls in its
/// period on cron's clock, or if at least nine in ten firings run.
///
/// A schedule that fires several times per period, to retry a failed job, is not reported.
#[must_use]
pub fn first_skipped_firing(
    (schedule, cron_zone): (&str, &Zone),
    (period, zone): (&Period, &Zone),
    keep: Option<Duration>,
    from_micros: u64,
) -> Option<String> {
    let schedule = Schedule::parse(expand_keyword(schedule))?;
    let from = timestamp(from_micros);
    let clock = &cron_zone.rules;
    let keep = keep.and_then(|keep| i64::try_from(keep.as_secs()).ok()).unwrap_or(i64::MAX);
    // Starting in the past catches a skip of the very next firing.
    let times = std::iter::successors(schedule.latest(from, clock), |time| schedule.next(*time, clock))
        .take_while(|time| time.as_second() - from.as_second() <= YEAR_SECONDS)
        .take(MAX_FIRINGS);
    let mut last_run: Option<(Timestamp, String)> = None;
    let mut firings = Vec::new();
    for time in times {
        let slot = period.slot_at(time, zone);
        let skipped = last_run
            .as_ref()
            .is_some_and(|(at, done)| *done == slot && time.as_second() - at.as_second() < keep);
        if !skipped {
            last_run = Some((time, slot));
        }
        firings.push(Firing { time, skipped, local_slot: period.slot_at(time, cron_zone) });
    }
    let skips = firings.iter().filter(|firing| firing.skipped).count();
    let first = if skips * 10 <= firings.len() {
        firings.iter().find(|firing| firing.skipped)
    } else {
        let mut periods = firings.chunk_by(|a, b| a.local_slot == b.local_slot);
        // The last period may be incomplete.
        periods.next_back();
        periods.find(|period| period.iter().all(|firing| firing.skipped)).and_then(<[Firing]>::first)
    };
    first.map(|firing| format_in(clock, firing.time, "%Y-%m-%d %H:%M"))
}

struct Firing {
    time: Timestamp,
    skipped: bool,
    local_slot: String,
}
