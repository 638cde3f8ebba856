//! The first rule: ten minutes after its time, a firing has succeeded, is running, has a retry that can still start, is
//! waiting, was skipped on purpose, or has been reported. A run that dies is reported unless another takes it over.

use std::collections::BTreeSet;
use std::ops::Range;

use super::job::Job;
use super::{DEADLINE, DELAY, GRACE, PROMPT, Problem, REQUESTS, TAKEOVER};
use crate::jobs::alerts::plan::PROBE_INTERVAL;
use crate::jobs::fleet::crontab::Line;
use crate::jobs::fleet::journal::{Ending, LoadEnd, News, Run};
use crate::jobs::tally::{Event, Tally};

const FAILED: &[News] = &[News::Failed];
const MISSED: &[News] = &[News::Missed];
const EITHER: &[News] = &[News::Failed, News::Missed];

/// A good reason why an attempt does not start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Obstacle {
    Run,
    Cooldown,
    Restart,
    Pause,
    Outage,
}

/// How long an attempt has had to wait, and why.
struct Wait {
    until: i64,
    obstacles: BTreeSet<Obstacle>,
}

/// The failed firings since the last success. An outage or a kill leaves it open what the store has counted.
#[derive(Default)]
struct Streak {
    at_least: u32,
    at_most: u32,
}

struct Firing<'a> {
    job: &'a Job<'a>,
    time: i64,
    next: i64,
    runs: Vec<&'a Run>,
}

pub(super) fn problems(job: &Job<'_>, tally: &mut Tally) -> Vec<Problem> {
    let schedule = job.line.schedule;
    let end = job.journal.end.min(job.retired_at);
    let mut times: BTreeSet<_> = schedule.between(job.added_at() - job.margin, end).collect();
    times.extend(job.runs.iter().map(|run| run.firing));
    let mut streak = Streak::default();
    let mut problems = Vec::new();
    for time in times {
        tally.add(Event::Period);
        let runs = job.runs.iter().copied().filter(|run| run.firing == time).collect();
        let firing = Firing { job, time, next: schedule.after(time), runs };
        problems.extend(firing.before_first_run(tally));
        problems.extend(firing.after_runs(&mut streak, tally));
    }
    problems
}

