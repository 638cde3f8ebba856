//! Decides whether a job's schedulers have missed a firing. A job without a scheduler may not be meant to run in every period.

use std::time::Duration;

use leasehold_core::Marker;

use super::JobStatus;
use crate::history::{SkipReason, micros};
use crate::jobs::decide::next::GRACE;
use crate::jobs::decide::skew::Skew;
use crate::jobs::decide::timetable::Timetable;
use crate::jobs::facts::definition::Definition;
use crate::jobs::facts::entry::Entry;
use crate::jobs::facts::entry::notes::WAIT_NOTE_INTERVAL;
use crate::jobs::facts::pauses::past::Excuses;
use crate::jobs::list::blocked::{LOOK_AFTER, MAX_WAIT};
use crate::jobs::list::hung::HungRun;
use crate::jobs::list::parts::{Blocker, Expected, Miss, PassedOver};

impl Blocker {
    /// Returns whether the job has waited too long. A job that always outlasts its period is not hung, so the holder must
    /// also have taken twice as long as the last success.
    fn is_too_slow_for(&self, job: &JobStatus) -> bool {
        let usual = Duration::from_millis(job.last_success.as_ref().map_or(0, |run| run.ms));
        self.firing.saturating_add(micros(MAX_WAIT)) <= job.at && self.held >= usual.saturating_mul(2)
    }
}

impl Expected {
    /// Returns `None` for a job without a scheduler.
    pub(super) fn of(
        job: &JobStatus,
        (entry, definition): (&Entry, &Definition),
        excuses: &Excuses,
    ) -> Option<Self> {
        let timetable = job.timetable.as_ref().filter(|timetable| timetable.is_scheduled())?;
        let skew = Skew::of_start(entry, job.at);
        let mut active_at = job.time_of(entry.in_force);
        let mut unstarted = timetable.next_firing(Skew::of_definition(entry, job.at).by_host(active_at))?;
        let mut free_at = entry.waited.map_or(0, |ago| job.time_of(ago) + micros(WAIT_NOTE_INTERVAL));
        if let Some((ago, _)) = &job.last_start {
            unstarted = unstarted.max(job.firing_after(*ago, job.started_slot.as_deref(), skew)?);
            active_at = active_at.max(job.time_of(*ago));
            let cooldown =
                Duration::from_millis(entry.limits.and_then(|limits| limits.at_least_ms).unwrap_or(0));
            free_at = free_at.max(job.time_of(*ago).saturating_add(micros(cooldown)));
        }
        for run in job.last_success.iter().chain(&job.last_failure) {
            active_at = active_at.max(job.time_of(run.ago));
            free_at = free_at.max(job.time_of(run.ago));
        }
        let past_pauses = |firing| excuses.extend(firing, |resumed| timetable.next_firing(resumed));
        let unstarted = past_pauses(unstarted);
        let mut unskipped = None;
        if definition.has_exact_firings == Some(true) {
            unskipped = Some(past_pauses(unstarted.max(firing_after_skip(job, timetable).unwrap_or(0))));
        }
        // The firing after one that was skipped on purpose needs a moment to start.
        let delay = if unskipped > Some(unstarted) { micros(GRACE) } else { 0 };
        let abandoned_at = timetable.next_start(skew.by_host(active_at)).and_then(|start| {
            let start = start.max(unstarted);
            let end = timetable.period_end(start)?.saturating_add(delay);
            Some(skew.deadline(end.max(start.saturating_add(micros(GRACE)))))
        });
        Some(Self { unstarted, unskipped, free_at, abandoned_at, skew })
    }
}

/// Returns the first firing after the last one that was skipped on purpose, as a job without a standby is while it is busy.
fn firing_after_skip(job: &JobStatus, timetable: &Timetable) -> Option<u64> {
    let skip =
        job.last_skip.as_ref().filter(|skip| matches!(skip.reason, SkipReason::Busy | SkipReason::Paused))?;
    let slot = job.skipped_slot.as_deref()?;
    let skipped_at = job.time_of(skip.ago);
    let firing = timetable.next_firing(skipped_at)?;
    // A host whose clock is ahead seems to skip a firing before its time.
    let is_skipped =
        firing.saturating_sub(skipped_at) <= micros(GRACE) && timetable.once.slot(firing).key() == slot;
    if is_skipped { timetable.next_firing(firing) } else { Some(firing) }
}

impl JobStatus {
    /// Returns whether it has [missed](Self::miss) a firing. A failure covers the firings after it that have not started.
    #[must_use]
    pub fn has_missed(&self) -> bool {
        match self.miss() {
            Some(Miss::Blocked(_) | Miss::Hung(_)) => true,
            Some(Miss::Unstarted { .. }) => self.unresolved_failure().is_none(),
            None => false,
        }
    }

