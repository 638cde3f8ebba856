//! Decides whether a job is healthy. [`failed`] and [`missed`] have the rules for those two states.

mod failed;
mod missed;

use std::time::Duration;

use leasehold_core::{LockName, Marker};

use super::hung::HungRun;
use super::parts::{Blocker, Day, Expected, JobState, LastAttempt, PassedOver, Storage};
use crate::config::LockSettings;
use crate::config::period::{Period, Zone, format_in, timestamp};
use crate::history::{EndedRun, History, PastSkip, micros};
use crate::jobs::decide::limits::START_ALLOWANCE;
use crate::jobs::decide::overdue::{self, MAX_EARLY_RUN};
use crate::jobs::decide::skew::Skew;
use crate::jobs::decide::timetable::Timetable;
use crate::jobs::facts::definition::Definition;
use crate::jobs::facts::entry::{AGE_TOLERANCE, Entry, FailedFirings};
use crate::jobs::facts::pauses;
use crate::jobs::facts::pauses::past::{Excuses, PastPauses};
use crate::jobs::settings::OnceSettings;
use crate::markers;

/// The number of days in [`JobStatus::days`].
pub const DAYS: u64 = 30;
/// Schedulers store their zone every hour, so one that has not done so for this long is gone.
const SCHEDULER_SILENCE: Duration = Duration::from_secs(3 * 3600);

/// A job in the list. Ages and times are as of [`at`](Self::at); times are wall-clock microseconds.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct JobStatus {
    /// Its name, without the namespace.
    pub name: LockName,
    /// When it was read.
    pub at: u64,
    /// Its period and time zone.
    pub schedule: Option<OnceSettings>,
    pub(super) timetable: Option<Timetable>,
    /// Whether a scheduler has had it.
    pub is_scheduled: bool,
    /// Where its scheduler has read it, such as `crontab line 12`.
    pub origin: Option<String>,
    /// The `--name` of the crontab that has its line.
    pub crontab: Option<String>,
    /// Whether that crontab has dropped its line, and only its overdue limit keeps it listed.
    pub is_line_removed: bool,
    /// The namespace in which it runs, if its entry says so.
    pub(super) namespace: Option<String>,
    /// Whether its runs may overlap.
    pub(super) overlaps: bool,
    /// The full names of its other locks.
    pub(super) also: Vec<String>,
    /// What its schedulers have yet to start.
    pub(super) expected: Option<Expected>,
    /// The last firing that a reader which repeats its reads has found passed over.
    passed_over: Option<PassedOver>,
    /// A run that has lasted too long, even if the job is paused.
    pub(super) hung: Option<HungRun>,
    /// The holder of one of its locks. It is looked up only if that firing should have started.
    pub(super) blocker: Option<Blocker>,
    /// When a reader that repeats its reads last found that a run or a blocker had gone.
    released_at: Option<u64>,
    /// Another zone in which the same cron expression has lately been in use. It then fires once in each.
    pub other_zone: Option<String>,
    /// The longest time allowed without a success.
    pub overdue_limit: Option<Duration>,
    /// How long ago it was first known.
    pub first_seen: Duration,
    /// How long ago the last run started, and on which host.
    pub last_start: Option<(Duration, String)>,
    /// The key of that run's slot, if the list of jobs has it.
    started_slot: Option<String>,
    /// Which attempt that run was.
    pub last_attempt: Option<LastAttempt>,
    /// For how long that run has held the lock, and on which host, if it still does.
    pub running: Option<(Duration, String)>,
    /// Whether a retry is known to hold the lock.
    pub(super) is_running: bool,
    /// Since when that run has had neither the lock nor a result, in the reads of one reader.
    pub(super) missing_since: Option<u64>,
    /// How its entry in the store was found.
    pub storage: Storage,
    /// The last successful run.
    pub last_success: Option<EndedRun>,
    /// The last failed run.
    pub last_failure: Option<EndedRun>,
    /// The latest series of failed firings, unless an older version has stored the last failure.
    failed_firings: Option<FailedFirings>,
    /// Until when the retry of the last failure may start. `None` if it has none, or if the next firing comes first.
    retry_until: Option<u64>,
    /// The period of the last failure, if it is another one under the same name, which has not succeeded since.
    pub failed_sibling: Option<String>,
    /// The number of skips since the last success.
    pub skips: u64,
    /// The last skip whose work was not done already, unless a run has started since.
    pub last_skip: Option<PastSkip>,
    /// The key of that skip's slot, if it is one of the job's period.
    skipped_slot: Option<String>,
    /// When it was last recorded that nobody will do a firing's work.
    missed_at: Option<u64>,
    /// When the first period without a success begins, or began. A job that has run without ever succeeding is due
    /// since it was first known. After `forget`, the current period is due again.
    pub next_due: Option<u64>,
    /// The same without `forget`, which raises no alert.
    unmet_from: Option<u64>,
    /// Whether `forget` has made the period of the last run due again.
    is_forgotten: bool,
    /// How the clock of the last success's host differs from the reader's.
    skew: Skew,
    /// When the first whole period without a success ends.
    pub late_at: Option<u64>,
    /// When it is overdue unless it succeeds.
    pub overdue_at: Option<u64>,
    /// When it would be overdue if it had not been paused.
    unexcused_at: Option<u64>,
    /// The matching pause that ends last.
    pub pause: Option<Marker>,
    /// Whether it runs even while it is paused.
    pub ignores_pauses: bool,
    /// The last [`DAYS`] days in UTC, ending with today.
    pub days: Vec<Day>,
}

