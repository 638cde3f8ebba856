//! Decides which notification a job is due.

use std::fmt;
use std::time::Duration;

use serde::Serialize;

use super::availability::StoreState;
use crate::history::{AGE_TOLERANCE, micros};
use crate::jobs::facts::entry::RetireReason;
use crate::jobs::monitor::status::JobStatus;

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
    /// Why the job was retired, if that has ended its alert.
    pub retirement: Option<RetireReason>,
}

impl Notice {
    pub(super) fn first(event: Event) -> Self {
        Self { event, is_reminder: false, retirement: None }
    }

    /// Returns whether it reports only that a firing or a retry has not started, which none can while the store is down.
    pub(super) fn is_for_missing_start(self, job: &JobStatus) -> bool {
        match self.event {
            Event::Missed => true,
            Event::Failed => had_retry_left(job),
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
}

/// A job, and all that decides its next notification.
#[derive(Debug, Clone, Copy)]
pub(super) struct Comparison<'a> {
    pub(super) job: &'a JobStatus,
    pub(super) old: Reported,
    /// How many of its firings must fail in a row.
    pub(super) threshold: u32,
    /// The time between reminders.
    pub(super) repeat: Option<Duration>,
    pub(super) store: StoreState,
}

impl Comparison<'_> {
    /// Returns the next change of what the receiver knows, and the notification to send for it, if any.
    pub(super) fn next(&self) -> Option<(Option<Notice>, Reported)> {
        let Self { job, old, .. } = *self;
        let failed = job.has_failed() && !self.is_held_back();
        // A pause gives a job more time, but only a success ends an alert.
        let overdue = job.is_overdue() || (old.overdue && job.is_excused());
        let missed = self.is_missing() || (old.missed && !self.has_caught_up());
        let failure_ms = job.last_failure.as_ref().map(|run| run.ms);
        let now = Reported { at: job.at, failure_ms, ..old };
        let first = |event| Some(Notice::first(event));
        let is_healthy = !failed && !overdue && !missed && job.unread_lock().is_none();
        let has_recovered = old.has_problem() && is_healthy && self.has_succeeded();
        let recovery = (first(Event::Recovered), Reported { at: job.at, failure_ms, ..Reported::default() });
        if job.is_paused() {
            return if has_recovered { Some(recovery) } else { None };
        }
        if !old.failed && (failed || self.has_unreported_failure() || self.has_unreported_sibling_failure()) {
            Some((first(Event::Failed), Reported { failed: true, missed: old.missed && missed, ..now }))
        } else if overdue && !old.overdue {
            Some((first(Event::Overdue), Reported { overdue, ..now }))
        } else if !old.has_problem() && (missed || self.has_unreported_miss()) {
            Some((first(Event::Missed), Reported { missed: true, ..now }))
        } else if has_recovered {
            Some(recovery)
        } else if old.overdue && !overdue && (old.failed || missed) {
            Some((None, Reported { overdue, missed, ..now }))
        } else {
            let event = self.reminder()?;
            Some((Some(Notice { is_reminder: true, ..Notice::first(event) }), now))
        }
    }

    fn reminder(&self) -> Option<Event> {
        let Self { job, old, .. } = *self;
        if job.at.saturating_sub(old.at) < micros(self.repeat?) {
            None
        } else if job.is_overdue() {
            Some(Event::Overdue)
        } else if old.failed && job.has_failed() {
            Some(Event::Failed)
        } else if self.is_missing() {
            Some(Event::Missed)
        } else {
            None
        }
    }

    /// Returns whether the job has failed, but too few times in a row. A stored failure may have no count.
    fn is_held_back(&self) -> bool {
        let is_too_few = |count| self.threshold > 1 && count < self.threshold;
        self.job.has_failed() && self.job.failures_in_a_row().is_some_and(is_too_few)
    }

    /// Returns whether the job has missed a firing, or hangs. Only a failure that is reported stands for that.
    fn is_missing(&self) -> bool {
        self.job.has_missed() || (self.is_held_back() && self.job.miss().is_some())
    }

    /// Returns whether a firing has failed since the last report, even if the job has succeeded again.
    fn has_unreported_failure(&self) -> bool {
        let Self { job, old, .. } = *self;
        let Some(firing) = job.last_failed_firing() else { return false };
        let is_held_back = firing.in_a_row.is_some_and(|count| count < self.threshold);
        // An outage may explain a retry that has not started, but not a run that has left no result, nor the firings before.
        let is_excused = firing.has_lost_retry
            && self.store.may_explain_time(firing.at)
            && firing.in_a_row.is_none_or(|count| count <= self.threshold);
        if is_held_back || is_excused || job.at.saturating_sub(firing.at) >= micros(MAX_FAILURE_AGE) {
            return false;
        }
        let tolerance = micros(AGE_TOLERANCE);
        let is_other_run =
            !had_retry_left(job) && old.failure_ms != job.last_failure.as_ref().map(|run| run.ms);
        firing.at > old.at + tolerance || (firing.at + tolerance > old.at && is_other_run)
    }

    /// Returns whether another period under its name has failed and recovered since the last report.
    fn has_unreported_sibling_failure(&self) -> bool {
        self.job.recovered_sibling.as_ref().is_some_and(|(_, at)| {
            *at > self.old.at + micros(AGE_TOLERANCE)
                && self.job.at.saturating_sub(*at) < micros(MAX_FAILURE_AGE)
        })
    }

    /// Returns whether a firing since the last report has never started, although a later one has.
    fn has_unreported_miss(&self) -> bool {
        let Some(passed) = self.job.passed_over() else { return false };
        passed.firing > self.old.at && !self.store.may_explain_time(passed.firing)
    }

    /// Returns whether the job has succeeded since `missed` was reported.
    ///
    /// One sample may show both that the firing of 12:00 never started and that the one of 12:05 has succeeded. That
    /// success counts too, although it is older than the report.
    fn has_caught_up(&self) -> bool {
        match self.job.passed_over() {
            Some(passed) if passed.noticed_at >= self.old.at => {
                self.has_success_since(passed.firing.min(self.old.at))
            }
            _ => self.has_success_since(self.old.at),
        }
    }

    /// Returns whether a success can end the job's alert. A later firing that only runs or retries cannot.
    fn has_succeeded(&self) -> bool {
        let Some(success) = &self.job.last_success else { return false };
        let is_last_result = self.job.last_failure.as_ref().is_none_or(|failure| success.ago <= failure.ago);
        !self.job.is_retrying() && (is_last_result || self.has_success_since(self.old.at))
    }

    fn has_success_since(&self, time: u64) -> bool {
        let Some(success) = &self.job.last_success else { return false };
        self.job.at.saturating_sub(micros(success.ago)) + micros(AGE_TOLERANCE) > time
    }
}

fn had_retry_left(job: &JobStatus) -> bool {
    job.last_failure.as_ref().is_some_and(|run| run.retry_within.is_some())
}
