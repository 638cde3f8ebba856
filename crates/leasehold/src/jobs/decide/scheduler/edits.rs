//! What an edit means: which line carries on for another, which schedules end, and which jobs retire.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::line::ScheduledJob;
use crate::history::{EndedRun, micros};
use crate::jobs::decide::timetable::Timetable;
use crate::jobs::facts::crontabs::{Lines, Load, Versions};
use crate::jobs::facts::definition::Definition;
use crate::jobs::facts::entry::Entry;
use crate::jobs::facts::schedules::EndReason;

/// The longest that a rolling restart is expected to take.
const ROLLOUT: Duration = Duration::from_secs(86_400);

/// Returns whether the `new` schedule of a job carries on where its `old` one was. It does if the latest firing is the same
/// work for both, as on a Monday for `0 2 * * *` and `0 2 * * MON-FRI`.
pub(crate) fn carries_on(old: &ScheduledJob, new: &ScheduledJob, now: u64) -> bool {
    if !old.siblings.is_empty() || !new.siblings.is_empty() {
        return false;
    }
    let period =
        |job: &ScheduledJob| job.settings.once.as_ref().map(|once| (once.spec.text(), once.zone.clone()));
    let is_same_work = (old.task.is_some() && new.task.is_some()) || period(old) == period(new);
    is_same_work && old.firings.around(now).start == new.firings.around(now).start
}

/// Returns whether a scheduler that starts takes the other schedules of its job for the ones that it replaces. Its own has
/// been in force for this long.
///
/// Two programs may share a job's name for good, so only a recent schedule counts as an edit. A named crontab need not
/// guess, because the store has its earlier versions.
pub(crate) fn replaces_others(job: &ScheduledJob, in_force_for: Duration) -> bool {
    let is_in_named_crontab = job.line.as_ref().is_some_and(|line| line.crontab.is_some());
    !is_in_named_crontab && in_force_for < ROLLOUT
}

/// Returns whether the list of jobs expects none of the `new` definition's firings until now. A job that ran at 02:00 is not
/// due because its time is moved to 03:00 at noon. One that has left work undone stays due.
pub(crate) fn counts_from_now(known: &Entry, new: &Definition, now: u64) -> bool {
    let Some(old) = &known.definition else { return false };
    let Some(once) = old.schedule() else { return false };
    if new.keeps_period_of(old) && new.tz == old.tz {
        return false;
    }
    let ago = known.succeeded.as_ref().map(EndedRun::started_ago).or(known.first_seen).unwrap_or_default();
    let due = Timetable::new(once, Some(old)).next_period(old.due_after(now.saturating_sub(micros(ago))));
    due.is_some_and(|due| due > now)
}

/// The loads of a crontab, as a scheduler with one of its versions judges them.
#[derive(Debug, Default)]
pub(crate) struct JudgedLoads {
    /// The scheduler's own version has replaced these, and nobody runs them.
    pub(crate) replaced: Vec<Load>,
    /// Their lines still count.
    pub(crate) current: Vec<Load>,
    /// A newer load has the same version.
    pub(crate) repeated: Vec<Load>,
    /// Whether any scheduler has a removed line that may still start.
    pub(crate) has_leaving_lines: bool,
}

/// A version that was loaded after the scheduler's `own` is never replaced: if its hosts die, its jobs must be missed.
pub(crate) fn judge(versions: Versions, own: &str) -> JudgedLoads {
    let has_leaving_lines = versions.heartbeats.iter().any(|heartbeat| heartbeat.has_leaving_lines);
    let mut judged = JudgedLoads { has_leaving_lines, ..JudgedLoads::default() };
    let mut newer = BTreeSet::new();
    for load in versions.loads {
        let is_running = versions.heartbeats.iter().any(|heartbeat| heartbeat.version == load.version);
        let is_older_than_own = newer.contains(own);
        if !newer.insert(load.version.clone()) {
            judged.repeated.push(load);
        } else if is_older_than_own && !is_running {
            judged.replaced.push(load);
        } else {
            judged.current.push(load);
        }
    }
    judged
}

/// What becomes of a job that has lost lines.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Departure {
    /// The schedules that end.
    pub(crate) schedules: Vec<String>,
    pub(crate) end: EndReason,
    pub(crate) retires: bool,
}

/// Returns the jobs whose `former` lines are not all among the `current` ones.
pub(crate) fn departures(former: &Lines, current: &Lines, may_retire: bool) -> BTreeMap<String, Departure> {
    let current_jobs: BTreeSet<_> = current.iter().map(|line| &line.job).collect();
    let current_schedules: BTreeSet<_> = current.iter().map(|line| (&line.job, &line.schedule)).collect();
    let mut departures = BTreeMap::new();
    for line in former {
        if current_schedules.contains(&(&line.job, &line.schedule)) {
            continue;
        }
        let end = if current_jobs.contains(&line.job) { EndReason::Replaced } else { EndReason::Removed };
        let retires = may_retire && line.is_generated && end == EndReason::Removed;
        let departure = Departure { schedules: Vec::new(), end, retires };
        departures.entry(line.job.clone()).or_insert(departure).schedules.push(line.schedule.clone());
    }
    departures
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::facts::crontabs::{Heartbeat, StoredLine};

    #[test]
    fn only_an_older_version_that_nobody_runs_is_replaced() {
        // Each digit is a version. The loads are newest first, and the scheduler has version 2.
        for (situation, loads, running, replaced) in [
            ("a deployment is complete", "21", "2", "1"),
            ("it is under way", "21", "21", ""),
            ("the hosts of a newer version have died", "32", "2", ""),
            ("a rollback", "232", "2", "3"),
            ("a rollback whose hosts have died", "121", "2", ""),
            ("the store has lost the scheduler's load", "1", "2", ""),
        ] {
            let load = |version: char| Load { version: version.into(), ..Load::default() };
            let heartbeat = |version: char| Heartbeat { version: version.into(), ..Heartbeat::default() };
            let versions = Versions {
                loads: loads.chars().map(load).collect(),
                heartbeats: running.chars().map(heartbeat).collect(),
            };
            let found: String = judge(versions, "2").replaced.into_iter().map(|load| load.version).collect();
            assert_eq!(found, replaced, "{situation}");
        }
    }

    #[test]
    fn only_a_generated_name_without_a_line_retires() {
        let line = |job: &str, schedule: &str| StoredLine {
            job: job.to_owned(),
            schedule: schedule.to_owned(),
            is_generated: job.starts_with("app:"),
        };
        let former = ["app:kept", "app:moved", "app:removed", "named"].map(|job| line(job, "daily")).into();
        let current = [line("app:kept", "daily"), line("app:moved", "hourly")].into();
        let found = departures(&former, &current, true);
        let found: Vec<_> = found.iter().map(|(job, it)| (job.as_str(), it.end, it.retires)).collect();
        assert_eq!(
            found,
            [
                ("app:moved", EndReason::Replaced, false),
                ("app:removed", EndReason::Removed, true),
                ("named", EndReason::Removed, false)
            ]
        );
        assert!(departures(&former, &current, false).values().all(|departure| !departure.retires));
    }
}
