//! Counts the situations that the rules for deployments are about.

use super::firings::{Firing, GRACE};
use super::job::Job;
use super::retirements::{has_limit, is_kept_by_other, may_be_retired, must_be_missed, must_be_retired};
use crate::jobs::calendar::MINUTE;
use crate::jobs::deployments::plan::{Method, Plan};
use crate::jobs::fleet::crontab::is_generated;
use crate::jobs::fleet::journal::{Ending, Health, Journal, Load};
use crate::jobs::stops;
use crate::jobs::tally::{Event, PROMPT, Tally};

pub(super) fn count_rollouts(plan: &Plan, journal: &Journal, tally: &mut Tally) {
    tally.minutes += (journal.end - plan.start) / MINUTE;
    let mut previous = 0;
    for rollout in &plan.rollouts {
        tally.add(match rollout.method {
            Method::Reload => Event::RolloutByReload,
            Method::StopThenStart => Event::RolloutStopThenStart,
            Method::NewBeforeOld => Event::RolloutNewBeforeOld,
            Method::Recreate { downtime: _ } => Event::RolloutWithDowntime,
        });
        tally.add_if(Event::EmptyFileLoaded, plan.empty_file == Some(rollout.version));
        tally.add_if(Event::Rollback, rollout.version < previous);
        previous = rollout.version;
    }
}

pub(super) fn count_job(job: &Job<'_>, tally: &mut Tally) {
    let mut previous = job.line(0);
    for rollout in &job.plan.rollouts {
        let current = job.line(rollout.version);
        match (previous, current) {
            (None, None) => {}
            (None, Some(_)) => tally.add(Event::JobAdded),
            (Some(_), None) => tally.add(Event::JobRemoved),
            (Some(old), Some(new)) => match (old.command() == new.command(), old.schedule == new.schedule) {
                (true, true) => {}
                (false, true) => tally.add(Event::CommandEdited),
                (true, false) => tally.add(Event::ScheduleEdited),
                (false, false) => tally.add(Event::CommandAndScheduleEdited),
            },
        }
        previous = current;
    }
    let listings = &job.journal.listings;
    let mut since_listed = listings.iter().skip_while(|listing| !listing.jobs.contains_key(job.name));
    tally.add_if(Event::NameRetired, since_listed.any(|listing| must_be_retired(job, listing.at)));
    tally.add_if(Event::NameListedAgain, since_listed.any(|listing| listing.jobs.contains_key(job.name)));
    let has_failed = listings.iter().any(|listing| listing.health(job.name) == Some(Health::Failed));
    tally.add_if(Event::FailedAfterTenStops, has_failed && job.plan.self_restarts > 0);
}

pub(super) fn count_retirements(job: &Job<'_>, tally: &mut Tally) {
    let plan = job.plan;
    let times = || job.journal.listings.iter().map(|listing| listing.at);
    let is_commented_out = plan.commented_out.values().flatten().any(|name| name == job.name);
    if times().any(|at| must_be_retired(job, at)) && !job.runs.is_empty() {
        tally.add_if(Event::CanaryWithdrawn, plan.canary.is_some());
        tally.add_if(Event::CommentedLineRetired, is_commented_out);
        tally.add_if(Event::NamedLineRetired, !is_commented_out && !is_generated(job.name));
    }
    tally.add_if(Event::CanaryLost, plan.canary.is_some() && times().any(|at| must_be_missed(job, at)));
    tally.add_if(Event::SharedNameKept, is_kept_by_other(job) && is_commented_out);
    let is_guarded = |at| job.is_absent_at(at, |_| true) && !may_be_retired(job, at);
    tally
        .add_if(Event::RemovedLineGuarded, has_limit(job) && !job.runs.is_empty() && times().any(is_guarded));
}

pub(super) fn count_firing(firing: &Firing<'_>, tally: &mut Tally) {
    let Firing { job, at, runs } = firing;
    let has_load = |is_wanted: &dyn Fn(&Load) -> bool| firing.loads().any(|(load, _)| is_wanted(load));
    let Some(first) = runs.first() else {
        let is_recent = has_load(&|load| (*at..at + GRACE).contains(&load.from));
        tally.add_if(Event::FiringBeforeItsLine, is_recent && firing.is_from_before_its_line());
        let is_edited = has_load(&|load| load.version > 0 && load.covers(*at, *at));
        tally.add_if(Event::PausedAfterRollout, is_edited && firing.is_skipped_by_pause());
        return;
    };
    tally.add(Event::Period);
    tally.add_if(Event::FiringRequired, firing.deadline(&[]).is_some());
    tally.add_if(
        Event::FiringOfTwoVersions,
        has_load(&|load| load.covers(*at, *at) && load.version != first.version),
    );
    tally.add_if(Event::RolloutAtFiring, has_load(&|load| (load.to - at).abs() < PROMPT));
    tally.add_if(
        Event::ReloadDuringRun,
        has_load(&|load| load.is_reload && (first.from..first.to).contains(&load.from)),
    );
    if !has_load(&|load| load.covers(*at, *at)) && !firing.is_from_before_its_line() {
        let schedule = job.line(first.version).map(|line| line.schedule);
        tally.add(Event::CaughtUpAfterRollout);
        tally.add_if(
            Event::CaughtUpUnderEditedSchedule,
            job.is_absent_at(*at, |line| Some(line.schedule) == schedule),
        );
    }
    let mut stopped = 0;
    for run in runs {
        tally.add(Event::Start);
        tally.add_if(Event::ResumedByOtherVersion, run.version != first.version);
        tally.add_if(Event::ResumedAfterBackoff, stops::delay_after(stopped) > 0);
        stopped += usize::from(run.ending == Ending::Stopped);
    }
}