impl JobStatus {
    /// `history` must have been [completed](Entry::complete).
    pub(super) fn new(
        name: LockName,
        (entry, definition): (&Entry, &Definition),
        history: &History,
        file: &LockSettings,
        past_pauses: &PastPauses,
        at: u64,
    ) -> Self {
        let recorded = (definition.overdue_ms.map(Duration::from_millis), history.overdue_limit);
        let recorded =
            if definition.is_inferred { recorded.1.or(recorded.0) } else { recorded.0.or(recorded.1) };
        let overdue_limit =
            file.overdue.as_ref().map(|limit| limit.value).or(recorded).filter(|limit| !limit.is_zero());
        let schedule = definition.schedule();
        let first_seen = history.first_ago.unwrap_or_default();
        let before = |age: Duration| at.saturating_sub(micros(age));
        let timetable = schedule.clone().map(|once| Timetable::new(once, Some(definition)));
        let next_start = |after: u64| timetable.as_ref()?.next_period(after);
        // A period in which the scheduler does not fire is not one without a success.
        let first_end = |due: u64| timetable.as_ref()?.period_end(timetable.as_ref()?.first_start(due)?);
        // The periods that pass during an overlapping run have runs of their own.
        let covered_until = |run: &EndedRun| if definition.overlaps { run.ago } else { run.started_ago() };
        let counted_from = before(history.ok.as_ref().map_or(first_seen, covered_until));
        let skew = Skew::of_success(entry, history, at);
        let first_due = next_start(definition.due_after(skew.by_host(counted_from)));
        let excuses = if definition.ignores_pauses {
            Excuses::default()
        } else {
            past_pauses.excuses(name.as_str(), history, at)
        };
        let overdue_at = |excuses: &Excuses| {
            overdue_limit
                .map(|limit| overdue::overdue_at(timetable.as_ref(), limit, history, skew, excuses, at))
        };
        let after_whole_period = |resumed: u64| next_start(resumed).and_then(first_end);
        let starts = [&history.ok, &history.failed]
            .into_iter()
            .flatten()
            .map(|run| (run.started_ago(), run.host.clone()));
        let last_start = starts.chain(entry.started.clone()).min();
        let is_newest = |skip: &PastSkip| last_start.as_ref().is_none_or(|(ago, _)| skip.ago <= *ago);
        let last_skip = history.last_skip.clone().filter(is_newest);
        let is_due_already = schedule.is_some() && history.ok.is_none() && last_start.is_some();
        let next_due = if is_due_already { Some(counted_from) } else { first_due };
        let late_at =
            first_due.and_then(first_end).map(|late| skew.deadline(excuses.extend(late, after_whole_period)));
        let day = |before| Day {
            succeeded: entry.good_days.has(at, before),
            failed: entry.bad_days.has(at, before),
        };
        let mut job = Self {
            name,
            at,
            is_scheduled: definition.is_scheduled,
            origin: definition.origin.clone(),
            crontab: definition.crontab.clone(),
            is_line_removed: definition.is_line_removed,
            namespace: entry.namespace.clone(),
            overlaps: definition.overlaps,
            also: history.also.clone(),
            expected: None,
            passed_over: None,
            hung: None,
            blocker: None,
            released_at: None,
            other_zone: other_zone(entry, definition, at),
            overdue_limit,
            first_seen,
            started_slot: started_slot(entry, last_start.as_ref()),
            last_start,
            last_attempt: last_attempt(entry),
            running: None,
            is_running: false,
            missing_since: None,
            storage: Storage::Stored,
            last_success: history.ok.clone(),
            last_failure: history.failed.clone(),
            failed_firings: entry.failed_firings.clone(),
            retry_until: None,
            failed_sibling: None,
            skips: history.skips,
            last_skip,
            skipped_slot: history.skipped_slot.clone(),
            missed_at: history.missed_ago.map(before),
            next_due,
            unmet_from: next_due,
            is_forgotten: false,
            skew,
            late_at,
            overdue_at: overdue_at(&excuses),
            unexcused_at: overdue_at(&Excuses::default()),
            pause: None,
            ignores_pauses: definition.ignores_pauses,
            days: (0..DAYS).rev().map(day).collect(),
            schedule,
            timetable,
        };
        job.expected = Expected::of(&job, (entry, definition), &excuses);
        job.retry_until = job.retry_deadline(entry, &excuses);
        if entry.sibling_failed.is_some() && !job.has_failed() {
            job.last_failure.clone_from(&entry.sibling_failed);
            job.failed_sibling.clone_from(&entry.sibling_period);
            job.retry_until = job.retry_deadline(entry, &excuses);
        }
        job
    }

