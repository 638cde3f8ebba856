//! Checks which jobs the list has, and its alerts.

use super::firings::{Firing, GRACE};
use super::job::{HEARTBEAT, Job, MOMENT};
use super::retirements::{awaits_name, is_retired_by_all, may_be_retired, must_be_missed, must_be_retired};
use crate::jobs::calendar::SECOND;
use crate::jobs::fleet::crontab::is_generated;
use crate::jobs::fleet::journal::{Ending, Health, Listing, Load, Run};
use crate::jobs::stops::ALERTING_STOP;

/// How long a scheduler may take to list a job that another has retired just as it was loaded.
const RELISTING: i64 = 6 * SECOND;

pub(super) fn check(job: &Job<'_>, listing: &Listing) -> Result<(), &'static str> {
    let at = listing.at;
    let Some(health) = listing.health(job.name) else {
        return if must_be_listed(job, at) {
            Err("it is missing, although it was not retired")
        } else {
            Ok(())
        };
    };
    if must_be_retired(job, at) {
        return Err("it is still listed, although its line was removed");
    }
    if health == Health::Fine && must_be_missed(job, at) {
        return Err("it has no alert, although it has lost its schedulers");
    }
    let undone = undone_runs(job, at);
    if let Some(alerting) = undone.iter().filter(|run| run.ending == Ending::Stopped).nth(ALERTING_STOP - 1) {
        let is_waiting = alerting.to + MOMENT < at
            && !job.runs.iter().any(|run| (run.from - MOMENT..run.to + MOMENT).contains(&at));
        return if is_waiting && health != Health::Failed { Err("it hides the tenth stop") } else { Ok(()) };
    }
    // A single read takes a run whose host has died for a failure. Only `serve` waits for a takeover.
    let has_vanished = !job.plan.reader_remembers
        && health == Health::Failed
        && undone.last().is_some_and(|run| run.ending == Ending::Killed);
    if health == Health::Fine || has_vanished || was_unattended(job, at) {
        return Ok(());
    }
    if job.is_scheduled_at(at) {
        let is_true = match health {
            Health::Missed => has_returned_too_late(job, at),
            _ => has_failed_by(job, at),
        };
        return if is_true { Ok(()) } else { Err("it has an alert, although no work is missing") };
    }
    // A failure from before the removal stands until the retirement, or until a run that outlives its line succeeds.
    let removed_at = job.loads.iter().map(|(load, _)| load.to).filter(|to| *to <= at).max().unwrap_or(at);
    let has_recovered = last_success(job, at).is_some_and(|run| run.to + MOMENT >= removed_at);
    let had_failed = health == Health::Failed && has_failed_by(job, removed_at) && !has_recovered;
    if is_retired_by_all(job) && may_be_retired(job, at) && !had_failed {
        Err("it counts as missed or failed after its removal")
    } else {
        Ok(())
    }
}

/// Returns whether a firing was left undone. The checks of the firings decide whether it had to be resumed.
fn has_failed_by(job: &Job<'_>, at: i64) -> bool {
    let undone = undone_runs(job, at);
    undone.iter().any(|run| {
        let is_resumed = undone.iter().any(|later| later.firing == run.firing && later.from > run.from);
        !is_resumed && (run.to + GRACE < at || is_superseded_after_kill(job, run, at))
    })
}

fn must_be_listed(job: &Job<'_>, at: i64) -> bool {
    if !may_be_retired(job, at) {
        return job.loads.iter().any(|(load, _)| load.from + MOMENT < load.to.min(at));
    }
    job.loads.iter().any(|(first, _)| {
        let mut since = job
            .journal
            .loads
            .iter()
            .filter(|it| it.process == first.process && it.from >= first.from && it.from <= at);
        first.from + RELISTING < at
            && !awaits_name(job, first, at)
            && at <= job.journal.up_until(first.process)
            && since.all(|load| job.line(load.version).is_some())
    })
}

/// A firing whose run has died has failed once a later firing starts, because nobody takes it over any more.
fn is_superseded_after_kill(job: &Job<'_>, run: &Run, at: i64) -> bool {
    run.ending == Ending::Killed
        && job.runs.iter().any(|next| next.firing > run.firing && next.from < at + MOMENT)
}

fn last_success<'a>(job: &Job<'a>, at: i64) -> Option<&'a Run> {
    job.runs.iter().copied().rfind(|run| run.ending == Ending::Succeeded && run.to + MOMENT < at)
}

/// Returns the runs that were interrupted since the last success.
fn undone_runs<'a>(job: &Job<'a>, at: i64) -> Vec<&'a Run> {
    let since = last_success(job, at).map_or(0, |run| run.to);
    job.runs
        .iter()
        .copied()
        .filter(|run| run.ending != Ending::Succeeded && (since..=at).contains(&run.to))
        .collect()
}

/// Returns whether, since the last success, the only schedulers that have a firing were loaded too late for it.
///
/// For example, a deployment stops `0 * * * *` at 07:59:59 and starts `1 * * * *`. A rollback at 08:02 has missed 08:00.
fn has_returned_too_late(job: &Job<'_>, at: i64) -> bool {
    let since = last_success(job, at).map_or(0, |run| run.from);
    Firing::all(job).iter().any(|firing| {
        let grace_ends = firing.at + GRACE - MOMENT;
        let was_due = since < firing.at && firing.runs.is_empty() && !firing.is_from_before_its_line();
        let was_up = firing.loads().any(|(load, _)| load.overlaps(firing.at + MOMENT, grace_ends));
        let has_returned = firing.loads().any(|(load, _)| (grace_ends..=at).contains(&load.from));
        was_due && !was_up && has_returned
    })
}

/// Returns whether, since its last success, nobody has scheduled or retired the job for longer than the grace.
fn was_unattended(job: &Job<'_>, at: i64) -> bool {
    let since = last_success(job, at).map_or(0, |run| run.from);
    let mut attending: Vec<_> = job.journal.loads.iter().collect();
    attending.retain(|load| is_retired_by_all(job) || job.line(load.version).is_some());
    attending.iter().any(|last| {
        let until = last.to + GRACE - MOMENT;
        let attends = |load: &&Load| load.overlaps(last.to + 1, until) && has_acted_by(job, load, until);
        (since..at).contains(&until) && !attending.iter().any(attends)
    })
}

/// Returns whether a load has scheduled or retired the job by `time`. A written name is retired only in the second round, and so
/// is a line that another scheduler still had in the first.
fn has_acted_by(job: &Job<'_>, load: &Load, time: i64) -> bool {
    let was_in_use = job.loads.iter().any(|(old, _)| old.from <= load.from && load.from < old.to);
    job.line(load.version).is_some()
        || (is_generated(job.name) && !was_in_use)
        || load.from + HEARTBEAT < job.journal.up_until(load.process).min(time)
}
