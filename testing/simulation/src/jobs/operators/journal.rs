//! What the hosts and the operators have done and seen. Times are true milliseconds since 1970.

use std::fmt;
use std::ops::Range;

use crate::jobs::calendar::timestamp;
use crate::jobs::log::{Occurrence, Outage};

/// The record of a scenario.
#[derive(Debug, Default)]
pub(super) struct Journal {
    pub(super) processes: Vec<Process>,
    /// In the order of their starts.
    pub(super) runs: Vec<Run>,
    pub(super) outages: Vec<Outage>,
    pub(super) occurrences: Vec<Occurrence>,
    pub(super) pauses: Vec<Range<i64>>,
    /// The times in which a plain lock or a run by hand had the job's lock.
    pub(super) blocks: Vec<Range<i64>>,
    pub(super) forgets: Vec<i64>,
    /// The times of the triggers that must run a period.
    pub(super) triggers: Vec<i64>,
    /// The tokens of the runs by hand.
    pub(super) runs_by_hand: Vec<u64>,
    pub(super) listings: Vec<Listing>,
    /// The job's history at the end.
    pub(super) history: Vec<Record>,
    /// What has gone wrong that no scenario plans.
    pub(super) errors: Vec<String>,
}

#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) host: usize,
    pub(super) schedule: &'static str,
    /// The period that it was called for, unless it is a scheduler.
    pub(super) period: Option<usize>,
    pub(super) from: i64,
    /// When it was killed or told to stop.
    pub(super) stopped_at: Option<i64>,
}

/// One start of the work.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) process: usize,
    pub(super) period: usize,
    pub(super) token: u64,
    pub(super) from: i64,
    /// When the work has ended, or is going to.
    pub(super) to: i64,
    /// How the work has ended, or is going to.
    pub(super) ending: Ending,
    /// Whether the work has returned an error of its own, whatever had become of its lease.
    pub(super) has_returned_error: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    /// It has succeeded under a valid lease.
    Succeeded,
    Failed,
    AtMost,
    Broken,
    Lost,
    Killed,
    Stopped,
}

/// What the list of jobs has said.
#[derive(Debug, Clone)]
pub(super) struct Listing {
    pub(super) at: i64,
    /// When the last success ended.
    pub(super) succeeded_at: Option<i64>,
    pub(super) has_failed: bool,
    pub(super) is_overdue: bool,
    pub(super) overdue_limit: Option<i64>,
}

/// A row of the history.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) at: i64,
    pub(super) token: Option<u64>,
    pub(super) outcome: String,
    pub(super) reason: Option<String>,
}

impl fmt::Display for Journal {
    /// Writes the events in their order, one per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut events = Vec::new();
        for (id, Process { host, schedule, from, stopped_at, .. }) in self.processes.iter().enumerate() {
            events.push((*from, format!("process {id} comes up on host {host} with {schedule}")));
            events.extend(stopped_at.map(|time| (time, format!("process {id} is stopped"))));
        }
        for Run { process, period, token, from, to, ending, has_returned_error: _ } in &self.runs {
            events.push((*from, format!("process {process} starts period {period} with token {token}")));
            events.push((*to, format!("process {process} ends its work: {ending:?}")));
        }
        let outages: Vec<_> = self.outages.iter().map(|outage| outage.from..outage.to).collect();
        for (what, times) in [("an outage", &outages), ("a pause", &self.pauses), ("a block", &self.blocks)] {
            events.extend(times.iter().map(|time| (time.start, format!("{what} begins"))));
            events.extend(times.iter().map(|time| (time.end, format!("{what} ends"))));
        }
        events.extend(self.forgets.iter().map(|time| (*time, "an operator forgets the period".to_owned())));
        events.extend(self.triggers.iter().map(|time| (*time, "an operator triggers the period".to_owned())));
        for Listing { at, succeeded_at, has_failed, is_overdue, .. } in &self.listings {
            let success = succeeded_at.map(timestamp);
            events
                .push((*at, format!("list: success {success:?}, failed {has_failed}, overdue {is_overdue}")));
        }
        for Record { at, token, outcome, reason } in &self.history {
            events.push((*at, format!("history: {outcome}, token {token:?}, reason {reason:?}")));
        }
        events.extend(self.occurrences.iter().map(|occurrence| (occurrence.at, occurrence.to_string())));
        events.sort_by_key(|(time, _)| *time);
        events.iter().try_for_each(|(time, text)| writeln!(f, "{:.3} {text}", timestamp(*time)))
    }
}