    /// Returns a job of which nothing is known but its name.
    pub(super) fn empty(name: LockName, at: u64) -> Self {
        let stored = (&Entry::default(), &Definition::default());
        let job = Self::new(
            name,
            stored,
            &History::default(),
            &LockSettings::default(),
            &PastPauses::default(),
            at,
        );
        Self { storage: Storage::Absent, ..job }
    }

    /// Notes whether its lock was released since an earlier read. A run's result and the next start follow a release only
    /// after a moment, in which the job must not seem to have failed or to have no scheduler.
    pub(super) fn note_release(&mut self, earlier: &Self) {
        let is_held = |job: &Self| job.is_running || job.is_waiting_for_lock();
        self.released_at =
            if is_held(earlier) && !is_held(self) { Some(self.at) } else { earlier.released_at };
    }

    fn was_released_within(&self, time: Duration) -> bool {
        self.released_at.is_some_and(|released| self.at.abs_diff(released) < micros(time))
    }

    /// Returns the first firing for a later period than that of a run, which has started this long `ago` for this `slot`.
    fn firing_after(&self, ago: Duration, slot: Option<&str>, skew: Skew) -> Option<u64> {
        let timetable = self.timetable.as_ref()?;
        let firing = timetable.next_start(skew.by_host(self.time_of(ago)))?;
        // An older version stores no clock. If that is ahead, the run seems to have started before its firing.
        if slot == Some(timetable.once.slot(firing).key()) {
            timetable.next_start(firing)
        } else {
            Some(firing)
        }
    }

    /// Returns the schedule and the zone by which it fires, unless it may start at any time of its period.
    #[must_use]
    pub fn firings(&self) -> Option<(&Period, &Zone)> {
        let timetable = self.timetable.as_ref().filter(|timetable| timetable.is_timed())?;
        Some((timetable.schedule(), timetable.zone()))
    }

    /// Returns how long the run that ended last has taken. A run that has left no result does not count.
    #[must_use]
    pub fn last_duration(&self) -> Option<Duration> {
        let has_result =
            |run: &&EndedRun| !matches!(run.reason.as_deref(), Some(EndedRun::VANISHED | EndedRun::BROKEN));
        let runs = self.last_success.iter().chain(&self.last_failure).filter(has_result);
        runs.min_by_key(|run| run.ago).map(|run| Duration::from_millis(run.ms))
    }

