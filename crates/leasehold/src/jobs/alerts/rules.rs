//! Decides which notification a job is due.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use crate::history::micros;
use crate::jobs::list::JobStatus;

/// Two readings of one failure's time may differ by this much, because some stores report ages in whole seconds.
const TIME_TOLERANCE: Duration = Duration::from_secs(2);
/// A failure that is older than this is not reported if the job has recovered.
const MAX_FAILURE_AGE: Duration = Duration::from_secs(24 * 3600);

/// What a notification about a job reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A firing has ended without a success.
    Failed,
    /// The job has not succeeded within its limit.
    Overdue,
    /// A firing has not started, or a run hangs.
    Missed,
    /// The job's alert has ended.
    Recovered,
}

impl fmt::Display for Event {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(formatter)
    }
}

/// A notification to send.
#[derive(Debug, Clone, Copy)]
pub struct Notice {
    /// What it reports.
    pub event: Event,
    /// Whether the receiver has had this event before.
    pub is_reminder: bool,
}

impl Notice {
    /// Returns whether it reports only that a firing or a retry has not started, which none can while the store is down.
    pub(super) fn is_for_missing_start(self, job: &JobStatus) -> bool {
        match self.event {
            Event::Missed => true,
            Event::Failed => job.last_failure.as_ref().is_some_and(|run| run.retry_within.is_some()),
            Event::Overdue | Event::Recovered => false,
        }
    }
}

/// What the receiver knows of a job.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reported {
    /// Whether `failed` is open.
    pub failed: bool,
    /// Whether `overdue` is open.
    pub overdue: bool,
    /// Whether `missed` is open.
    pub missed: bool,
    /// The wall-clock time of the sample that it is based on, in microseconds.
    pub at: u64,
    /// The duration of that sample's last failed run, which tells it from the next one.
    pub failure_ms: Option<u64>,
}

impl Reported {
    /// Returns whether the job has an open alert.
    #[must_use]
    pub fn has_problem(&self) -> bool {
        self.failed || self.overdue || self.missed
    }

    /// Returns whether the job has failed since, even if it has succeeded again. A failure with a retry left does not count.
    fn lacks_failure_of(&self, job: &JobStatus) -> bool {
        let last = job.last_failure.as_ref().filter(|run| run.retry_within.is_none());
        last.filter(|run| run.ago < MAX_FAILURE_AGE).is_some_and(|run| {
            let ended = job.at.saturating_sub(micros(run.ago));
            let tolerance = micros(TIME_TOLERANCE);
            ended > self.at + tolerance || (ended + tolerance > self.at && self.failure_ms != Some(run.ms))
        })
    }
}

/// Returns the next change of what the receiver knows, and the notification to send for it, if any. `repeat` is the time
/// between reminders.
pub(super) fn next(
    job: &JobStatus,
    old: Reported,
    repeat: Option<Duration>,
) -> Option<(Option<Notice>, Reported)> {
    let failed = job.has_failed();
    // A pause gives a job more time, but only a success ends an alert.
    let overdue = job.is_overdue() || (old.overdue && job.is_excused());
    let missed = job.has_missed() || (old.missed && job.next_due.is_some_and(|due| due <= old.at));
    let now = Reported { at: job.at, failure_ms: job.last_failure.as_ref().map(|run| run.ms), ..old };
    let first = |event| Some(Notice { event, is_reminder: false });
    if job.is_paused() {
        None
    } else if !old.failed && (failed || old.lacks_failure_of(job)) {
        Some((first(Event::Failed), Reported { failed: true, ..now }))
    } else if overdue && !old.overdue {
        Some((first(Event::Overdue), Reported { overdue, ..now }))
    } else if missed && !old.has_problem() {
        Some((first(Event::Missed), Reported { missed, ..now }))
    } else if old.has_problem() && !failed && !overdue && !missed && !job.is_retrying() {
        Some((first(Event::Recovered), Reported { failed, overdue, missed, ..now }))
    } else if old.overdue && !overdue {
        Some((None, Reported { overdue, missed, ..now }))
    } else {
        repeat.filter(|repeat| job.at.saturating_sub(old.at) >= micros(*repeat))?;
        let problems = [(job.is_overdue(), Event::Overdue), (failed, Event::Failed), (missed, Event::Missed)];
        let (_, event) = problems.into_iter().find(|(has, _)| *has)?;
        Some((Some(Notice { event, is_reminder: true }), now))
    }
}
