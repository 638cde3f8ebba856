//! Checks that schedulers start each firing that counts until it has succeeded, and start no other.

use std::ops::Range;

use super::repeats::Success;
use super::{Event, MAX_TAKEOVERS, PROMPT, Verdict, check_overlaps, progress, stops};
use crate::jobs::calendar::{MINUTE, timestamp};
use crate::jobs::log::{Ending, Log, Outcome, Process, Run};
use crate::jobs::plan::{Line, Plan};

/// One firing, until the next.
struct Firing<'a> {
    plan: &'a Plan,
    log: &'a Log,
    line: &'a Line,
    time: Range<i64>,
    /// In the order of their starts.
    runs: Vec<(&'a Process, &'a Run)>,
}

/// Checks everything that has happened in a scenario of schedulers.
#[must_use]
pub fn verify(plan: &Plan, log: &Log) -> Verdict {
    let mut verdict = Verdict::default();
    verdict.violations.extend(log.errors.iter().cloned());
    check_overlaps(plan, log, &mut verdict);
    let ended = log.processes.iter().filter(|process| process.outcome != Outcome::None);
    verdict
        .violations
        .extend(ended.map(|process| format!("{}: {:?}", timestamp(process.ended_at), process.outcome)));
    let quiet = progress::quiet_times(log);
    let mut runs: Vec<_> =
        log.processes.iter().flat_map(|process| process.runs.iter().map(move |run| (process, run))).collect();
    runs.sort_by_key(|(_, run)| run.from);
    for pair in plan.hosts[0].periods[0].windows(2) {
        let time = pair[0].start..pair[1].start;
        let own = runs.extract_if(.., |(_, run)| run.period_start == Some(time.start)).collect();
        let firing = Firing { plan, log, line: &plan.lines[0], time, runs: own };
        if let Err(rule) = firing.check_starts().and_then(|()| firing.check_progress(&quiet)) {
            verdict.violations.push(format!("the firing at {}: {rule}", timestamp(firing.time.start)));
        }
        firing.events().into_iter().for_each(|event| verdict.tally.add(event));
    }
    verdict
        .violations
        .extend(runs.iter().map(|(_, run)| format!("{}: a run has no firing", timestamp(run.from))));
    verdict.tally.count_scenario(plan, log);
    verdict
}

impl Firing<'_> {
    /// Counts the faults and stops that have struck any process in this time.
    fn faults_in(&self, from: i64, to: i64) -> usize {
        let outages = self.log.outages.iter().filter(|outage| outage.from <= to && from <= outage.to);
        let ends = self.log.processes.iter().filter(|process| (from..=to).contains(&process.ended_at));
        let kills = self.log.child_kills().filter(|kill| (from..=to).contains(&kill.at));
        outages.count() + ends.count() + kills.count()
    }

    /// Returns how late a scheduler was for the firing. It is negative if it was up before.
    fn lateness(&self, process: &Process) -> i64 {
        process.called_at - self.time.start
    }

    /// Returns whether a run has succeeded, and the scheduler `next` must not repeat it at `starts_at`.
    fn forbids_repeat(&self, (process, run): (&Process, &Run), next: &Process, starts_at: i64) -> bool {
        let id = |wanted| self.log.processes.iter().take_while(|other| !std::ptr::eq(*other, wanted)).count();
        let standby = self.time.end - self.time.start;
        let success = Success { log: self.log, process: id(process), run, ttl: self.plan.ttl, standby };
        run.ending == Ending::Succeeded
            && !success.may_be_repeated_by(id(next), next.called_at.max(self.time.start), starts_at)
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
                self.log.outages.iter().any(|it| it.from <= run.from && self.time.start <= it.to);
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
            } else if earlier.iter().any(|success| self.forbids_repeat(*success, process, run.from)) {
                return Err("it has started again after its success");
            } else if failures > self.line.retries as usize {
                return Err("it has started again with no retry left");
            } else if is_in_backoff && !has_outage {
                return Err("it was resumed before the delay for its stops was over");
            } else if deaths > MAX_TAKEOVERS {
                return Err("it was taken over after a third death");
            } else if self.lateness(process) > limit && !may_be_attempted {
                return Err("it was caught up although it was too late, or older than the schedule");
            } else if process.called_at >= self.time.end {
                return Err("it was caught up although it was not the latest");
            }
        }
        Ok(())
    }

    /// Returns whether a scheduler must stand by for the firing.
    fn is_on_duty(&self, process: &Process) -> bool {
        // A scheduler has been idle and undisturbed before the firing, so the store knows the schedule.
        let is_known = self.log.processes.iter().any(|other| {
            other.runs.is_empty()
                && other.struck_at.is_none()
                && other.called_at + 10 * MINUTE < other.ended_at.min(self.time.start)
        });
        let is_attempted = self.runs.first().is_some_and(|(_, run)| run.from < process.called_at);
        let late = self.lateness(process);
        late < MINUTE || is_attempted || (is_known && late < self.line.catch_up)
    }

    fn check_progress(&self, quiet: &[Range<i64>]) -> Result<(), &'static str> {
        for time in quiet.iter().filter(|time| time.start < self.time.end && self.time.start < time.end) {
            let Some(due) = self.next_attempt_due(time.start) else { break };
            let waited = |process: &Process| {
                time.end.min(self.time.end).min(process.ended_at) - time.start.max(due).max(process.called_at)
            };
            let mut on_duty = self.log.processes.iter().filter(|it| waited(it) > 2 * self.plan.ttl);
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
            let outages = self.log.outages.iter().filter(|outage| outage.from <= time);
            outages.map(|outage| outage.to).fold(last.to, i64::max)
                + (self.line.retry_delay << (failures - 1))
        });
        (!is_over).then_some(due)
    }

    fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        let Some((first, _)) = self.runs.first() else {
            let is_late = |process: &Process| self.time.contains(&process.called_at);
            events.extend(self.log.processes.iter().any(is_late).then_some(Event::FiringNotCaughtUp));
            return events;
        };
        events.push(Event::Period);
        events.extend((self.lateness(first) > MINUTE).then_some(Event::FiringCaughtUp));
        events.extend(self.runs.iter().map(|_| Event::Start));
        events.extend(self.runs.windows(2).map(|pair| match pair[0].1.ending {
            Ending::Succeeded => Event::Repeat,
            Ending::Failed => Event::Retry,
            Ending::Killed => Event::TakeoverAfterKill,
            Ending::Stopped => Event::TakeoverAfterStop,
            Ending::Lost => Event::TakeoverAfterLoss,
        }));
        events
    }
}
