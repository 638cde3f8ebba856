//! One run of a job: what it is for, and how far it has got.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Error, LockName, MAX_DURATION, Marker, Owner, Result, Token, fault};
use serde_json::json;

use super::hint::{Approach, Hint};
use crate::client::Leasehold;
use crate::config::enclosing::{self, Enclosing};
use crate::config::{OnceAfter, Variables};
use crate::history::utc;
use crate::jobs::decide::observations::{Observations, PreviousAttempt};
use crate::jobs::decide::{limits, next};
use crate::jobs::facts::attempts::{AttemptText, Count, Series};
use crate::jobs::facts::marker::{OwnMarker, Progress};
use crate::jobs::facts::record::PendingPast;
use crate::jobs::facts::retry::{Patience, RetryListener};
use crate::jobs::facts::statement::{RunningWork, WorkMarker};
use crate::jobs::facts::target::Target;
use crate::jobs::facts::triggers::Trigger;
use crate::jobs::outcome::{AttemptEnd, Commit, GiveUp, Remedy, Warning};
use crate::jobs::policy::Role;
use crate::jobs::settings::{JobSettings, Recording};
use crate::lease::outer::OuterLease;
use crate::markers::{FixedSlot, PeriodSlot, SlotMarker, Stamp};

/// The holder of a run's lease.
#[derive(Debug, Clone, Copy)]
pub struct Runner<'a> {
    /// Who runs the job.
    pub owner: &'a Owner,
    /// The lease's fencing token.
    pub token: Token,
    /// For how long a failed write is retried. It is normally the TTL.
    pub retry_for: Duration,
}

/// What a scheduler has decided for a run.
#[derive(Debug, Clone)]
pub(crate) struct Assignment {
    pub(crate) role: Role,
    pub(crate) slot: Option<FixedSlot>,
    /// The other periods that it has under the same name.
    pub(crate) siblings: Vec<String>,
    /// When it next starts the job if this slot has no attempt left.
    pub(crate) next_start: Option<String>,
    /// When its next firing is, in wall-clock microseconds.
    pub(crate) next_at: Option<u64>,
    /// Set if `leasehold trigger` has asked for it.
    pub(crate) trigger: Option<Trigger>,
}

/// One run of a job, from its request to its record.
pub struct Attempt {
    pub(super) target: Target,
    pub(super) settings: JobSettings,
    /// When it was requested, in wall-clock microseconds.
    pub(super) requested_at: u64,
    pub(super) reads_pauses: bool,
    pub(super) enclosed: Option<Box<Enclosed>>,
    /// The schedule to ask the store about, for a scheduler that was not up at the firing.
    pub(super) schedule: Option<String>,
    next_start: Option<String>,
    /// When its scheduler's next firing is, in wall-clock microseconds.
    pub(super) next_firing_at: Option<u64>,
    pub(super) on_retry: Box<RetryListener>,
    pub(super) marker: OwnMarker,
    /// Set for an idempotent call with `db`.
    hint: Option<Arc<Hint>>,
    state: Mutex<State>,
}

/// What is special about a job inside an enclosing run.
#[derive(Debug)]
pub(super) struct Enclosed {
    /// What that run says about its work.
    pub(super) outer: Option<RunningWork>,
    /// The settings with which the job joins the list, if it does.
    pub(super) listed_as: Option<JobSettings>,
    /// Whether it would have written records by itself.
    pub(super) is_recorded: bool,
}

#[derive(Debug, Default)]
pub(super) struct State {
    pub(super) observations: Observations,
    /// Whether a read has found the slot done.
    pub(super) was_done: bool,
    /// Its attempt, from when the store may have its start.
    pub(super) own: Option<AttemptText>,
    /// How and when it has ended. The first ending stands.
    pub(super) ended: Option<(AttemptEnd, BootTime)>,
    /// How far the write of that ending has got.
    pub(super) end_progress: Progress,
    /// The marker that says what it does, from when the store may have it.
    pub(super) work_marker: Option<WorkMarker>,
    /// The marker that its alias will replace, as its start has read it.
    pub(super) old_alias: Option<Marker>,
    /// The read that was started for the record.
    pub(super) past: Option<PendingPast>,
    /// What its start has found, for its record to report.
    pub(super) start_warning: Option<Warning>,
    /// Whether its start was not allowed to read the pauses.
    pub(super) are_pauses_hidden: bool,
    pub(super) is_recorded: bool,
    /// How far its work has got in the user's database, if it uses `db`.
    pub(super) commit: Option<Commit>,
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempt").field("target", &self.target).finish_non_exhaustive()
    }
}