    /// Returns why its schedulers have left a firing's work undone, even if an earlier firing has failed.
    #[must_use]
    pub fn miss(&self) -> Option<Miss<'_>> {
        if let Some(blocker) = self.blocked_by() {
            return Some(Miss::Blocked(blocker));
        }
        if let Some(run) = self.hung_run() {
            return Some(Miss::Hung(run));
        }
        Some(Miss::Unstarted { firing: self.missed_start()? })
    }

    /// Returns the holder that has blocked a firing for so long that the job [has missed](Self::has_missed) it.
    #[must_use]
    pub fn blocked_by(&self) -> Option<&Blocker> {
        self.blocker.as_ref().filter(|blocker| blocker.is_too_slow_for(self))
    }

    /// Returns the run that has lasted so long that the job [has missed](Self::has_missed) its firing.
    #[must_use]
    pub fn hung_run(&self) -> Option<&HungRun> {
        if self.is_paused() { None } else { self.hung.as_ref() }
    }

    /// Returns the last firing that a later one has superseded before it counted as missed. Only a reader that repeats its
    /// reads finds one, and remembers it after the job has succeeded.
    #[must_use]
    pub fn passed_over(&self) -> Option<PassedOver> {
        self.passed_over
    }

    /// Returns whether a scheduler has recorded that nobody will do the work of a firing since the last success.
    #[must_use]
    pub fn has_recorded_miss(&self) -> bool {
        self.missed_at.zip(self.unmet_from).is_some_and(|(missed, due)| missed >= self.skew.deadline(due))
    }

    /// Returns the firing that nobody has started, if a scheduler has recorded that, or after ten minutes or a whole period.
    fn missed_start(&self) -> Option<u64> {
        let expected = self.expected.as_ref()?;
        // A scheduler that starts during a long run or a cooldown records a miss, although the firing is only waiting.
        if !self.is_idle() || self.at <= expected.free_at.saturating_add(micros(GRACE)) {
            return None;
        }
        // A standby also records that it has given up on a firing that has failed.
        let was_never_started = self.unresolved_failure().is_none()
            || self.last_skip.as_ref().is_some_and(|skip| skip.reason == SkipReason::Missed);
        if self.has_recorded_miss() && was_never_started {
            return if expected.unstarted <= self.at {
                Some(expected.unstarted)
            } else {
                self.due_since().or(self.missed_at)
            };
        }
        if self.was_released_within(GRACE) {
            return None;
        }
        let is_abandoned = expected.abandoned_at.is_some_and(|time| time < self.at) && self.lacks_period();
        if is_abandoned && !self.is_waiting_for_lock() {
            return Some(expected.unstarted);
        }
        self.unexcused_firing().filter(|firing| firing.saturating_add(micros(MAX_WAIT)) <= self.at)
    }

    /// Returns whether it is neither paused, nor running, nor waiting for a retry.
    fn is_idle(&self) -> bool {
        !self.is_paused() && self.running.is_none() && !self.is_retrying()
    }

    /// Returns the first firing whose work is not done, and that neither a skip nor a holder explains.
    fn unexcused_firing(&self) -> Option<u64> {
        let mut firing = self.expected.as_ref()?.unskipped?;
        if self.last_success.is_some() {
            firing = firing.max(self.timetable.as_ref()?.first_start(self.unmet_from?)?);
        }
        if self.blocker.as_ref().is_some_and(|blocker| blocker.firing <= firing) {
            None
        } else {
            Some(firing)
        }
    }

    /// Returns whether one holder explains all the firings that have not started.
    pub(super) fn is_waiting_for_lock(&self) -> bool {
        let unstarted = self.expected.as_ref().map(|expected| expected.unstarted);
        self.blocker.as_ref().is_some_and(|blocker| Some(blocker.firing) == unstarted)
    }

    /// Notes a firing that was waiting in vain at an `earlier` read, and that a later firing has superseded since. If the
    /// schedulers of `*/5` are down from 00:04 to 00:10, the job is never ten minutes late. `done` are its markers.
    pub(in crate::jobs::list) fn note_passed_over(&mut self, earlier: &Self, done: &[Marker]) {
        let found =
            self.firing_passed_over(earlier, done).map(|firing| PassedOver { firing, noticed_at: self.at });
        self.passed_over = found.or(earlier.passed_over);
    }

    fn firing_passed_over(&self, earlier: &Self, done: &[Marker]) -> Option<u64> {
        let before = earlier.expected.as_ref()?;
        let now = self.expected.as_ref()?;
        // A longer time between two reads may be an outage of the store, which has its own alert.
        if self.at.saturating_sub(earlier.at) > micros(GRACE) || self.started_slot == earlier.started_slot {
            return None;
        }
        let firing = earlier.unexcused_firing()?;
        let waiting_since = firing.max(before.free_at);
        let was_unexplained = earlier.is_idle()
            && !earlier.was_released_within(GRACE)
            && before.skew.deadline(waiting_since) + micros(LOOK_AFTER) <= earlier.at;
        if !was_unexplained || earlier.miss().is_some() {
            return None;
        }
        // A restart of under a minute may cost a frequent job some firings.
        let timetable = self.timetable.as_ref()?;
        let next = timetable.next_start(firing)?;
        if next < waiting_since + micros(GRACE)
            || now.unstarted <= next
            || self.firings() != earlier.firings()
        {
            return None;
        }
        let slot = timetable.once.slot(firing);
        let has_failed =
            self.last_failure.as_ref().is_some_and(|run| run.slot.as_deref() == Some(slot.key()));
        if has_failed || slot.find(done, self.at).is_some() { None } else { Some(firing) }
    }
}
