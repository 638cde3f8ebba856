//! Checks that schedulers start each firing that counts until it has succeeded, and start no other.

use std::ops::Range;

use super::repeats::Success;
use super::{MAX_TAKEOVERS, check_overlaps, coverage, progress};
use crate::jobs::calendar::{MINUTE, timestamp};
use crate::jobs::faults::plan::{Line, Plan};
use crate::jobs::fleet::journal::{Ending, Journal, Process, Run};
use crate::jobs::stops;
use crate::jobs::tally::{Event, PROMPT, Verdict};

/// One firing, until the next.
struct Firing<'a> {
    plan: &'a Plan,
    journal: &'a Journal,
    line: &'a Line,
    time: Range<i64>,
    /// In the order of their starts.
    runs: Vec<(&'a Process, &'a Run)>,
}

/// Checks everything that has happened in a scenario of schedulers.
pub(in crate::jobs::faults) fn verify(plan: &Plan, journal: &Journal) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.violations.extend(journal.errors.iter().cloned());
    check_overlaps(plan, journal, &mut verdict);
    let quiet = progress::quiet_times(journal);
    let mut runs: Vec<_> = journal.runs.iter().map(|run| (&journal.processes[run.process], run)).collect();
    for pair in plan.hosts[0].periods[0].windows(2) {
        let time = pair[0].start..pair[1].start;
        let own = runs.extract_if(.., |(_, run)| run.firing == time.start).collect();
        let firing = Firing { plan, journal, line: &plan.lines[0], time, runs: own };
        if let Err(rule) = firing.check_starts().and_then(|()| firing.check_progress(&quiet)) {
            verdict.violations.push(format!("the firing at {}: {rule}", timestamp(firing.time.start)));
        }
        firing.events().into_iter().for_each(|event| verdict.tally.add(event));
    }
    verdict
        .violations
        .extend(runs.iter().map(|(_, run)| format!("{}: a run has no firing", timestamp(run.from))));
    coverage::count_scenario(&mut verdict.tally, plan, journal);
    verdict
}