    /// Returns the time of something that has this age.
    pub(super) fn time_of(&self, age: Duration) -> u64 {
        self.at.saturating_sub(micros(age))
    }

    /// Makes it due one period later if a marker shows that period as done, by a host whose clock is a little ahead.
    pub(super) fn skip_done_period(&mut self, done: &[Marker]) {
        let Some((timetable, due)) = self.timetable.as_ref().zip(self.next_due) else { return };
        let schedule = &timetable.once;
        let started = self.last_success.as_ref().map(|run| self.time_of(run.started_ago()));
        if started.is_none_or(|started| due.saturating_sub(started) > micros(MAX_EARLY_RUN)) {
            return;
        }
        let marker = schedule.spec.slot(due, &schedule.zone).find(done, self.at);
        if marker.is_some_and(|marker| !markers::is_from_start(marker) || !self.has_failed()) {
            self.next_due = timetable.next_period(due);
            self.unmet_from = self.next_due;
            self.late_at = self.late_at.max(self.next_due.and_then(|due| timetable.next_period(due)));
        }
    }

    /// Makes the period of the last run due again, if `forget` has been used on it since, and it has not ended.
    pub(super) fn reopen_forgotten_period(&mut self, entry: &Entry) {
        let (Some((forgotten_ago, key)), Some((started_ago, _)), Some(timetable)) =
            (&entry.forgotten, &self.last_start, &self.timetable)
        else {
            return;
        };
        let skew = Skew::of_start(entry, self.at);
        let slot = timetable.once.slot(skew.by_host(self.time_of(*started_ago)));
        let has_ended = self.firing_after(*started_ago, Some(key), skew).is_none_or(|next| next <= self.at);
        if forgotten_ago > started_ago || slot.key() != key || has_ended {
            return;
        }
        self.is_forgotten = true;
        self.next_due = self.next_due.min(slot.start_micros()).or(self.next_due);
    }

    /// Adds the one of the current pauses that applies.
    pub(super) fn with_pause(self, current: &[Marker]) -> Self {
        Self { pause: pauses::longest(current, self.name.as_str()).cloned(), ..self }
    }

