//! Decides whether a job is healthy.

use std::time::Duration;

use leasehold_core::{LockName, Marker};

use super::entry::{Definition, Entry};
use super::{AGE_TOLERANCE, deadline};
use crate::config::period::timestamp;
use crate::config::{LockSettings, OnceAfter};
use crate::history::{EndedRun, History, micros};
use crate::jobs::pauses::past::{Excuses, PastPauses};
use crate::jobs::{OnceSettings, pauses};

/// The number of days in [`JobStatus::days`].
pub const DAYS: u64 = 30;

/// The worst that is true of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobState {
    /// It is paused and obeys pauses, so nothing is expected of it.
    Paused,
    /// It has not succeeded within its limit.
    Overdue,
    /// Its last run failed, and no other attempt is due or running.
    Failed,
    /// A whole period has passed without a success.
    Late,
    /// It has never succeeded, and is none of the above.
    New,
    /// Its last run succeeded.
    Ok,
}

/// How the runs that began on one day ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Day {
    /// Whether one succeeded.
    pub succeeded: bool,
    /// Whether one failed.
    pub failed: bool,
}

/// The run that started last, of a job with a standby or retries.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastAttempt {
    /// The key of its period or its key.
    pub slot: String,
    /// Its number among the attempts at that slot, from 1.
    pub number: u32,
    /// Whether it took over from a run that was stopped or killed, or had lost its lease.
    pub is_takeover: bool,
}

/// What a read has found of a job's entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    /// The store has it.
    Stored,
    /// The store lacks it.
    Absent,
    /// The store had it at the last read, and now has neither that nor any history of the job.
    Lost,
}

/// A job in the list. Ages and times are as of [`at`](Self::at); times are wall-clock microseconds.
#[derive(Debug, Clone)]
pub struct JobStatus {
    /// Its name, without the namespace.
    pub name: LockName,
    /// When it was read.
    pub at: u64,
    /// Its period and time zone.
    pub schedule: Option<OnceSettings>,
    /// The longest time allowed without a success.
    pub overdue_limit: Option<Duration>,
    /// How long ago it was first known.
    pub first_seen: Duration,
    /// How long ago the last run started, and on which host.
    pub last_start: Option<(Duration, String)>,
    /// Which attempt that run was.
    pub last_attempt: Option<LastAttempt>,
    /// Whether that run is known to hold the lock.
    pub(super) is_running: bool,
    /// Since when that run has had neither the lock nor a result, in the reads of one reader.
    pub(super) missing_since: Option<u64>,
    /// How its entry in the store was found.
    pub storage: Storage,
    /// The last successful run.
    pub last_success: Option<EndedRun>,
    /// The last failed run.
    pub last_failure: Option<EndedRun>,
    /// The number of skips since the last success.
    pub skips: u64,
    /// When the first period without a success begins, or began. A job that has run without ever succeeding is due
    /// since it was first known.
    pub next_due: Option<u64>,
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
        let schedule = schedule(definition);
        let first_seen = history.first_ago.unwrap_or_default();
        let before = |age: Duration| at.saturating_sub(micros(age));
        let next_start = |after: u64| {
            let OnceSettings { spec, zone, .. } = schedule.as_ref()?;
            u64::try_from(spec.period().next_start(timestamp(after), zone)?.as_microsecond()).ok()
        };
        let counted_from = before(history.ok.as_ref().map_or(first_seen, EndedRun::started_ago));
        let next_due = next_start(counted_from.saturating_add(definition.tolerance_ms.saturating_mul(1000)));
        let excuses = if definition.ignores_pauses {
            Excuses::default()
        } else {
            past_pauses.excuses(name.as_str(), history, at)
        };
        let overdue_at = |excuses: &Excuses| {
            overdue_limit.map(|limit| deadline::overdue_at(schedule.as_ref(), limit, history, excuses, at))
        };
        let after_whole_period = |resumed: u64| next_start(resumed).and_then(next_start);
        let starts = [&history.ok, &history.failed]
            .into_iter()
            .flatten()
            .map(|run| (run.started_ago(), run.host.clone()));
        let last_start = starts.chain(entry.started.clone()).min();
        let is_due_already = schedule.is_some() && history.ok.is_none() && last_start.is_some();
        let day = |before| Day {
            succeeded: entry.good_days.has(at, before),
            failed: entry.bad_days.has(at, before),
        };
        Self {
            name,
            at,
            overdue_limit,
            first_seen,
            last_start,
            last_attempt: entry.last_run.as_ref().and_then(|run| {
                let count = run.count?;
                Some(LastAttempt {
                    slot: run.work.key.clone(),
                    number: count.number,
                    is_takeover: count.is_takeover,
                })
            }),
            is_running: false,
            missing_since: None,
            storage: Storage::Stored,
            last_success: history.ok.clone(),
            last_failure: history.failed.clone(),
            skips: history.skips,
            next_due: if is_due_already { Some(counted_from) } else { next_due },
            late_at: next_due.and_then(next_start).map(|late| excuses.extend(late, after_whole_period)),
            overdue_at: overdue_at(&excuses),
            unexcused_at: overdue_at(&Excuses::default()),
            pause: None,
            ignores_pauses: definition.ignores_pauses,
            days: (0..DAYS).rev().map(day).collect(),
            schedule,
        }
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

    /// Returns whether it is past its limit, and only a pause keeps it from being overdue.
    #[must_use]
    pub fn is_excused(&self) -> bool {
        !self.is_overdue() && self.unexcused_at.is_some_and(|due| due < self.at)
    }

    /// Returns whether a whole period has passed without a success, and it is not paused. A job with an overdue limit
    /// is not late before that has passed too.
    #[must_use]
    pub fn is_late(&self) -> bool {
        !self.is_paused() && self.late_at.is_some_and(|late| late.max(self.overdue_at.unwrap_or(0)) < self.at)
    }

    /// Returns whether its last run failed, and no other attempt is due or running.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.unresolved_failure().is_some() && !self.is_retrying()
    }

    /// Returns whether its last run failed, and another attempt is due or running.
    #[must_use]
    pub fn is_retrying(&self) -> bool {
        let is_followed =
            |failed: &EndedRun| failed.retry_within.is_some_and(|time| self.is_running || failed.ago < time);
        self.unresolved_failure().is_some_and(is_followed)
    }

    fn unresolved_failure(&self) -> Option<&EndedRun> {
        let is_newest = |failed: &&EndedRun| self.last_success.as_ref().is_none_or(|ok| failed.ago < ok.ago);
        // A holder that wakes after its work was taken over records its failure after the success.
        let is_taken_over = |failed: &&EndedRun| {
            let began_later = |ok: &EndedRun| ok.started_ago() + AGE_TOLERANCE < failed.started_ago();
            failed.retry_within.is_some() && self.last_success.as_ref().is_some_and(began_later)
        };
        self.last_failure.as_ref().filter(is_newest).filter(|failed| !is_taken_over(failed))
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

fn schedule(definition: &Definition) -> Option<OnceSettings> {
    Some(OnceSettings {
        spec: definition.period.as_ref()?.parse().ok()?,
        // This host may not know the zone.
        zone: definition.tz.as_ref()?.parse().unwrap_or_default(),
        after: OnceAfter::Success,
        keep: None,
        tolerance: Duration::from_millis(definition.tolerance_ms),
        old_zone: None,
    })
}
