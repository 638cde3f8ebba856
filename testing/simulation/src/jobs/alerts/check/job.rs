//! What the journal says of one job: when it was meant to run, what ran, and what kept it from running.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{GRACE, PROMPT, REQUESTS};
use crate::jobs::alerts::plan::Plan;
use crate::jobs::fleet::crontab::Line;
use crate::jobs::fleet::journal::{Ending, Journal, Load, LoadEnd, Message, Outage, Run};

pub(super) struct Job<'a> {
    pub(super) plan: &'a Plan,
    pub(super) journal: &'a Journal,
    pub(super) name: String,
    /// The crontab that it belongs to. Its line, runs and loads are those of that crontab.
    pub(super) crontab: &'static str,
    pub(super) line: Line,
    pub(super) runs: Vec<&'a Run>,
    pub(super) messages: Vec<&'a Message>,
    pub(super) pauses: Vec<Range<i64>>,
    /// The loads that have it.
    pub(super) loads: Vec<&'a Load>,
    /// From this time on, nothing is expected of it. It is `i64::MAX` for a job that stays.
    pub(super) retired_at: i64,
    /// By how much two parties may disagree on a time.
    pub(super) margin: i64,
}

/// Returns whether a span has a moment between `from` and `to`.
pub(super) fn overlaps(span: &Range<i64>, from: i64, to: i64) -> bool {
    span.start <= to && from <= span.end
}

/// Postpones the deadline for news from the time `since` past the times in which the monitor is silent.
pub(super) fn postpone(silences: impl Iterator<Item = Range<i64>>, since: i64, mut deadline: i64) -> i64 {
    for silence in silences {
        if overlaps(&(silence.start..silence.end + GRACE), since, deadline) {
            deadline = deadline.max(silence.end + GRACE);
        }
    }
    deadline
}

/// Returns the crontab that has loaded a job first. If two have started together, it is the one that has run it first.
fn owner(plan: &Plan, journal: &Journal, job: &str) -> &'static str {
    let mut loads = journal.loads.iter().filter(|load| plan.versions[load.version].has(job));
    let Some(first) = loads.next() else { return "" };
    let crontab = plan.crontab(first.version);
    let is_race =
        loads.any(|load| plan.crontab(load.version) != crontab && load.from < first.from + REQUESTS);
    match journal.runs.iter().find(|run| run.job == job) {
        Some(run) if is_race => plan.crontab(run.version),
        Some(_) | None => crontab,
    }
}

impl<'a> Job<'a> {
    /// Returns the jobs that any scheduler has loaded.
    pub(super) fn all(plan: &'a Plan, journal: &'a Journal) -> Vec<Self> {
        let mut by_name = BTreeMap::new();
        for version in journal.loads.iter().map(|load| &plan.versions[load.version]) {
            let owned =
                version.lines.iter().filter(|line| owner(plan, journal, &line.job()) == version.crontab);
            by_name.extend(owned.map(|line| (line.job(), (version.crontab, *line))));
        }
        by_name.into_values().map(|(crontab, line)| Self::new(plan, journal, crontab, line)).collect()
    }

    fn new(plan: &'a Plan, journal: &'a Journal, crontab: &'static str, line: Line) -> Self {
        let name = line.job();
        let is_own = |version: usize| plan.crontab(version) == crontab && plan.versions[version].has(&name);
        let pauses = journal.pauses.iter().filter(|pause| pause.job == name);
        let mut job = Self {
            plan,
            journal,
            crontab,
            line,
            runs: journal.runs.iter().filter(|run| run.job == name && is_own(run.version)).collect(),
            messages: journal.messages.iter().filter(|message| message.job == name).collect(),
            pauses: pauses.map(|pause| pause.time.clone()).collect(),
            loads: journal.loads.iter().filter(|load| is_own(load.version)).collect(),
            retired_at: i64::MAX,
            margin: plan.spread() + REQUESTS,
            name,
        };
        let by_operator = journal.retirements.iter().filter(|(name, _)| *name == job.name).map(|(_, at)| *at);
        job.retired_at = by_operator.chain(job.dropped_at()).min().unwrap_or(i64::MAX);
        job
    }

    /// Returns when its line was dropped, if that retires it.
    fn dropped_at(&self) -> Option<i64> {
        let last_loaded = self.loads.last()?.from;
        let left = self.loads.iter().map(|load| load.to).max()?;
        let is_clean = self.loads.iter().all(|load| load.end != Some(LoadEnd::Killed));
        // A version that is loaded later replaces the job's. An older one that still runs does so only after a clean stop.
        let is_successor = |load: &&Load| {
            let version = &self.plan.versions[load.version];
            let replaces = load.from > last_loaded || (is_clean && load.to > left + GRACE / 2);
            replaces
                && version.crontab == self.crontab
                && !version.has(&self.name)
                && self.plan.retires(&self.line, version)
        };
        Some(self.journal.loads.iter().find(is_successor)?.from.max(left))
    }

    /// Returns when a scheduler first had it.
    pub(super) fn added_at(&self) -> i64 {
        self.loads.first().map_or(0, |load| load.from)
    }

    pub(super) fn successes(&self) -> impl Iterator<Item = &'a Run> {
        self.runs.iter().copied().filter(|run| run.ending == Ending::Succeeded)
    }

    /// Returns when a run's attempt ended. Blocking work goes on after that.
    pub(super) fn end_of(&self, run: &Run) -> i64 {
        if run.ending == Ending::TimedOut { run.to.min(run.from + self.line.at_most) } else { run.to }
    }

    pub(super) fn is_paused_between(&self, from: i64, to: i64) -> bool {
        self.pauses.iter().any(|pause| overlaps(pause, from, to))
    }

    pub(super) fn has_outage_between(&self, from: i64, to: i64) -> bool {
        self.journal.outages.iter().any(|outage| overlaps(&outage.time(), from - REQUESTS, to + REQUESTS))
    }

    /// Returns whether an outage may have kept a run's result from the store.
    pub(super) fn may_be_unrecorded(&self, run: &Run) -> bool {
        self.has_outage_between(run.from, run.to)
    }

    /// Returns whether a run has left its lease to expire.
    pub(super) fn may_have_kept_lease(&self, run: &Run) -> bool {
        matches!(run.ending, Ending::Killed | Ending::Lost) || self.has_outage_between(run.to, run.to)
    }

    /// Returns whether no scheduler had the job at some time between `from` and `to`, and for longer than a short restart.
    pub(super) fn has_downtime_between(&self, from: i64, to: i64) -> bool {
        self.loads.iter().filter(|load| load.end.is_some()).any(|ended| {
            let later = self.loads.iter().filter(|load| load.to > ended.to);
            let back = later.map(|load| load.from).min().unwrap_or(i64::MAX);
            back - ended.to >= PROMPT && overlaps(&(ended.to..back), from, to)
        })
    }

    /// Postpones the deadline for news from the time `since`, because the monitor is silent during a pause or an outage.
    pub(super) fn postpone(&self, since: i64, deadline: i64) -> i64 {
        postpone(
            self.pauses.iter().cloned().chain(self.journal.outages.iter().map(Outage::time)),
            since,
            deadline,
        )
    }
}
