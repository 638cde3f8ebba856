//! Decides whether a job has failed, or is only retrying.

use std::time::Duration;

use super::JobStatus;
use crate::history::{EndedRun, micros};
use crate::jobs::decide::limits::START_ALLOWANCE;
use crate::jobs::decide::skew::Skew;
use crate::jobs::facts::entry::notes::WAIT_NOTE_INTERVAL;
use crate::jobs::facts::entry::{AGE_TOLERANCE, Entry, FailedFirings, RESULT_DELAY};
use crate::jobs::facts::pauses::past::Excuses;
use crate::jobs::list::parts::FailedFiring;

impl JobStatus {
    /// Returns whether its last run failed, and no other attempt is due or running. A scheduler's job has also failed until it
    /// succeeds again, even while a later firing [is retrying](Self::is_retrying).
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.has_open_failed_firing() || self.final_failure().is_some()
    }

    /// Returns whether its last run failed, and another attempt is due or running.
    #[must_use]
    pub fn is_retrying(&self) -> bool {
        let is_running = self.is_running || self.was_released_within(RESULT_DELAY);
        let has_retry = self.unresolved_failure().is_some_and(|failed| failed.retry_within.is_some());
        has_retry && (is_running || self.retry_until.is_some_and(|until| self.at < until))
    }

    /// Returns how many firings have failed since the last success. Returns `None` if it has failed, but an older version or
    /// another period under its name has run it, which do not count.
    #[must_use]
    pub fn failures_in_a_row(&self) -> Option<u32> {
        if self.final_failure().is_some() {
            return self.last_failed_firing()?.in_a_row;
        }
        Some(self.open_series().map_or(0, |firings| firings.count))
    }

    /// Returns the last firing that has failed, even if the job has succeeded since.
    #[must_use]
    pub fn last_failed_firing(&self) -> Option<FailedFiring> {
        let without_retry = self.last_failure.as_ref().filter(|run| run.retry_within.is_none());
        let given_up = self.final_failure().or(without_retry);
        let (Some(mut firings), None) = (self.failed_firings.clone(), &self.failed_sibling) else {
            return Some(FailedFiring { at: self.time_of(given_up?.ago), in_a_row: None });
        };
        if let Some(run) = self.final_failure() {
            firings = firings.with(run, run.ago, self.last_success.as_ref());
        }
        if firings.count == 0 {
            return None;
        }
        Some(FailedFiring {
            at: self.time_of(Duration::from_millis(firings.ago_ms)),
            in_a_row: Some(firings.count),
        })
    }

    /// Returns the last failure, unless a success has followed it.
    pub(crate) fn unresolved_failure(&self) -> Option<&EndedRun> {
        let failed = self.last_failure.as_ref()?;
        let Some(ok) = &self.last_success else { return Some(failed) };
        if self.failed_sibling.is_some() || self.has_open_failed_firing() {
            return Some(failed);
        }
        // A holder that wakes after its work was taken over records its failure after the success.
        let is_taken_over =
            failed.retry_within.is_some() && ok.started_ago() + AGE_TOLERANCE < failed.started_ago();
        if failed.ago < ok.ago && !is_taken_over { Some(failed) } else { None }
    }

    /// Returns the last failure, if neither a success nor another attempt follows it.
    fn final_failure(&self) -> Option<&EndedRun> {
        if self.is_retrying() { None } else { self.unresolved_failure() }
    }

    fn open_series(&self) -> Option<&FailedFirings> {
        self.failed_firings.as_ref().filter(|firings| firings.is_open(self.last_success.as_ref()))
    }

    fn has_open_failed_firing(&self) -> bool {
        self.is_scheduled && self.open_series().is_some()
    }

    /// Returns until when the retry of the last failure may start, unless the next firing supersedes it. With `*/5`, a retry
    /// that is due at 00:07 never starts.
    pub(super) fn retry_deadline(&self, entry: &Entry, excuses: &Excuses) -> Option<u64> {
        let failed = self.last_failure.as_ref()?;
        let within = failed.retry_within?;
        let deadline = self.time_of(failed.ago).saturating_add(micros(within));
        if !self.is_scheduled {
            return Some(deadline);
        }
        let allowed_after = |time: u64| time.saturating_add(micros(START_ALLOWANCE));
        let mut waits_until = entry.waited.map_or(0, |ago| self.time_of(ago) + micros(WAIT_NOTE_INTERVAL));
        // An attempt without a delay follows a stop or a loss. The start of the next firing judges that one.
        let has_delay = within > START_ALLOWANCE && failed.reason.as_deref() != Some(EndedRun::VANISHED);
        let skew = Skew::of_start(entry, self.at);
        if has_delay
            && self.failed_sibling.is_none()
            && let Some(next) = self.firing_after(failed.started_ago(), failed.slot.as_deref(), skew)
        {
            if allowed_after(skew.deadline(next)) <= deadline {
                return None;
            }
            waits_until = waits_until.min(next);
        }
        let deadline = deadline.max(allowed_after(waits_until));
        Some(excuses.extend(deadline, |resumed| Some(allowed_after(resumed))))
    }
}
