//! What the schedulers have loaded and run, what the operator has done, and what the monitor has sent. Times are true
//! milliseconds since 1970.

use std::fmt;
use std::ops::Range;

use crate::jobs::calendar::timestamp;
use crate::jobs::cron::daemon::LoadEnd;

/// The record of a scenario. Each list is in the order of time.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) loads: Vec<Load>,
    pub(super) runs: Vec<Run>,
    pub(super) messages: Vec<Message>,
    /// The pauses, each with its job.
    pub(super) pauses: Vec<(String, Range<i64>)>,
    pub(super) outages: Vec<Range<i64>>,
    /// The jobs that an operator has retired, each with the time.
    pub(super) retirements: Vec<(String, i64)>,
    /// What has gone wrong that no scenario plans.
    pub(super) errors: Vec<String>,
    /// When the scenario ended.
    pub(super) end: i64,
}

/// The time in which one scheduler had one version.
#[derive(Debug, Clone)]
pub(super) struct Load {
    pub(super) process: usize,
    pub(super) host: usize,
    pub(super) version: usize,
    pub(super) from: i64,
    pub(super) to: i64,
    /// `None` if it has lasted to the end of the scenario.
    pub(super) end: Option<LoadEnd>,
}

/// One start of a job's work.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) host: usize,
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
    Succeeded,
    Failed,
    /// It has reached `at_most`. Blocking work goes on after that.
    TimedOut,
    Stopped,
    Killed,
    Lost,
}

/// A notification about a job.
#[derive(Debug, Clone)]
pub(super) struct Message {
    pub(super) at: i64,
    pub(super) job: String,
    pub(super) news: News,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum News {
    Failed,
    Missed,
    Overdue,
    /// `recovered`, because of a success.
    Succeeded,
    /// `recovered`, because of a retirement.
    Retired,
}

impl News {
    pub(super) fn is_closing(self) -> bool {
        matches!(self, Self::Succeeded | Self::Retired)
    }
}

impl fmt::Display for Journal {
    /// Writes the events in their order, one per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut events = Vec::new();
        for Load { process, host, version, from, to, end } in &self.loads {
            events.push((*from, format!("scheduler {process} on host {host} loads version {version}")));
            if let Some(end @ (LoadEnd::Stopped | LoadEnd::Killed)) = end {
                events.push((*to, format!("scheduler {process} ends: {end:?}")));
            }
        }
        for Run { host, job, firing, from, to, ending } in &self.runs {
            events.push((*from, format!("host {host} runs {job} for {}", timestamp(*firing))));
            events.push((*to, format!("the run of {job} ends: {ending:?}")));
        }
        for (job, time) in &self.pauses {
            events
                .extend([(time.start, format!("{job} is paused")), (time.end, format!("{job} is resumed"))]);
        }
        for time in &self.outages {
            events.push((time.start, "the store goes down".to_owned()));
            events.push((time.end, "the store is back".to_owned()));
        }
        events.extend(self.retirements.iter().map(|(job, at)| (*at, format!("an operator retires {job}"))));
        for Message { at, job, news } in &self.messages {
            events.push((*at, format!("the monitor sends {news:?} for {job}")));
        }
        events.sort_by_key(|(time, _)| *time);
        events.iter().try_for_each(|(time, text)| writeln!(f, "{:.3} {text}", timestamp(*time)))
    }
}
