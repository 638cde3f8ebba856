//! Chooses the failure that a job shows, and finds until when its retry may start.

use super::basis::Basis;
use crate::history::{EndedRun, RecordText, micros};
use crate::jobs::decide::limits::START_ALLOWANCE;
use crate::jobs::decide::skew::Skew;
use crate::jobs::facts::entry::notes::WAIT_NOTE_INTERVAL;
use crate::jobs::monitor::results::Results;

#[derive(Clone, Copy)]
pub(super) struct LastFailure<'a> {
    pub(super) run: Option<&'a EndedRun>,
    /// Its period, if that is another one under the same name.
    pub(super) sibling: Option<&'a str>,
    pub(super) retry_until: Option<u64>,
}

impl<'a> LastFailure<'a> {
    /// The failure of a sibling is shown unless the listed period has failed too.
    pub(super) fn of(job: &Basis<'a>) -> Self {
        let own = Self::new(job, job.history.failed.as_ref(), None);
        match &job.entry.sibling_failed {
            Some(run) if !own.results(job).has_failed() => {
                Self::new(job, Some(run), job.entry.sibling_period.as_deref())
            }
            _ => own,
        }
    }

    fn new(job: &Basis<'_>, run: Option<&'a EndedRun>, sibling: Option<&'a str>) -> Self {
        Self { run, sibling, retry_until: run.and_then(|run| retry_deadline(job, run, sibling)) }
    }

    /// Returns the job's results, whoever holds its lock.
    pub(super) fn results(self, job: &Basis<'a>) -> Results<'a> {
        Results {
            at: job.at,
            is_scheduled: job.definition.is_scheduled,
            last_success: job.history.ok.as_ref(),
            last_failure: self.run,
            is_failure_of_sibling: self.sibling.is_some(),
            failed_firings: job.entry.failed_firings.as_ref(),
            retry_until: self.retry_until,
            is_retry_running: false,
        }
    }
}

/// Returns until when the retry of a failure may start, unless the next firing supersedes it. With `*/5`, a retry that is due
/// at 00:07 never starts.
fn retry_deadline(job: &Basis<'_>, failed: &EndedRun, sibling: Option<&str>) -> Option<u64> {
    let Basis { entry, excuses, .. } = job;
    let within = failed.retry_within?;
    let deadline = job.time_of(failed.ago).saturating_add(micros(within));
    if !job.definition.is_scheduled {
        return Some(deadline);
    }
    let allowed_after = |time: u64| time.saturating_add(micros(START_ALLOWANCE));
    let mut waits_until = entry.waited.map_or(0, |ago| job.time_of(ago) + micros(WAIT_NOTE_INTERVAL));
    // An attempt without a delay follows a stop or a loss, though it may wait for a cooldown. The start of the next firing
    // judges that one.
    let was_interrupted = matches!(failed.reason.as_deref(), Some(EndedRun::VANISHED | RecordText::STOPPED));
    let has_delay = within > START_ALLOWANCE && !was_interrupted;
    let skew = Skew::of_start(entry, job.at);
    if has_delay
        && sibling.is_none()
        && let Some(next) = job.firing_after(failed.started_ago(), failed.slot.as_deref(), skew)
    {
        if allowed_after(skew.deadline(next)) <= deadline {
            return None;
        }
        waits_until = waits_until.min(next);
    }
    let deadline = deadline.max(allowed_after(waits_until));
    Some(excuses.extend(deadline, |resumed| Some(allowed_after(resumed))))
}
