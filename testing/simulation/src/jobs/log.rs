//! What the hosts have observed, and the faults that have struck. Times are true milliseconds since 1970.

use std::fmt;

use super::calendar::timestamp;
use super::check::Event;
use super::plan::{Caller, Fault, Firing};

/// The record of a scenario.
#[derive(Debug, Default)]
pub struct Log {
    /// One for each firing, in their order.
    pub(super) processes: Vec<Process>,
    pub(super) outages: Vec<Outage>,
    pub(super) occurrences: Vec<Occurrence>,
    /// What has gone wrong that no scenario plans.
    pub(super) errors: Vec<String>,
}

/// A situation that a link or a scheduler has seen.
#[derive(Debug, Clone, Copy)]
pub(super) struct Occurrence {
    pub(super) at: i64,
    pub(super) process: usize,
    pub(super) event: Event,
}

/// The process of one firing.
#[derive(Debug, Clone)]
pub(super) struct Process {
    pub(super) firing: Firing,
    pub(super) called_at: i64,
    /// What its wall clock showed at the call.
    pub(super) wall: i64,
    /// When it first asked for the lock.
    pub(super) claimed_at: Option<i64>,
    /// When its fault struck.
    pub(super) struck_at: Option<i64>,
    pub(super) runs: Vec<Run>,
    pub(super) ended_at: i64,
    pub(super) outcome: Outcome,
}

/// One start of the work.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) from: i64,
    pub(super) to: i64,
    pub(super) ending: Ending,
    /// When the lease would have ended without a further renewal, as of the end of the work.
    pub(super) lease_end: i64,
    /// When an idempotent call lost its lease. The library lets such work go on.
    pub(super) lost_at: Option<i64>,
    /// What the library told the work.
    pub(super) attempt: u32,
    pub(super) period_start: Option<i64>,
    /// The outcomes of its two calls of the nested job.
    pub(super) inner: Vec<Outcome>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Succeeded,
    Failed,
    Killed,
    Stopped,
    /// The library has cancelled the work.
    Lost,
}

/// What a call has returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// It was killed or stopped first.
    None,
    Succeeded,
    Failed,
    Done,
    Held,
    GaveUp(String),
    Error(String),
    /// It did not return in time, or was skipped for a reason that no scenario has.
    Unexpected(String),
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Outage {
    pub(super) from: i64,
    pub(super) to: i64,
    /// The only process that it affects, if it does not affect all.
    pub(super) only: Option<usize>,
    pub(super) hangs: bool,
}

impl Log {
    /// Returns the kills of children whose schedulers have lived on.
    pub(super) fn child_kills(&self) -> impl Iterator<Item = &Occurrence> {
        self.occurrences.iter().filter(|occurrence| Event::CHILD_KILLS.contains(&occurrence.event))
    }
}

impl fmt::Display for Occurrence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {}: {:?}", self.process, self.event)
    }
}

impl Outage {
    /// Returns whether it affects a process at some time between `from` and `to`.
    pub(super) fn hits(&self, process: usize, from: i64, to: i64) -> bool {
        self.from <= to && from <= self.to && self.only.is_none_or(|only| only == process)
    }
}

impl Process {
    pub(super) fn is_scheduler(&self) -> bool {
        matches!(self.firing.caller, Caller::Scheduler { .. } | Caller::Cron { .. })
    }

    /// Returns when it was hit by this fault.
    pub(super) fn time_of(&self, fault: Fault) -> Option<i64> {
        self.struck_at.filter(|_| self.firing.fault.is_some_and(|(_, planned)| planned == fault))
    }

    /// Returns when it was killed or stopped.
    pub(super) fn aborted_at(&self) -> Option<i64> {
        self.time_of(Fault::Kill).or(self.time_of(Fault::Stop))
    }
}

impl fmt::Display for Log {
    /// Writes the events in their order, one per line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut events = Vec::new();
        for (id, process) in self.processes.iter().enumerate() {
            let Firing { line, host, caller, fault, .. } = process.firing;
            let mut add = |time, text: String| events.push((time, format!("process {id} {text}")));
            add(process.called_at, format!("calls line {line} on host {host} as {caller:?}"));
            process.claimed_at.into_iter().for_each(|time| add(time, "claims the lock".to_owned()));
            process
                .struck_at
                .zip(fault)
                .into_iter()
                .for_each(|(time, it)| add(time, format!("is hit: {it:?}")));
            for run in &process.runs {
                let period = run.period_start.map(timestamp);
                add(run.from, format!("starts attempt {} for {period:?}", run.attempt));
                add(run.to, format!("ends its work: {:?} {:?}", run.ending, run.inner));
            }
            add(process.ended_at, format!("returns {:?}", process.outcome));
        }
        events.extend(self.outages.iter().map(|outage| (outage.to, "an outage ends".to_owned())));
        events.extend(self.occurrences.iter().map(|occurrence| (occurrence.at, occurrence.to_string())));
        events.sort_by_key(|(time, _)| *time);
        events.iter().try_for_each(|(time, text)| writeln!(f, "{:.3} {text}", timestamp(*time)))
    }
}
