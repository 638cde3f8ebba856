//! What a journal says about one job: who had its line at which time, and from when on that was gone.

use std::ops::Range;

use crate::jobs::calendar::SECOND;
use crate::jobs::deployments::plan::Plan;
use crate::jobs::fleet::crontab::Line;
use crate::jobs::fleet::journal::{Journal, Load, LoadEnd, Run};

/// The time in which a scheduler tells the store about a load, or starts a run.
pub(super) const MOMENT: i64 = SECOND / 2;
/// How often a scheduler looks for versions that nobody runs.
pub(super) const HEARTBEAT: i64 = 10 * SECOND;
/// For how long a scheduler that was killed still counts as running.
const SILENCE: i64 = 30 * SECOND;
/// How long after its last stop a newer version counts as withdrawn.
pub(super) const WITHDRAWAL: i64 = 30 * SECOND;

pub(super) struct Job<'a> {
    pub(super) plan: &'a Plan,
    pub(super) journal: &'a Journal,
    pub(super) name: &'a str,
    pub(super) runs: Vec<&'a Run>,
    /// The loads that have the job, each with its line.
    pub(super) loads: Vec<(&'a Load, &'a Line)>,
    pub(super) pause: Option<Range<i64>>,
}

impl<'a> Job<'a> {
    pub(super) fn new(plan: &'a Plan, journal: &'a Journal, name: &'a str) -> Self {
        let runs = journal.runs.iter().filter(|run| run.job == name).collect();
        let loads =
            journal.loads.iter().filter_map(|load| Some((load, plan.line(load.version, name)?))).collect();
        let pause = plan.pause.as_ref().filter(|pause| pause.job == name).map(|pause| pause.time.clone());
        Self { plan, journal, name, runs, loads, pause }
    }

    pub(super) fn line(&self, version: usize) -> Option<&'a Line> {
        self.plan.line(version, self.name)
    }

    pub(super) fn is_scheduled_at(&self, time: i64) -> bool {
        self.loads.iter().any(|(load, _)| load.covers(time, time))
    }

    /// Returns whether the selected lines were certainly not there at `time`: nobody had loaded one yet, or a load had
    /// replaced or removed them. Stopping a scheduler removes nothing.
    pub(super) fn is_absent_at(&self, time: i64, is_selected: impl Fn(&Line) -> bool) -> bool {
        let selected = self.loads.iter().filter(|(load, line)| load.from <= time && is_selected(line));
        selected.into_iter().all(|(load, _)| self.is_replaced_by(time, load))
    }

    /// Returns whether the line of the `old` load has ended, and some scheduler must have noticed that by `time`.
    fn is_replaced_by(&self, time: i64, old: &Load) -> bool {
        let loads = &self.journal.loads;
        // The store may learn of two schedulers' loads in either order, if those come together.
        let margin = |load: &Load| if load.process == old.process { 0 } else { MOMENT };
        let mut later = loads.iter().filter(|load| load.from > old.from + margin(load));
        let gone_at = self.signed_off_at(old);
        self.is_withdrawn_by(time, old)
            || later.any(|load| {
                let looks_at =
                    if load.from > gone_at + MOMENT { load.from } else { gone_at + HEARTBEAT + MOMENT };
                self.compares_versions(load) && looks_at + MOMENT < load.to.min(time)
            })
    }

    /// Returns whether a load belongs to the deployed crontab, and its file has a job or a commented-out line.
    fn compares_versions(&self, load: &Load) -> bool {
        let has_comment = self.plan.commented_out.contains_key(&load.version);
        self.plan.other_crontab != Some(load.version)
            && (self.plan.empty_file != Some(load.version) || has_comment)
    }

    /// Returns the loads until `time` that schedulers cannot tell from the `old` one.
    pub(super) fn alike(&self, old: &Load, time: i64) -> Vec<&'a Load> {
        let loads = self.journal.loads.iter();
        loads.filter(|load| load.from <= time && self.plan.are_alike(load.version, old.version)).collect()
    }

    /// Returns whether all schedulers of the `old` load's version were stopped, and another must have noticed that by `time`.
    pub(super) fn is_withdrawn_by(&self, time: i64, old: &Load) -> bool {
        let alike = self.alike(old, time);
        if !alike.iter().all(|load| load.end == Some(LoadEnd::Stopped) && load.from + MOMENT < load.to) {
            return false;
        }
        let stopped_at = alike.iter().map(|load| load.to).max().unwrap_or(time);
        let noticed_at = stopped_at + WITHDRAWAL + HEARTBEAT + 2 * MOMENT;
        let has_lines =
            |load: &Load| self.compares_versions(load) && self.plan.empty_file != Some(load.version);
        noticed_at < time
            && self.journal.loads.iter().any(|load| has_lines(load) && load.covers(stopped_at, noticed_at))
    }

    /// Returns from when on the other schedulers can know that a load has ended.
    fn signed_off_at(&self, load: &Load) -> i64 {
        let is_killed_with_it = |other: &Load| {
            other.process == load.process && other.end == Some(LoadEnd::Killed) && other.to < load.to + MOMENT
        };
        if self.journal.loads.iter().any(is_killed_with_it) { load.to + SILENCE } else { load.to }
    }
}