impl Firing<'_> {
    /// Counts the faults and stops that have struck any process in this time.
    fn faults_in(&self, from: i64, to: i64) -> usize {
        let outages = self.journal.outages.iter().filter(|outage| outage.from <= to && from <= outage.to);
        let ends = self.journal.processes.iter().filter(|process| (from..=to).contains(&process.ended_at));
        let kills = self.journal.child_kills().filter(|kill| (from..=to).contains(&kill.at));
        outages.count() + ends.count() + kills.count()
    }

    /// Returns how late a scheduler was for the firing. It is negative if it was up before.
    fn lateness(&self, process: &Process) -> i64 {
        process.started_at - self.time.start
    }

    /// Returns whether the run of an earlier firing, or the lease that it has left behind, has lasted until this one.
    fn may_have_waited(&self) -> bool {
        self.journal.runs.iter().any(|run| {
            let lease = if run.ending == Ending::Killed { self.plan.ttl } else { 0 };
            run.firing < self.time.start && self.time.start < run.to + lease + PROMPT
        })
    }

    /// Returns whether a run has succeeded, and must not be repeated by the `next`.
    fn forbids_repeat(&self, run: &Run, next: &Run) -> bool {
        let standby = self.time.end - self.time.start;
        let success =
            Success { journal: self.journal, process: run.process, run, ttl: self.plan.ttl, standby };
        let watches_from = self.journal.processes[next.process].started_at.max(self.time.start);
        run.ending == Ending::Succeeded && !success.may_be_repeated_by(next.process, watches_from, next.from)
    }

    fn check_starts(&self) -> Result<(), &'static str> {
        for (index, (process, run)) in self.runs.iter().enumerate() {
            let earlier = &self.runs[..index];
            let is_undisturbed = |other: &Run| self.faults_in(other.to - PROMPT, other.to + PROMPT) == 0;
            let failures =
                earlier.iter().filter(|(_, it)| it.ending == Ending::Failed && is_undisturbed(it)).count();
            let deaths = earlier.iter().filter(|(_, it)| it.ending == Ending::Killed).count();
            let stopped = earlier.iter().filter(|(_, it)| it.ending == Ending::Stopped).count();
            // After an outage, the store may have taken a stop for a death.
            let has_outage =
                self.journal.outages.iter().any(|it| it.from <= run.from && self.time.start <= it.to);
            let is_in_backoff = earlier.last().is_some_and(|(_, last)| {
                last.ending == Ending::Stopped && run.from < last.to + stops::delay_after(stopped)
            });
            // A fault may have ended an attempt before its work.
            let may_be_attempted =
                index > 0 || self.faults_in(self.time.start, run.from) > 0 && run.attempt > 1;
            let is_known = self.plan.start < self.time.start;
            let limit = if is_known { self.line.catch_up.max(MINUTE) } else { MINUTE };
            if run.from < self.time.start {
                return Err("it has started early");
            } else if earlier.iter().any(|(_, success)| self.forbids_repeat(success, run)) {
                return Err("it has started again after its success");
            } else if failures > self.line.retries as usize {
                return Err("it has started again with no retry left");
            } else if is_in_backoff && !has_outage {
                return Err("it was resumed before the delay for its stops was over");
            } else if deaths > MAX_TAKEOVERS {
                return Err("it was taken over after a third death");
            } else if self.lateness(process) > limit && !may_be_attempted && !self.may_have_waited() {
                return Err("it was caught up although it was too late, or older than the schedule");
            } else if process.started_at >= self.time.end {
                return Err("it was caught up although it was not the latest");
            }
        }
        Ok(())
    }

    /// Returns whether a scheduler must stand by for the firing.
    fn is_on_duty(&self, process: &Process) -> bool {
        // A scheduler has been idle and undisturbed before the firing, so the store knows the schedule.
        let is_known = self.journal.processes.iter().enumerate().any(|(id, other)| {
            other.struck.is_none()
                && other.started_at + 10 * MINUTE < other.ended_at.min(self.time.start)
                && self.journal.runs_of(id).next().is_none()
        });
        let is_attempted = self.runs.first().is_some_and(|(_, run)| run.from < process.started_at);
        let late = self.lateness(process);
        late < MINUTE || is_attempted || (is_known && late < self.line.catch_up)
    }

    fn check_progress(&self, quiet: &[Range<i64>]) -> Result<(), &'static str> {
        for time in quiet.iter().filter(|time| time.start < self.time.end && self.time.start < time.end) {
            let Some(due) = self.next_attempt_due(time.start) else { break };
            let waited = |process: &Process| {
                time.end.min(self.time.end).min(process.ended_at)
                    - time.start.max(due).max(process.started_at)
            };
            let mut on_duty = self.journal.processes.iter().filter(|it| waited(it) > 2 * self.plan.ttl);
            if on_duty.any(|process| self.is_on_duty(process)) {
                return Err("an attempt was due, but no scheduler started it within two TTLs");
            }
        }
        Ok(())
    }

    /// Returns when the next attempt is due at the latest, if the firing certainly has one left at `time`.
    fn next_attempt_due(&self, time: i64) -> Option<i64> {
        let ended = |ending| self.runs.iter().filter(move |(_, run)| run.ending == ending && run.to <= time);
        let failures = ended(Ending::Failed).count();
        let is_over = ended(Ending::Succeeded).next().is_some()
            || failures > self.line.retries as usize
            || self.faults_in(self.time.start, time) > MAX_TAKEOVERS;
        let due = ended(Ending::Failed).next_back().map_or(self.time.start, |(_, last)| {
            // The delay counts from when the store learns of the failure.
            let outages = self.journal.outages.iter().filter(|outage| outage.from <= time);
            outages.map(|outage| outage.to).fold(last.to, i64::max)
                + (self.line.retry_delay << (failures - 1))
        });
        (!is_over).then_some(due)
    }

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        let Some((first, _)) = self.runs.first() else {
            let is_late = |process: &Process| self.time.contains(&process.started_at);
            events.extend(self.journal.processes.iter().any(is_late).then_some(Event::FiringNotCaughtUp));
            return events;
        };
        events.push(Event::Period);
        events.extend((self.lateness(first) > MINUTE).then_some(Event::FiringCaughtUp));
        events.extend(self.runs.iter().map(|_| Event::Start));
        events.extend(self.runs.windows(2).map(|pair| match pair[0].1.ending {
            Ending::Succeeded => Event::Repeat,
            Ending::Failed | Ending::TimedOut => Event::Retry,
            Ending::Killed => Event::TakeoverAfterKill,
            Ending::Stopped => Event::TakeoverAfterStop,
            Ending::Lost | Ending::Broken => Event::TakeoverAfterLoss,
        }));
        events
    }
}
