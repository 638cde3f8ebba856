//! Checks that a firing completes if it must, and starts only when it may.

use std::collections::BTreeSet;

use super::job::{Job, MOMENT};
use crate::jobs::calendar::MINUTE;
use crate::jobs::fleet::crontab::{Form, Line};
use crate::jobs::fleet::journal::{Ending, Load, LoadEnd, Run};
use crate::jobs::stops;
use crate::jobs::tally::PROMPT;

/// How late a scheduler that starts may run a firing without a catch-up.
pub(super) const GRACE: i64 = MINUTE;
/// How long a scheduler may take to start an attempt when nothing is in its way.
const PATIENCE: i64 = Line::TTL / 2 + MOMENT;

/// A time at which some version of a job fires.
pub(super) struct Firing<'a> {
    pub(super) job: &'a Job<'a>,
    pub(super) at: i64,
    pub(super) runs: Vec<&'a Run>,
}

impl<'a> Firing<'a> {
    pub(super) fn all(job: &'a Job<'a>) -> Vec<Self> {
        let mut times: BTreeSet<_> = job.runs.iter().map(|run| run.firing).collect();
        for (_, line) in &job.loads {
            let mut time = line.schedule.after(job.plan.start);
            while time < job.journal.end {
                times.insert(time);
                time = line.schedule.after(time);
            }
        }
        let runs_of = |at| job.runs.iter().copied().filter(|run| run.firing == at).collect();
        times.into_iter().map(|at| Self { job, at, runs: runs_of(at) }).collect()
    }