impl Attempt {
    /// Creates a run that was requested at this wall-clock time. `also` has its other locks.
    #[must_use]
    pub fn new(name: LockName, also: Vec<LockName>, settings: JobSettings, requested_at: u64) -> Self {
        let slot = settings.once.as_ref().map(|once| once.slot(requested_at));
        let mut state = State::default();
        let keep = settings.once.as_ref().and_then(|once| once.keep);
        state.observations.marker.lifetime = keep.or_else(|| Some(slot.as_ref()?.keep())).unwrap_or_default();
        Self {
            target: Target::new(name, also, slot),
            requested_at,
            reads_pauses: settings.respects_pauses,
            settings,
            enclosed: None,
            schedule: None,
            next_start: None,
            next_firing_at: None,
            on_retry: Box::new(|error| tracing::debug!(target: "leasehold::job", %error, "retrying")),
            marker: OwnMarker::default(),
            hint: None,
            state: Mutex::new(state),
        }
    }

    /// Reports each failed request that is repeated to `listener`, instead of logging it.
    #[must_use]
    pub fn on_retry(self, listener: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        Self { on_retry: Box::new(listener), ..self }
    }

    /// Leaves the check for pauses to the caller, which has a cache.
    #[must_use]
    pub fn without_reading_pauses(self) -> Self {
        Self { reads_pauses: false, ..self }
    }

    /// Makes this a try of an idempotent call with `db`, if there is a hint.
    pub(crate) fn with_hint(self, hint: Option<&Arc<Hint>>) -> Self {
        Self { hint: hint.cloned(), ..self }
    }

    pub(super) fn approach(&self) -> Approach {
        self.hint.as_ref().map(|hint| hint.approach).unwrap_or_default()
    }

    /// Returns the marker that a read has found, unless this run overrules it.
    pub(super) fn weigh(&self, marker: Option<Marker>) -> Option<Marker> {
        match &self.hint {
            Some(hint) => hint.weigh(marker?),
            None => marker,
        }
    }

    /// Returns the `run` of the row that is named by a marker which this run has overruled.
    pub(crate) fn overruled_row(&self) -> Option<String> {
        self.hint.as_ref()?.row()
    }

    /// Counts the failed attempts of this host as the caller's own, which does not remember them.
    pub fn set_callers_host(&self, host: &str) {
        self.state().observations.host = Some(host.to_owned());
    }

    /// Makes this a run of a scheduler, or its standby.
    pub(crate) fn assigned(mut self, assignment: Assignment) -> Self {
        let Assignment { role, slot, siblings, next_start, next_at, trigger } = assignment;
        self.settings.policy.role = role;
        self.settings.siblings = siblings;
        self.target.slot = self.target.slot.map(|own| slot.into_iter().fold(own, PeriodSlot::fixed_as));
        trigger.into_iter().fold(Self { next_start, next_firing_at: next_at, ..self }, Self::triggered)
    }

    /// Leaves pauses, records, standby and retries to an enclosing run. If that has the same period, in any zone, it alone
    /// decides whether the slot is done, and the job's marker goes under `own_lock`.
    ///
    /// The job still joins the list, with its period unless the run has another.
    pub(crate) fn within_outer_run(mut self, outer: &OuterLease, own_lock: LockName) -> Self {
        let stated = outer.work.clone().and_then(|work| serde_json::from_value::<RunningWork>(work).ok());
        let shared_slot = self.slot().and_then(|slot| match (&stated, &outer.slot) {
            (Some(stated), _) => slot.within(&stated.work),
            (None, key) => slot.is_within_key(key.as_ref()?).then(|| slot.clone()),
        });
        let has_same_key = shared_slot.as_ref().is_some_and(|slot| outer.slot.as_deref() == Some(slot.key()));
        if let Some(slot) = shared_slot.filter(|_| has_same_key || !fault!("nested_job_shares_markers")) {
            self.target.slot = Some(slot);
            self.target.marker_name = own_lock.clone();
        }
        self.target.nested_lock = Some(own_lock);
        let mut listed_as = self.settings.clone();
        listed_as.once.take_if(|_| !has_same_key && outer.slot.is_some());
        listed_as.respects_pauses = true;
        listed_as.policy.is_always_listed = true;
        listed_as.records_slots = outer.slot.is_some();
        let is_recorded = self.settings.recording != Recording::Off;
        let listed_as = Some(listed_as).filter(|job| job.recording == Recording::List);
        self.enclosed = Some(Box::new(Enclosed { outer: stated, listed_as, is_recorded }));
        self.settings.recording = Recording::Off;
        self.settings.at_least = Duration::ZERO;
        self.settings.recovery = None;
        Self { reads_pauses: false, ..self }
    }