    /// Returns whether it is paused and obeys pauses.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.pause.is_some() && !self.ignores_pauses
    }

    /// Returns whether it has not succeeded within its limit, and is not paused.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        !self.is_paused() && self.overdue_at.is_some_and(|due| due < self.at)
    }

    /// Returns whether it is past its limit, and only a pause or its coming retirement keeps it from being overdue.
    #[must_use]
    pub fn is_excused(&self) -> bool {
        !self.is_overdue() && self.unexcused_at.is_some_and(|due| due < self.at)
    }

    /// Returns whether a whole period has passed without a success or it [has missed](Self::has_missed) a firing, and it is
    /// not paused. A job with an overdue limit does not lack a period before that has passed too.
    #[must_use]
    pub fn is_late(&self) -> bool {
        (!self.is_paused() && self.lacks_period()) || self.has_missed()
    }

    fn lacks_period(&self) -> bool {
        self.late_at.is_some_and(|late| late.max(self.overdue_at.unwrap_or(0)) < self.at)
    }

    /// Returns when its next attempt is due, or else when its schedule or cron expression starts it next. Returns `None` for a
    /// job that may start at any time of its period.
    #[must_use]
    pub fn next_start(&self) -> Option<u64> {
        if self.is_forgotten && self.is_scheduled && !self.is_paused() {
            return Some(self.at);
        }
        if let Some(failed) = self.unresolved_failure()
            && self.is_retrying()
            && !self.is_running
        {
            let delay = failed.retry_within?.saturating_sub(START_ALLOWANCE);
            return Some(self.time_of(failed.ago).saturating_add(micros(delay)));
        }
        let timetable = self.timetable.as_ref().filter(|timetable| timetable.is_timed())?;
        let due = self.next_due?;
        let tried = self.last_start.as_ref().and_then(|(ago, _)| timetable.period_end(self.time_of(*ago)));
        let from = match &self.pause {
            Some(pause) if self.is_paused() => self.at.saturating_add(micros(pause.lasting)),
            _ => self.at,
        };
        // A job that has never run need not wait for a new period.
        let first = tried.and_then(|end| timetable.first_start(end.max(due)));
        timetable.next_firing(from).max(first)
    }

    /// Formats a time as the zone of its schedule shows it, with that zone.
    #[must_use]
    pub fn format_time(&self, time: u64) -> String {
        let zone = self.timetable.as_ref().map(|timetable| timetable.zone().clone()).unwrap_or_default();
        let has_seconds = !(time / 1_000_000).is_multiple_of(60);
        let format = if has_seconds { "%Y-%m-%d %H:%M:%S" } else { "%Y-%m-%d %H:%M" };
        let text = format_in(&zone.rules, timestamp(time), format);
        if zone.to_string() == "UTC" { format!("{text}Z") } else { format!("{text} {zone}") }
    }

    /// Returns when it should have started for its first period without a success, if it has known times, or else when that
    /// period began.
    #[must_use]
    pub fn due_since(&self) -> Option<u64> {
        self.timetable.as_ref()?.first_start(self.next_due?).filter(|start| *start <= self.at)
    }

    /// Returns whether it is [due](Self::due_since), and no start or skip has reached the store since.
    #[must_use]
    pub fn is_untried(&self) -> bool {
        let (Some(due), Some(schedule)) = (self.due_since(), &self.schedule) else { return false };
        let due_slot = schedule.slot(due);
        // A rounded age cannot tell 01:59:59 from 02:00:00, but the slot can. The keys of one period sort by time.
        let is_since_due = |ago: Duration, slot: Option<&str>| {
            let is_for_earlier_period = slot.is_some_and(|slot| slot < due_slot.key());
            !is_for_earlier_period && self.time_of(ago.saturating_sub(AGE_TOLERANCE)) >= due
        };
        let has_started = self.last_start.as_ref().is_some_and(|(ago, _)| {
            is_since_due(*ago, self.started_slot.as_deref()) && !self.is_start_of_last_success(*ago)
        });
        let has_skipped =
            self.last_skip.as_ref().is_some_and(|skip| is_since_due(skip.ago, self.skipped_slot.as_deref()));
        !has_started && !has_skipped
    }

    /// Returns whether the last success is the run that started this long ago. That run is for an earlier period than the
    /// one that is due, even if an older version has stored no slot for it.
    fn is_start_of_last_success(&self, ago: Duration) -> bool {
        self.last_success.as_ref().is_some_and(|ok| ok.ago <= ago && ok.started_ago() < ago + AGE_TOLERANCE)
    }

    /// Returns the worst that is true of it.
    #[must_use]
    pub fn state(&self) -> JobState {
        let states = [
            (self.is_paused(), JobState::Paused),
            (self.is_overdue(), JobState::Overdue),
            (self.has_failed(), JobState::Failed),
            (self.is_late(), JobState::Late),
            (self.last_success.is_none(), JobState::New),
        ];
        states.into_iter().find(|(is, _)| *is).map_or(JobState::Ok, |(_, state)| state)
    }
}

fn last_attempt(entry: &Entry) -> Option<LastAttempt> {
    let run = entry.last_run.as_ref()?;
    let count = run.count?;
    Some(LastAttempt { slot: run.work.key.clone(), number: count.number, is_takeover: count.is_takeover })
}

/// Returns the key of the slot of the last start, unless only the history knows of that start.
fn started_slot(entry: &Entry, last_start: Option<&(Duration, String)>) -> Option<String> {
    let (listed_ago, listed_host) = entry.started.as_ref()?;
    let (ago, host) = last_start?;
    if listed_host != host || *listed_ago > *ago + AGE_TOLERANCE {
        return None;
    }
    Some(entry.last_run.as_ref()?.work.key.clone())
}

/// Returns the other zone of a job whose zone has changed so lately that hosts may still differ.
fn other_zone(entry: &Entry, definition: &Definition, at: u64) -> Option<String> {
    let other = definition.other_tz.clone()?;
    let lately =
        if definition.is_scheduled { SCHEDULER_SILENCE } else { definition.schedule()?.slot(at).keep() };
    (entry.defined < lately).then_some(other)
}