    pub(super) fn check(&self) -> Result<(), &'static str> {
        if !self.runs.is_empty() {
            self.check_that_it_counts()?;
        }
        for (index, run) in self.runs.iter().enumerate() {
            self.check_start(&self.runs[..index], run)?;
        }
        if self.deadline(&self.runs).is_some() {
            return Err("every version has it, but it has never completed");
        }
        Ok(())
    }

    /// Returns the loads whose line has this firing.
    pub(super) fn loads(&self) -> impl Iterator<Item = (&'a Load, &'a Line)> {
        self.job.loads.iter().copied().filter(|(_, line)| line.schedule.fires_at(self.at))
    }

    pub(super) fn is_from_before_its_line(&self) -> bool {
        self.job.is_absent_at(self.at, |line| line.schedule.fires_at(self.at))
    }

    /// Returns whether an idle scheduler has found the job paused at the firing.
    pub(super) fn is_skipped_by_pause(&self) -> bool {
        let from = self.at - MOMENT;
        let to = self.at + MOMENT;
        self.job.pause.as_ref().is_some_and(|pause| pause.start < from && to < pause.end)
            && self.loads().any(|(load, _)| load.covers(from, to))
            && !self.job.runs.iter().any(|run| run.from < self.at && from < run.to + Line::TTL)
    }

    fn check_that_it_counts(&self) -> Result<(), &'static str> {
        let starts_in_grace =
            |load: &Load| !load.is_reload && (self.at..=self.at + GRACE).contains(&load.from);
        let is_in_time = |load: &Load| load.overlaps(self.at, self.at + self.job.plan.catch_up);
        // A line with `leasehold run` has its grace at a start, whatever came before.
        let is_exempt = self.loads().any(|(load, line)| line.form == Form::Run && starts_in_grace(load));
        if self.is_from_before_its_line() && !is_exempt {
            Err("it has run although its line was not there at the time")
        } else if !self.loads().any(|(load, _)| is_in_time(load) || starts_in_grace(load))
            && !self.may_have_waited()
        {
            Err("it has run although it was too late for the grace and the catch-up")
        } else if self.is_skipped_by_pause() {
            Err("it has run although a pause had skipped it")
        } else {
            Ok(())
        }
    }

    /// Returns whether the run of an earlier firing, or the lease that it has left behind, has lasted until this one.
    fn may_have_waited(&self) -> bool {
        self.job.runs.iter().any(|run| {
            let lease = if run.ending == Ending::Killed { Line::TTL } else { 0 };
            run.firing < self.at && self.at < run.to + lease + MOMENT
        })
    }

    fn check_start(&self, earlier: &[&Run], run: &Run) -> Result<(), &'static str> {
        let job = self.job;
        let stopped = earlier.iter().filter(|run| run.ending == Ending::Stopped).count();
        let due = earlier.last().map_or(self.at, |last| resumed_at(last, stopped));
        let is_its_own = |load: &Load| load.process == run.process && load.version == run.version;
        if !self.loads().any(|(load, _)| is_its_own(load) && self.at <= load.to) {
            Err("a scheduler has run it under a line that does not have it, or that was removed before")
        } else if earlier.iter().any(|run| run.ending == Ending::Succeeded && !self.was_killed_at_end(run)) {
            Err("it has started again after it had completed")
        } else if job.runs.iter().any(|other| other.from < run.from && run.from < other.to) {
            Err("it has started during another run")
        } else if job
            .pause
            .as_ref()
            .is_some_and(|pause| (pause.start + PROMPT..pause.end).contains(&run.from))
        {
            Err("it has started during a pause")
        } else if run.from < due {
            Err("it has started before it was due")
        } else if self.deadline(earlier).is_some_and(|deadline| deadline < run.from) {
            Err("it has started long after it was due")
        } else if run.ending == Ending::Lost {
            Err("it has lost its lease although the store was up")
        } else {
            Ok(())
        }
    }

    /// Returns whether the host of a run died before it could store the success.
    fn was_killed_at_end(&self, run: &Run) -> bool {
        let mut kills = self.job.journal.loads.iter().filter(|load| load.end == Some(LoadEnd::Killed));
        kills.any(|load| load.process == run.process && load.to < run.to + PROMPT)
    }

    /// Returns by when another run must follow the `earlier` ones, if one must.
    pub(super) fn deadline(&self, earlier: &[&Run]) -> Option<i64> {
        if earlier.iter().any(|run| run.ending == Ending::Succeeded) {
            return None;
        }
        let starts = self.job.journal.loads.iter().filter(|load| !load.is_reload);
        starts.filter_map(|start| self.deadline_of(start, earlier)).min()
    }

    /// Returns that time for the scheduler that began with the load `start`, if it has to run the firing.
    fn deadline_of(&self, start: &Load, earlier: &[&Run]) -> Option<i64> {
        let job = self.job;
        let due = earlier.last().map_or(self.at, |last| resumed_at(last, self.most_stops_until(last.to)));
        let deadline = self.unobstructed_from(due.max(start.from)) + PATIENCE;
        // Begun work is resumed however late it is.
        let is_begun = earlier.first().is_some_and(|first| first.from < start.from);
        let is_in_time = start.from + MOMENT < self.at + GRACE.max(job.plan.catch_up);
        let may_be_skipped = earlier.is_empty()
            && job.pause.as_ref().is_some_and(|pause| pause.start < deadline && self.at < pause.end + MOMENT);
        let is_up = deadline < job.journal.up_until(start.process);
        if is_up && (is_begun || is_in_time) && !may_be_skipped && self.is_shared_until(deadline) {
            Some(deadline)
        } else {
            None
        }
    }

    /// Counts the schedulers that were stopped since the firing. Each may have stopped an attempt before its work.
    fn most_stops_until(&self, time: i64) -> usize {
        let stopped = self.loads().filter(|(load, _)| load.end == Some(LoadEnd::Stopped));
        stopped.filter(|(load, _)| (self.at..=time).contains(&load.to)).count()
    }

    /// Returns the first time from `due` on after which nothing is in the way for [`PATIENCE`].
    fn unobstructed_from(&self, due: i64) -> i64 {
        let job = self.job;
        let others = job.runs.iter().filter(|run| run.firing != self.at);
        let mut obstacles: Vec<_> = others.map(|run| run.from..run.to).collect();
        // A scheduler has a minute to notice the end of a pause.
        obstacles.extend(job.pause.iter().map(|pause| pause.start..pause.end + MINUTE));
        for load in &job.journal.loads {
            // It may leave a lease or a placeholder behind.
            if matches!(load.end, Some(LoadEnd::Killed | LoadEnd::Stopped)) && !self.has_stopped_run(load) {
                obstacles.push(load.to..load.to + Line::TTL);
            }
        }
        obstacles.sort_by_key(|time| time.start);
        let mut free = due;
        for time in obstacles {
            if time.start <= free + PATIENCE {
                free = free.max(time.end);
            }
        }
        free
    }

    fn has_stopped_run(&self, load: &Load) -> bool {
        self.runs.iter().any(|run| run.process == load.process && run.ending == Ending::Stopped)
    }

    /// Returns whether every version from just before the firing until `time` has it, and no later firing yet.
    fn is_shared_until(&self, time: i64) -> bool {
        let loads = &self.job.journal.loads;
        // After a downtime, the version from before it counts.
        let established = loads.iter().filter(|load| load.from + MOMENT < load.to.min(self.at));
        let Some(from) = established.map(|load| load.to.min(self.at)).max() else { return false };
        let is_latest = |line: &Line| line.schedule.fires_at(self.at) && time < line.schedule.after(self.at);
        let mut involved = loads.iter().filter(|load| load.overlaps(from, time));
        involved.all(|load| self.job.line(load.version).is_some_and(is_latest))
    }
}

/// Returns when a run may be resumed, if its firing has had this many stops.
fn resumed_at(run: &Run, stopped: usize) -> i64 {
    if run.ending == Ending::Stopped { run.to + stops::delay_after(stopped) } else { run.to }
}