    /// Returns this run as a standby for the next attempt, if it has failed or lost its lease and an attempt is left.
    pub fn next_attempt(&self) -> Option<Self> {
        self.retry_delay().filter(|_| !self.is_scheduled())?;
        let state = self.state();
        let (end, ended_at) = state.ended.filter(|(end, _)| *end != AttemptEnd::Stopped)?;
        let text = AttemptText { end: Some(end), ..state.own.clone()? };
        let Target { name, also, .. } = self.target.clone();
        let next = Self::new(name, also, self.settings.clone(), self.requested_at);
        next.state().observations.previous = Some(PreviousAttempt { text, ended_at });
        next.state().observations.has_failed = state.observations.has_failed;
        Some(Self { reads_pauses: self.reads_pauses, ..next })
    }

    /// Returns the variables that tell the command of this run its period and attempt. `None` removes one.
    pub fn variables(&self, token: Option<Token>) -> [(&'static str, Option<String>); 5] {
        let outer = Enclosing::read(&Variables::default());
        let slot = token.zip(self.slot()).map(|(token, slot)| (token, json!(slot.key())));
        let work = token.and_then(|token| Some((token, json!(self.running_work(token)?))));
        let start = self.slot().and_then(PeriodSlot::start_micros).and_then(utc);
        [
            (enclosing::SLOTS_VARIABLE, enclosing::extended(outer.slots, slot)),
            (enclosing::WORK_VARIABLE, enclosing::extended(outer.work, work)),
            // Empty rather than missing, so that a script may read it under `set -u`.
            ("LEASE_PERIOD_START", Some(start.unwrap_or_default())),
            ("LEASE_PERIOD_DATE", Some(self.slot().and_then(PeriodSlot::start_date).unwrap_or_default())),
            ("LEASE_ATTEMPT", Some(self.number().to_string())),
        ]
    }

    /// Returns the job's name, without its namespace.
    pub fn name(&self) -> &LockName {
        &self.target.name
    }

    /// Returns all its locks, without their namespace.
    pub fn names(&self) -> impl Iterator<Item = &LockName> {
        self.target.names()
    }

    /// Returns the job's settings.
    pub fn settings(&self) -> &JobSettings {
        &self.settings
    }

    /// Returns the slot, if the job has a period or key.
    pub fn slot(&self) -> Option<&PeriodSlot> {
        self.target.slot.as_ref()
    }

    /// Returns the number of this run among the attempts at its slot. It is 1 for a job that stores none.
    pub fn number(&self) -> u32 {
        self.count().map_or(1, |count| count.number)
    }

    /// Returns whether the slot is known to be done.
    pub fn is_done(&self) -> bool {
        self.state().was_done || self.marker.progress() == Progress::Written
    }

    /// Returns whether the store may have this run's marker.
    pub fn has_marker(&self) -> bool {
        self.marker.may_be_stored()
    }

    /// Returns whether a scheduler stands by for this run, which therefore never waits.
    pub fn is_scheduled(&self) -> bool {
        matches!(self.settings.policy.role, Role::Try { .. })
    }

    /// Returns whether a skip says nothing about the work, because a scheduler goes on standing by.
    pub fn is_provisional(&self) -> bool {
        self.settings.policy.role == Role::Try { is_last: false }
    }

    /// Returns the delay until the attempt that may follow this run, if it has ended without success.
    pub fn retry_delay(&self) -> Option<Duration> {
        self.follow_up()?.ok()
    }

    /// Returns why no attempt follows this run, if it has ended without success and was the last. The run reports that,
    /// because standbys end in silence.
    pub fn why_it_is_final(&self) -> Option<GiveUp> {
        self.follow_up()?.err()
    }

    /// Says why its work is not done, and when its scheduler next starts it.
    pub fn explain(&self, why: GiveUp) -> String {
        let next_start = self.next_start.as_ref().filter(|_| why.needs_forget());
        next_start.map_or_else(|| why.to_string(), |time| format!("{why}; its next start is at {time}"))
    }

    /// Returns whether a run that gives up must warn, because nothing else reports that its work is missing.
    pub fn warns_of(&self, why: GiveUp) -> bool {
        next::warns_of(why, &self.state().observations, &self.settings)
    }

    /// Returns a warning if a skip because of this marker was probably not intended, and what prevents it.
    pub fn skip_warning(&self, marker: &Marker, now_micros: u64) -> Option<(String, Remedy)> {
        let slot = self.slot()?;
        let by_zone = slot.offset_warning(marker, now_micros).map(|warning| (warning, Remedy::LocalZone));
        by_zone.or_else(|| slot.boundary_warning(marker).map(|warning| (warning, Remedy::Tolerance)))
    }

    /// Returns how it has ended, if it has.
    pub(crate) fn end(&self) -> Option<AttemptEnd> {
        self.state().ended.map(|(end, _)| end)
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    fn follow_up(&self) -> Option<Result<Duration, GiveUp>> {
        let state = self.state();
        let (end, _) = state.ended.filter(|(end, _)| *end != AttemptEnd::Succeeded)?;
        Some(limits::delay_after(state.own.as_ref()?.count, end, self.settings.recovery.as_ref()?))
    }

    pub(super) fn count(&self) -> Option<Count> {
        let own = self.state().own.as_ref().map(|own| own.count);
        own.or_else(|| self.enclosed.as_ref()?.outer.as_ref()?.count)
    }

    /// Makes this the attempt of `runner`, without storing it.
    pub(super) fn adopt(&self, runner: Runner<'_>, count: Count) -> Option<AttemptText> {
        let work = self.slot()?.work();
        let holder = runner.owner.id();
        let own =
            AttemptText { work, token: runner.token.get(), count, holder, end: None, reaches_limit: false };
        self.state().own = Some(own.clone());
        Some(own)
    }

    /// Returns the settings with which it joins the list of jobs at its start, if it does.
    pub(super) fn listed_as(&self) -> Option<&JobSettings> {
        match &self.enclosed {
            Some(enclosed) => enclosed.listed_as.as_ref(),
            None => Some(&self.settings).filter(|job| job.recording == Recording::List),
        }
    }

    /// Returns whether it tells other runs its slot. Work that has a lock of its own, as with `once(key)`, need not.
    pub(super) fn states_work(&self) -> bool {
        let is_recorded = self.enclosed.as_ref().is_some_and(|enclosed| enclosed.is_recorded);
        self.slot().is_some() && (is_recorded || self.settings.recording != Recording::Off)
    }

    /// Returns what this run says about its work, if it has a slot.
    pub(super) fn running_work(&self, token: Token) -> Option<RunningWork> {
        let work = self.slot()?.work();
        Some(RunningWork { token: token.get(), work, count: self.count(), by: String::new() })
    }

    pub(super) fn patience<'a>(&'a self, client: &'a Leasehold, time: Duration) -> Patience<'a> {
        Patience { client, time, on_retry: &*self.on_retry }
    }

    /// Returns its attempts and for how long their markers last: beyond the slot's own, and beyond every standby that
    /// begins before that expires.
    pub(super) fn series<'a>(&'a self, client: &'a Leasehold) -> Result<Option<(Series<'a>, Duration)>> {
        let Some(slot) = self.slot() else { return Ok(None) };
        let keep = self.state().observations.marker.lifetime;
        let keep = if slot.constant_key().is_some() { keep } else { slot.keep().max(keep) };
        let lasting = keep.saturating_add(self.settings.standby().unwrap_or_default()).min(MAX_DURATION);
        Ok(Some((Series::of(client, &self.target, slot)?, lasting)))
    }

    /// Builds the marker that says that its slot is done.
    pub(super) fn slot_marker(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        remembered: Option<String>,
    ) -> Result<Option<SlotMarker>> {
        let Some(slot) = self.slot() else { return Ok(None) };
        let name = self.target.marker_name.within(client.namespace())?;
        let lifetime = self.state().observations.marker.lifetime;
        Ok(Some(slot.marker(name, lifetime, self.stamp(runner, remembered)).replacing(self.overruled_row())))
    }

    pub(super) fn stamp(&self, runner: Runner<'_>, remembered: Option<String>) -> Stamp {
        let is_from_start = self.settings.marks_after(OnceAfter::Start);
        let row = self.state().commit.as_ref().and_then(Commit::row);
        let is_backfill = self.settings.policy.is_for_earlier_firing;
        Stamp { by: runner.owner.id(), token: runner.token, is_from_start, is_backfill, remembered, row }
    }
}
