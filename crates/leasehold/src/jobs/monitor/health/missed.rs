//! Decides whether a job's schedulers have missed a firing. A job without a scheduler may not be meant to run in every period.

use std::time::Duration;

use crate::history::{SkipReason, micros};
use crate::jobs::decide::next::GRACE;
use crate::jobs::monitor::hung::HungRun;
use crate::jobs::monitor::job_facts::JobFacts;
use crate::jobs::monitor::parts::{Blocker, Miss};
use crate::jobs::monitor::results::Results;

/// How long a firing may stay without a start before it is missed.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// A job's locks are read once its firing is this late. A monitor must know the holder before the next minute's firing starts.
const LOOK_AFTER: Duration = Duration::from_secs(20);

/// Why a job's schedulers have left a firing's work undone, even if an earlier firing has failed.
#[derive(Debug, Clone)]
pub(crate) struct Misses {
    /// The holder that has blocked a firing for too long.
    pub(crate) blocked_by: Option<Blocker>,
    /// The run that has lasted too long.
    pub(crate) hung_run: Option<HungRun>,
    /// The firing that nobody has started.
    unstarted: Option<u64>,
}

impl Misses {
    /// Returns the reason that explains the others.
    pub(crate) fn worst(&self) -> Option<Miss<'_>> {
        if let Some(blocker) = &self.blocked_by {
            return Some(Miss::Blocked(blocker));
        }
        if let Some(run) = &self.hung_run {
            return Some(Miss::Hung(run));
        }
        Some(Miss::Unstarted { firing: self.unstarted? })
    }

    /// Returns whether the job counts as having missed a firing. A failure covers the firings after it that have not started.
    pub(super) fn counts(&self, results: Results<'_>) -> bool {
        match self.worst() {
            Some(Miss::Blocked(_) | Miss::Hung(_)) => true,
            Some(Miss::Unstarted { .. }) => results.unresolved_failure().is_none(),
            None => false,
        }
    }
}

/// Returns whether a firing should have started by now, so that the holders of the job's locks matter.
pub(crate) fn may_be_blocked(job: &JobFacts) -> bool {
    let Some(expected) = &job.expected else { return false };
    expected.unstarted.saturating_add(micros(LOOK_AFTER)) <= job.at && !job.is_paused()
}

/// Returns whether one holder explains all the firings that have not started.
pub(super) fn is_waiting_for_lock(job: &JobFacts, blocker: Option<&Blocker>) -> bool {
    let unstarted = job.expected.as_ref().map(|expected| expected.unstarted);
    blocker.is_some_and(|blocker| Some(blocker.firing) == unstarted)
}

/// A job, and all that may explain a firing without a start.
#[derive(Clone, Copy)]
pub(super) struct Firings<'a> {
    pub(super) job: &'a JobFacts,
    pub(super) results: Results<'a>,
    pub(super) blocker: Option<&'a Blocker>,
    /// Whether a whole period and any overdue limit have passed without a success.
    pub(super) lacks_period: bool,
    /// Whether its lock was released so lately that the next start may be on its way.
    pub(super) was_just_released: bool,
}

impl Firings<'_> {
    pub(super) fn misses(&self) -> Misses {
        Misses {
            blocked_by: self.blocker.filter(|blocker| self.has_waited_too_long_for(blocker)).cloned(),
            hung_run: self.hung_run(),
            unstarted: self.missed_start(),
        }
    }

    /// Returns the first firing that should have started, and whose wait nothing explains.
    pub(super) fn waiting_in_vain(&self) -> Option<u64> {
        let expected = self.job.expected.as_ref()?;
        if !self.is_idle() || self.was_just_released {
            return None;
        }
        let firing = self.unexcused_firing()?;
        let waiting_since = expected.skew.deadline(firing.max(expected.free_at));
        if waiting_since + micros(LOOK_AFTER) <= self.job.at { Some(firing) } else { None }
    }

    /// A job that always outlasts its period is not hung, so the holder must also have taken twice as long as the last success.
    fn has_waited_too_long_for(&self, blocker: &Blocker) -> bool {
        let usual = Duration::from_millis(self.job.last_success.as_ref().map_or(0, |run| run.ms));
        blocker.firing.saturating_add(micros(MAX_WAIT)) <= self.job.at
            && blocker.held >= usual.saturating_mul(2)
    }

    fn hung_run(&self) -> Option<HungRun> {
        if self.job.is_paused() {
            return None;
        }
        self.job.hang_limit?.judge(self.job.longest_running.clone()?)
    }

    /// Returns the firing that nobody has started, if a scheduler has recorded that, or after ten minutes or a whole period.
    fn missed_start(&self) -> Option<u64> {
        let job = self.job;
        let expected = job.expected.as_ref()?;
        // A scheduler that starts late may record a miss while the others are only waiting for the lock.
        if !self.is_idle() || job.at <= expected.free_at.saturating_add(micros(GRACE)) {
            return None;
        }
        // A standby also records that it has given up on a firing that has failed.
        let was_never_started = self.results.unresolved_failure().is_none()
            || job.last_skip.as_ref().is_some_and(|skip| skip.reason == SkipReason::Missed);
        if job.has_recorded_miss() && was_never_started {
            return if expected.unstarted <= job.at {
                Some(expected.unstarted)
            } else {
                job.due_since().or(job.missed_at)
            };
        }
        if self.was_just_released {
            return None;
        }
        let is_abandoned = expected.abandoned_at.is_some_and(|time| time < job.at) && self.lacks_period;
        if is_abandoned && !is_waiting_for_lock(job, self.blocker) {
            return Some(expected.unstarted);
        }
        self.unexcused_firing().filter(|firing| firing.saturating_add(micros(MAX_WAIT)) <= job.at)
    }

    /// Returns whether it is neither paused, nor running, nor waiting for a retry.
    fn is_idle(&self) -> bool {
        !self.job.is_paused() && self.job.running.is_none() && !self.results.is_retrying()
    }

    /// Returns the first firing whose work is not done, and that neither a skip nor a holder explains.
    fn unexcused_firing(&self) -> Option<u64> {
        let job = self.job;
        let mut firing = job.expected.as_ref()?.unskipped?;
        if job.last_success.is_some() {
            firing = firing.max(job.timetable.as_ref()?.first_start(job.unmet_from?)?);
        }
        if self.blocker.is_some_and(|blocker| blocker.firing <= firing) { None } else { Some(firing) }
    }
}
