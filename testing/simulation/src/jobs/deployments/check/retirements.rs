//! Decides whether a job may have left the list, or must have, and checks what the schedulers have logged about that.

use super::firings::GRACE;
use super::job::{HEARTBEAT, Job, MOMENT, WITHDRAWAL};
use crate::jobs::fleet::crontab::{Line, is_generated};
use crate::jobs::fleet::journal::{Load, LoadEnd, Log};

/// How much longer than a generated name a written one may stay: a round for other schedules to answer, and one more if
/// another scheduler has just asked them again.
const REVIEW: i64 = 2 * HEARTBEAT + 2 * MOMENT;

pub(super) fn has_limit(job: &Job<'_>) -> bool {
    job.loads.iter().any(|(_, line)| line.overdue > 0)
}

/// Returns whether the job belongs to the other crontab from the start. Both start together, so either may get its name.
pub(super) fn is_kept_by_other(job: &Job<'_>) -> bool {
    let takeover = format!("{} now belongs to this crontab", job.name);
    job.plan.other_crontab.is_some_and(|version| job.line(version).is_some())
        && !job.journal.logs.iter().any(|message| message.text.starts_with(&takeover))
}

/// Returns whether this load is of the other crontab, which waits for the job's name and need not have noticed its retirement.
pub(super) fn awaits_name(job: &Job<'_>, load: &Load, at: i64) -> bool {
    job.plan.other_crontab == Some(load.version)
        && !is_kept_by_other(job)
        && logged_retirements(job).first().is_some_and(|message| at < message.at + HEARTBEAT + MOMENT)
}

fn logged_retirements<'a>(job: &Job<'a>) -> Vec<&'a Log> {
    let prefix = format!("retired {}, because ", job.name);
    job.journal.logs.iter().filter(|message| message.text.starts_with(&prefix)).collect()
}

/// Returns whether the scheduler of a load retires the job, once no other version has it.
fn retires(job: &Job<'_>, load: &Load) -> bool {
    let plan = job.plan;
    if job.line(load.version).is_some() || is_kept_by_other(job) || plan.other_crontab == Some(load.version) {
        return false;
    }
    plan.is_commented_out(load.version, job.name)
        || (plan.empty_file != Some(load.version) && !has_limit(job))
}

/// Returns whether every scheduler that lacks the job retires it.
pub(super) fn is_retired_by_all(job: &Job<'_>) -> bool {
    let deployed = job.journal.loads.iter().filter(|load| job.plan.other_crontab != Some(load.version));
    let mut lacking = deployed.filter(|load| job.line(load.version).is_none()).peekable();
    lacking.peek().is_some() && lacking.all(|load| retires(job, load))
}

/// Returns whether each version with the job may have been replaced or withdrawn by the time `at`.
pub(super) fn may_be_retired(job: &Job<'_>, at: i64) -> bool {
    let loads = || job.journal.loads.iter().filter(|load| load.from <= at);
    let may_be_gone = |old: &Load| {
        let alike = job.alike(old, at);
        let is_replaced = loads().any(|load| {
            alike.iter().any(|old| old.from < load.from + MOMENT)
                && !job.plan.are_alike(load.version, old.version)
                && load.from > job.journal.loads[0].from
        });
        is_replaced
            || alike.iter().all(|load| load.end != Some(LoadEnd::Killed) && load.to + WITHDRAWAL <= at)
    };
    let mut established = job.loads.iter().filter(|(load, _)| load.from + MOMENT < load.to.min(at));
    loads().any(|load| retires(job, load)) && established.all(|(old, _)| may_be_gone(old))
}

pub(super) fn must_be_retired(job: &Job<'_>, at: i64) -> bool {
    let mut retiring = job.journal.loads.iter().filter(|load| retires(job, load));
    if is_generated(job.name) {
        // A removed line still starts a firing that was due, which lists its job until a scheduler looks again.
        let last_start = job.runs.iter().rfind(|run| run.from < at + MOMENT).map_or(0, |run| run.from);
        let has_looked =
            retiring.any(|load| load.from.max(last_start) + HEARTBEAT + 2 * MOMENT < load.to.min(at));
        return has_looked && job.is_absent_at(at, |_| true);
    }
    // A written name is reviewed only once its line has nothing more to start, which a lease that is left over may delay.
    let since = at - REVIEW;
    is_retired_by_all(job)
        && job.is_absent_at(since, |_| true)
        && !job.loads.iter().any(|(load, _)| load.overlaps(since, at))
        && !job.runs.iter().any(|run| run.from < at + MOMENT && since < run.to + Line::TTL)
        && retiring.any(|load| load.covers(since, at))
}

/// Returns whether the job has lost all its schedulers without retiring, and a firing since then is past its grace.
pub(super) fn must_be_missed(job: &Job<'_>, at: i64) -> bool {
    let Some((last, line)) =
        job.loads.iter().filter(|(load, _)| load.from <= at).max_by_key(|(load, _)| load.to)
    else {
        return false;
    };
    let has_one_schedule = job.loads.iter().all(|(_, other)| other.schedule == line.schedule);
    let last_run = job.runs.iter().map(|run| run.to).max().unwrap_or_default();
    let missed_at = line.schedule.after(last.to.min(at).max(last_run)) + GRACE + line.schedule.length();
    has_one_schedule && job.pause.is_none() && line.overdue == 0 && missed_at < at && !may_be_retired(job, at)
}

/// Checks that the schedulers have logged each retirement once and with its reason, and no other.
pub(super) fn check_log(job: &Job<'_>) -> Result<(), &'static str> {
    let logged = logged_retirements(job);
    for message in &logged {
        check_message(job, message)?;
    }
    for pair in logged.windows(2) {
        let from = pair[0].at - MOMENT;
        let to = pair[1].at;
        let may_have_returned = job.loads.iter().any(|(load, _)| load.overlaps(from, to))
            || job.runs.iter().any(|run| run.from < to + MOMENT && from < run.to);
        if !may_have_returned {
            return Err("one retirement was logged twice");
        }
    }
    let listings = job.journal.listings.windows(2);
    for pair in
        listings.filter(|pair| pair[0].jobs.contains_key(job.name) && !pair[1].jobs.contains_key(job.name))
    {
        let from = pair[0].at - MOMENT;
        let to = pair[1].at + MOMENT;
        // A reload or a stop may come between a retirement and its message.
        let may_be_cut_off = job.journal.loads.iter().any(|load| (from..to).contains(&load.to));
        if !may_be_cut_off && !logged.iter().any(|message| (from..to).contains(&message.at)) {
            return Err("it has left the list without a message");
        }
    }
    Ok(())
}

fn check_message(job: &Job<'_>, Log { process, at, text }: &Log) -> Result<(), &'static str> {
    let load = job.journal.loads.iter().rfind(|load| load.process == *process && load.from <= *at);
    let is_commented_out = load.is_some_and(|load| job.plan.is_commented_out(load.version, job.name));
    let is_scheduled =
        job.loads.iter().any(|(load, _)| load.covers(at - MOMENT, *at) && !awaits_name(job, load, *at));
    if !may_be_retired(job, *at) || is_scheduled {
        Err("it was retired, although it had to stay")
    } else if is_commented_out != text.ends_with("is commented out") {
        Err("its retirement has the wrong reason")
    } else {
        Ok(())
    }
}