impl Firing<'_> {
    /// Returns the problem of a firing that has started late or never.
    fn before_first_run(&self, tally: &mut Tally) -> Option<Problem> {
        let Self { job, time, .. } = *self;
        let wait = self.wait_from(time);
        let problem = Problem {
            text: "has not started",
            firing: time,
            news: MISSED,
            since: time - job.margin,
            report_by: Some(self.deadline_after(wait.until)),
        };
        if let Some(run) = self.runs.first() {
            return self.if_late(problem, wait.until + PROMPT - job.margin, run);
        }
        let has_downtime = job.has_downtime_between(time - job.margin, wait.until + job.margin);
        let tolerated = Problem { report_by: None, ..problem.clone() };
        if wait.obstacles.contains(&Obstacle::Pause) {
            tally.add(Event::SkippedByPause);
            None
        } else if self.is_dropped_by(wait.until) {
            None
        } else if time < job.added_at() + job.margin {
            // An edit that makes a new job may lose a firing, because the old name may have done its work.
            if has_downtime { Some(tolerated) } else { None }
        } else if !self.is_superseded(&wait) {
            tally.add(Event::FiringMissed);
            Some(problem)
        } else if has_downtime || wait.obstacles.contains(&Obstacle::Outage) {
            Some(tolerated)
        } else {
            tally.add_if(Event::SupersededBehindRun, wait.obstacles.contains(&Obstacle::Run));
            tally.add_if(Event::SupersededInCooldown, wait.obstacles.contains(&Obstacle::Cooldown));
            tally.add_if(Event::SupersededInRestart, wait.obstacles.contains(&Obstacle::Restart));
            None
        }
    }

    /// Returns the problems that follow its runs, without those that `--alert-after` holds back.
    fn after_runs(&self, streak: &mut Streak, tally: &mut Tally) -> Vec<Problem> {
        let Self { job, runs, .. } = self;
        let Some(last) = runs.last() else { return Vec::new() };
        let success = runs.iter().find(|run| run.ending == Ending::Succeeded);
        let has_failed = success.is_none() && is_failure(last) && !job.may_be_unrecorded(last);
        streak.at_least += u32::from(has_failed);
        streak.at_most += 1;
        tally.add_if(Event::FailedThroughRetries, has_failed && runs.len() > 1);
        tally.add_if(Event::SavedByRetry, success.is_some() && is_failure(runs[0]));
        tally.add_if(Event::FailureHeldBack, has_failed && streak.at_most < job.plan.alert_after);
        tally.add_if(
            Event::FailedOftenEnough,
            has_failed && (2..=streak.at_least).contains(&job.plan.alert_after),
        );

        let mut problems = Vec::new();
        for (index, run) in runs.iter().enumerate() {
            let Some(mut problem) = self.after_run(index, tally) else { continue };
            let may_be_held_back = job.plan.alert_after > streak.at_least.max(1);
            if may_be_held_back || success.is_some_and(|success| success.from < run.from) {
                problem.report_by = None;
            }
            if streak.at_most < job.plan.alert_after {
                problem.news = if problem.news == FAILED { &[] } else { MISSED };
            }
            problems.push(problem);
        }
        if let Some(success) = success {
            streak.at_least = 0;
            if !job.may_be_unrecorded(success) {
                streak.at_most = 0;
            }
        }
        problems
    }

    /// Returns the problem that begins with the end of one of its runs.
    fn after_run(&self, index: usize, tally: &mut Tally) -> Option<Problem> {
        let job = self.job;
        let run = self.runs[index];
        let problem = match run.ending {
            Ending::Succeeded if job.may_be_unrecorded(run) => Problem {
                text: "has succeeded during an outage",
                firing: self.time,
                news: EITHER,
                since: run.from,
                report_by: None,
            },
            Ending::Succeeded => return None,
            Ending::Failed | Ending::TimedOut => self.after_failure(index, tally)?,
            Ending::Stopped | Ending::Killed | Ending::Lost | Ending::Broken => {
                self.after_interruption(index)?
            }
        };
        // The store has the start of a run that is killed, whatever an outage hides later.
        if run.ending != Ending::Killed
            && job.may_be_unrecorded(run)
            && self.is_superseded(&self.wait_from(run.to))
        {
            return Some(Problem { news: EITHER, report_by: None, ..problem });
        }
        Some(problem)
    }

    fn after_failure(&self, index: usize, tally: &mut Tally) -> Option<Problem> {
        let Self { job, time, next, .. } = *self;
        let run = self.runs[index];
        let ended = job.end_of(run);
        let mut problem = Problem {
            text: "has failed",
            firing: time,
            news: FAILED,
            since: ended - REQUESTS,
            report_by: None,
        };
        let retried = self.runs[..index].iter().filter(|run| is_failure(run)).count();
        if retried >= job.line.retries as usize {
            // A failure that the store has not learnt of counts as a death, which uses up no retry.
            let is_recorded = |run: &&&Run| is_failure(run) && !job.may_be_unrecorded(run);
            let recorded = self.runs[..=index].iter().filter(is_recorded).count();
            if recorded <= job.line.retries as usize && index + 1 < self.runs.len() {
                return Some(problem);
            }
            // Blocking work has no result until it ends, so the monitor has to find that its lease is gone.
            let delay = if run.to > ended + REQUESTS { GRACE } else { DELAY };
            return Some(Problem { report_by: Some(ended + delay), ..problem });
        }
        let due = (ended + (job.line.retry_delay << retried)).max(run.from + job.line.at_least);
        problem.report_by = Some(self.deadline_after(self.wait_from(due).until.min(next).max(ended)));
        if due + job.margin < next {
            problem.since = (due + PROMPT).min(next - job.margin);
        }
        if let Some(retry) = self.runs.get(index + 1) {
            // The next firing has superseded the retry by some host's clock, even if a slower host still makes it.
            if due + job.margin >= next {
                return Some(Problem { report_by: None, ..problem });
            }
            return self.if_late(problem.clone(), problem.since, retry);
        }
        tally.add_if(Event::RetryOvertaken, due >= next);
        // After an outage, the alert for a retry that has not started waits for a minute, and a success then ends the matter.
        if job.has_outage_between(ended - PROMPT - 2 * PROBE_INTERVAL, next.min(due + TAKEOVER))
            && next < due + GRACE
        {
            problem.report_by = None;
        }
        Some(problem)
    }

    fn after_interruption(&self, index: usize) -> Option<Problem> {
        let job = self.job;
        let run = self.runs[index];
        let wait = self.wait_from(run.to.max(run.from + job.line.at_least));
        let problem = Problem {
            text: "was interrupted",
            firing: self.time,
            news: EITHER,
            since: run.to,
            report_by: Some(self.deadline_after(wait.until)),
        };
        if let Some(takeover) = self.runs.get(index + 1) {
            let mut limit = wait.until + PROMPT - job.margin;
            if job.may_have_kept_lease(run) {
                // The monitor does not wait for a cooldown.
                limit = limit.min(run.to + job.line.ttl / 2 + TAKEOVER);
            }
            return self.if_late(problem, limit, takeover);
        }
        let is_dropped = self.is_dropped_by(wait.until);
        let is_superseded = run.to >= self.next || self.is_superseded(&wait);
        // Nothing resumes a run that may overlap. A later firing makes up for a stop, but not for a death.
        let is_final = job.line.overlap > 0 || run.ending == Ending::Killed;
        if !is_dropped && (is_final || !is_superseded || job.has_downtime_between(run.to, wait.until)) {
            return Some(problem);
        }
        // A deployment stops the runs of a healthy job, but does not kill them. Work is lost only if nothing takes their place.
        let fails_at = run.to.max(run.from + job.line.at_least) + TAKEOVER;
        let in_time = run.to..=fails_at.min(wait.until + PROMPT + job.margin);
        let is_replaced = job.runs.iter().any(|later| in_time.contains(&later.from));
        let is_harmless = is_dropped || is_replaced || wait.obstacles.contains(&Obstacle::Pause);
        // A stop that the store has not learnt of looks like a death.
        if run.ending == Ending::Stopped
            && is_harmless
            && job.line.overlap == 0
            && !job.may_be_unrecorded(run)
        {
            return None;
        }
        Some(Problem { report_by: None, ..problem })
    }

    /// Returns the problem if the run that ends it has started after the time `limit`.
    fn if_late(&self, problem: Problem, limit: i64, run: &Run) -> Option<Problem> {
        let limit = limit.max(self.time + self.job.margin);
        if run.from <= limit {
            return None;
        }
        let report_by = problem.report_by.filter(|deadline| *deadline < run.from);
        Some(Problem { since: problem.since.max(limit), report_by, ..problem })
    }

    /// Returns by when it must be reported, if nothing has accounted for it since this time.
    fn deadline_after(&self, time: i64) -> i64 {
        (self.time + DEADLINE + DELAY).max(time + GRACE) + self.job.margin
    }

    fn is_superseded(&self, wait: &Wait) -> bool {
        !wait.obstacles.is_empty() && wait.until + self.job.margin >= self.next
    }

    /// Returns whether its job was being retired when an attempt could have started at this time.
    fn is_dropped_by(&self, time: i64) -> bool {
        time + PROMPT + self.job.margin >= self.job.retired_at
    }

    /// Follows the obstacles that an attempt meets, one after another, from the time at which it is due.
    fn wait_from(&self, due: i64) -> Wait {
        let margin = self.job.margin;
        let mut wait = Wait { until: due, obstacles: BTreeSet::new() };
        let mut obstacles = self.obstacles();
        obstacles.sort_by_key(|(_, time)| time.start);
        for (obstacle, time) in obstacles {
            if time.start <= wait.until + margin && time.end >= due - margin {
                wait.until = wait.until.max(time.end);
                wait.obstacles.insert(obstacle);
            }
        }
        wait
    }

    /// Returns what may keep its attempts from starting. Each lasts until the schedulers must have noticed its end.
    fn obstacles(&self) -> Vec<(Obstacle, Range<i64>)> {
        let job = self.job;
        let mut obstacles = Vec::new();
        let is_in_the_way =
            |run: &&&Run| run.firing == self.time || (run.firing < self.time && job.line.overlap == 0);
        for run in job.runs.iter().filter(is_in_the_way) {
            if job.may_have_kept_lease(run) {
                obstacles.push((Obstacle::Run, run.to..run.to + 2 * job.line.ttl));
            }
            // Blocking work that goes on after its time limit leaves its lease to expire.
            let ended = job.end_of(run);
            if ended < run.to {
                obstacles.push((Obstacle::Run, ended..run.to.min(ended + job.line.ttl)));
            }
            if run.firing < self.time {
                obstacles.push((Obstacle::Run, run.from..run.to));
            }
            if job.line.at_least > 0 && (run.firing < self.time || run.ending != Ending::Succeeded) {
                obstacles.push((Obstacle::Cooldown, run.from..run.from + job.line.at_least));
            }
        }
        for ended in job.loads.iter().filter(|load| load.end.is_some()) {
            let is_next = |host, from: i64| host == ended.host && (from - ended.to).abs() < PROMPT;
            let next = job.loads.iter().find(|load| load.to > ended.to && is_next(load.host, load.from));
            if let Some(next) = next {
                // The placeholder of a scheduler that was killed has to expire.
                let expiry = if ended.end == Some(LoadEnd::Killed) { 2 * Line::TTL } else { 0 };
                obstacles.push((Obstacle::Restart, ended.to..next.from.max(ended.to + expiry)));
            }
        }
        obstacles.extend(job.pauses.iter().map(|pause| (Obstacle::Pause, pause.clone())));
        let outages = job.journal.outages.iter();
        obstacles.extend(outages.map(|outage| (Obstacle::Outage, outage.from..outage.to + PROMPT)));
        obstacles
    }
}

fn is_failure(run: &Run) -> bool {
    matches!(run.ending, Ending::Failed | Ending::TimedOut)
}
