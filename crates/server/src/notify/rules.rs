//! Decides which notification a job is due.

use std::time::Duration;

use leasehold::jobs::list::JobStatus;
use leasehold_query::format::micros;
use serde::Serialize;

/// Two readings of one failure's time may differ by this much, because some stores report ages in whole seconds.
const TIME_TOLERANCE: Duration = Duration::from_secs(2);
/// A failure that is older than this is not reported if the job has recovered.
const MAX_FAILURE_AGE: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Event {
    Failed,
    Overdue,
    Recovered,
}

leasehold_query::display_json_name!(Event);

/// What the webhook knows of a job.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reported {
    pub(super) failed: bool,
    pub(super) overdue: bool,
    /// The wall-clock time of the sample that it is based on, in microseconds.
    pub(super) at: u64,
    /// The duration of that sample's last failed run, which tells it from the next one.
    pub(super) failure_ms: Option<u64>,
}

impl Reported {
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

/// Returns the next change of what the webhook knows, and the event to send for it, if any.
pub(super) fn next(job: &JobStatus, old: Reported) -> Option<(Option<Event>, Reported)> {
    let failed = job.has_failed();
    // A pause gives a job more time, but only a success ends an alert.
    let overdue = job.is_overdue() || (old.overdue && job.is_excused());
    let now = Reported { at: job.at, failure_ms: job.last_failure.as_ref().map(|run| run.ms), ..old };
    if job.is_paused() {
        None
    } else if !old.failed && (failed || old.lacks_failure_of(job)) {
        Some((Some(Event::Failed), Reported { failed: true, ..now }))
    } else if overdue && !old.overdue {
        Some((Some(Event::Overdue), Reported { overdue, ..now }))
    } else if (old.failed || old.overdue) && !failed && !overdue && !job.is_retrying() {
        Some((Some(Event::Recovered), Reported { failed, overdue, ..now }))
    } else {
        (old.overdue && !overdue).then_some((None, Reported { overdue, ..now }))
    }
}
