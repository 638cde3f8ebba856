//! What the schedulers have loaded and run, and what the list of jobs has shown. Times are milliseconds since 1970.

use std::collections::BTreeMap;
use std::fmt;

use crate::jobs::calendar::timestamp;
pub(super) use crate::jobs::cron::daemon::LoadEnd;

/// The record of a scenario. Each list is in the order of time.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) loads: Vec<Load>,
    pub(super) runs: Vec<Run>,
    pub(super) listings: Vec<Listing>,
    pub(super) messages: Vec<Message>,
    /// What has gone wrong that no scenario plans.
    pub(super) errors: Vec<String>,
    /// When the scenario ended.
    pub(super) end: i64,
}

/// The time in which one scheduler had one version.
#[derive(Debug, Clone)]
pub(super) struct Load {
    pub(super) process: usize,
    pub(super) version: usize,
    pub(super) is_reload: bool,
    pub(super) from: i64,
    pub(super) to: i64,
    /// `None` if it has lasted to the end of the scenario.
    pub(super) end: Option<LoadEnd>,
}

/// One start of a line's work.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) process: usize,
    pub(super) version: usize,
    pub(super) job: String,
    pub(super) firing: i64,
    pub(super) from: i64,
    /// When the work has ended, or is going to.
    pub(super) to: i64,
    /// How the work has ended, or is going to.
    pub(super) ending: Ending,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Completed,
    Stopped,
    Killed,
    Lost,
}

/// A sentence that a scheduler's keeper has logged.
#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) process: usize,
    pub(super) at: i64,
    pub(super) text: String,
}

/// One read of the list of jobs.
#[derive(Debug, Clone)]
pub(super) struct Listing {
    pub(super) at: i64,
    pub(super) jobs: BTreeMap<String, Health>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Fine,
    Missed,
    Failed,
}

impl Load {
    pub(super) fn overlaps(&self, from: i64, to: i64) -> bool {
        self.from <= to && from <= self.to
    }

    pub(super) fn covers(&self, from: i64, to: i64) -> bool {
        self.from <= from && to <= self.to
    }
}

impl Journal {
    /// Ends the current load of a process.
    pub(super) fn end_load(&mut self, process: usize, end: LoadEnd, now: i64) {
        if let Some(load) = self.loads.iter_mut().rfind(|load| load.process == process) {
            load.to = now;
            load.end = Some(end);
        }
    }

    /// Returns until when a process has scheduled any version.
    pub(super) fn up_until(&self, process: usize) -> i64 {
        self.loads.iter().rfind(|load| load.process == process).map_or(0, |load| load.to)
    }
}

impl fmt::Display for Journal {
    /// Writes the events in their order, one per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut events = Vec::new();
        for Load { process, version, is_reload, from, to, end } in &self.loads {
            let verb = if *is_reload { "reloads" } else { "starts" };
            events.push((*from, format!("scheduler {process} {verb} with version {version}")));
            if let Some(end @ (LoadEnd::Stopped | LoadEnd::Killed)) = end {
                events.push((*to, format!("scheduler {process} ends: {end:?}")));
            }
        }
        for Run { process, version, job, firing, from, to, ending } in &self.runs {
            let firing = timestamp(*firing);
            events.push((*from, format!("scheduler {process} runs {job} of version {version} for {firing}")));
            events.push((*to, format!("the run of {job} ends: {ending:?}")));
        }
        for Message { process, at, text } in &self.messages {
            events.push((*at, format!("scheduler {process} logs: {text}")));
        }
        for Listing { at, jobs } in &self.listings {
            events.push((*at, format!("list: {jobs:?}")));
        }
        events.sort_by_key(|(time, _)| *time);
        events.iter().try_for_each(|(time, text)| writeln!(f, "{:.3} {text}", timestamp(*time)))
    }
}
