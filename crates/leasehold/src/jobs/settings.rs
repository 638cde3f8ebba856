//! Resolves the settings of a job from its explicit options and the configuration, for every front end.

use std::time::Duration;

use leasehold_core::{Code, ConfigError, Error, LockMode, MAX_DURATION};

use super::kind::RunKind;
use crate::client::Leasehold;
use crate::config::period::Zone;
use crate::config::{LockSettings, OnFail, OnceAfter, Origin, Setting, Wait, exact};
use crate::history::micros;
use crate::markers::{OnceSpec, PeriodSlot, Relation};
use crate::primitives::mutex::Lock;

/// The delay before the first retry, unless the job sets one.
pub const DEFAULT_RETRY_DELAY: Duration = Duration::from_secs(60);
/// The start of the note of the cooldown that `at_least` leaves.
pub(crate) const COOLDOWN_NOTE: &str = "at-least";

/// Whether a run that finds the lock free starts even if earlier attempts have used up the limits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum FirstTry {
    /// The call may be a task queue's own retry.
    #[default]
    Always,
    /// The system's cron expects each of its starts to run.
    WithoutStandby,
    /// A client of the service retries by repeating its request, so the limits must bind that.
    Never,
}

/// The options that a caller gave. They override the configuration.
#[derive(Debug, Clone, Default)]
#[expect(missing_docs, reason = "`LockSettings` describes the keys of the same names")]
pub struct JobOptions {
    pub kind: RunKind,
    pub once: Option<OnceSpec>,
    pub tz: Option<Zone>,
    pub once_after: Option<OnceAfter>,
    pub once_keep: Option<Duration>,
    pub once_tolerance: Option<Duration>,
    pub wait: Option<Wait>,
    pub at_least: Option<Duration>,
    pub at_most: Option<Duration>,
    pub overdue: Option<Duration>,
    pub on_fail: Option<OnFail>,
    pub no_history: Option<bool>,
    pub standby: Option<Duration>,
    pub retries: Option<u32>,
    pub retry_delay: Option<Duration>,
    /// An option of the front end that rules out the last three, such as `--busy replace`.
    pub excludes_standby: Option<&'static str>,
    /// Whether the job joins the list of jobs even without a period or an overdue limit.
    pub is_listed: bool,
    pub first_try: FirstTry,
    /// Whether a job runs even while it is paused.
    pub ignores_pauses: bool,
    /// Whether a job takes only `tz`, `overdue` and `no_history` from the configuration, as the other kinds of run do.
    pub ignores_job_keys: bool,
}

impl JobOptions {
    /// Returns these options with the presets of the ShedLock provider. Its annotation states a job's limits, and it obeys
    /// pauses only if its builder or the configuration says so.
    #[must_use]
    pub(crate) fn for_shedlock(self, respect_pauses: Option<bool>, file: &LockSettings) -> Self {
        let respects_pauses = respect_pauses.or(value(&file.respect_pauses, true)).unwrap_or(false);
        Self { is_listed: true, ignores_pauses: !respects_pauses, ignores_job_keys: true, ..self }
    }
}

/// What a job writes besides its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recording {
    /// Nothing.
    Off,
    /// History records.
    History,
    /// Those, and its entry in the list of jobs.
    List,
}

/// An invalid option or configuration key.
#[derive(Debug)]
pub struct InvalidSetting {
    /// What is wrong.
    pub error: ConfigError,
    /// The setting that has it, unless the caller gave it.
    pub origin: Option<Origin>,
}

impl InvalidSetting {
    fn of<T: std::fmt::Display>(setting: &Setting<T>, mut error: ConfigError) -> Self {
        error.message = format!("{} {}: {}", setting.origin, setting.value, error.message);
        Self { error, origin: Some(setting.origin.clone()) }
    }

    fn of_host(error: ConfigError) -> Self {
        Self { error, origin: None }
    }

    fn value(message: impl Into<String>, help: &str) -> Self {
        Self { error: ConfigError::new(message).code(Code::VALUE).help(help), origin: None }
    }
}

impl From<InvalidSetting> for Error {
    fn from(invalid: InvalidSetting) -> Self {
        invalid.error.into()
    }
}

/// The period or key of a job, and how its marker is written.
#[derive(Debug, Clone)]
pub struct OnceSettings {
    /// The period or key.
    pub spec: OnceSpec,
    /// The period's time zone.
    pub zone: Zone,
    /// When the marker is written.
    pub after: OnceAfter,
    /// The marker's lifetime, if it is not the slot's default.
    pub keep: Option<Duration>,
    /// How early a run may start and still count for the next slot.
    pub tolerance: Duration,
    /// The zone in which stored markers of the same request may have their keys.
    pub(crate) old_zone: Option<Zone>,
}

impl OnceSettings {
    /// Returns what is wrong with a key whose placeholder nothing has filled in. A stated lifetime says that the text is meant.
    #[must_use]
    pub fn unfilled_placeholder(&self) -> Option<String> {
        self.spec.template_warning().filter(|_| self.keep.is_none())
    }

    /// Returns the given period or key, or else the configured one, as `leasehold run` would use it.
    pub fn of(
        once: Option<OnceSpec>,
        tz: Option<Zone>,
        file: &LockSettings,
    ) -> Result<Option<Self>, InvalidSetting> {
        Ok(JobSettings::resolve(JobOptions { once, tz, ..JobOptions::default() }, file)?.once)
    }

    /// Returns the slot of a run that begins at this wall-clock time.
    #[must_use]
    pub fn slot(&self, wall_micros: u64) -> PeriodSlot {
        let at = wall_micros.saturating_add(micros(self.tolerance));
        self.spec.slot(at, &self.zone).with_old_zone(self.old_zone.clone())
    }

    /// Returns whether a run of one at this time would count for the other.
    #[must_use]
    pub fn shares_slot_with(&self, other: &Self, wall_micros: u64) -> bool {
        self.slot(wall_micros).relation_to(&other.slot(wall_micros).work()) == Relation::Same
    }
}

/// How a job gets done after a run that did not succeed. Such a job stores its attempts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Recovery {
    /// How long a run that cannot start stays. It is zero for a job that only has retries.
    pub standby: Duration,
    /// How many times the job starts again after a failure, on all hosts together.
    pub retries: u32,
    /// The delay before the first retry.
    pub retry_delay: Duration,
}

impl Recovery {
    /// Refuses explicit options that cannot work. Configured ones apply only where they can.
    fn resolve(
        options: &JobOptions,
        file: Option<&LockSettings>,
        once: Option<&OnceSettings>,
    ) -> Result<Option<Self>, InvalidSetting> {
        let given = [
            ("standby", options.standby.is_some_and(|time| !time.is_zero())),
            ("retries", options.retries.is_some_and(|count| count > 0)),
            ("a retry delay", options.retry_delay.is_some()),
        ];
        let obstacle = match (once.map(|once| once.after), options.excludes_standby) {
            (None, _) => Some((
                "without a period or a key".to_owned(),
                "give the job a period such as daily, so that its runs can tell whether it is done",
            )),
            (Some(OnceAfter::Start), _) => Some((
                "with a job that is marked as done at its start".to_owned(),
                "such a job never starts twice; mark it after its success, which is the default",
            )),
            (_, Some(option)) => Some((format!("with {option}"), "remove one of the two options")),
            (Some(_), None) => None,
        };
        if let Some((obstacle, help)) = obstacle {
            let Some((option, _)) = given.into_iter().find(|(_, is_given)| *is_given) else {
                return Ok(None);
            };
            return Err(InvalidSetting::value(format!("{option} cannot be used {obstacle}"), help));
        }
        let standby = options.standby.or_else(|| value(&file?.standby, true)).unwrap_or_default();
        let retries = options.retries.or_else(|| value(&file?.retries, true)).unwrap_or_default();
        let retry_delay = options.retry_delay.or_else(|| value(&file?.retry_delay, true));
        let recovery = Self { standby, retries, retry_delay: retry_delay.unwrap_or(DEFAULT_RETRY_DELAY) };
        Ok((!standby.is_zero() || retries > 0).then_some(recovery))
    }

    /// Returns the delay before a retry that follows `earlier` other retries.
    pub(crate) fn delay(&self, earlier: u32) -> Duration {
        self.retry_delay.saturating_mul(2_u32.saturating_pow(earlier)).min(MAX_DURATION)
    }
}

/// The effective settings of a job.
#[derive(Debug, Clone)]
pub struct JobSettings {
    /// What kind of run it is.
    pub kind: RunKind,
    /// The period or key.
    pub once: Option<OnceSettings>,
    /// How long to wait for the lock. A job with a standby has no wait.
    pub wait: Option<Wait>,
    /// Its standby and retries.
    pub recovery: Option<Recovery>,
    /// For how long after its start a run keeps others out.
    pub at_least: Duration,
    /// The time limit of a run.
    pub at_most: Option<Duration>,
    /// The longest time allowed without a success.
    pub overdue: Option<Duration>,
    /// Whether a failed run keeps its cooldown and its start marker.
    pub on_fail: OnFail,
    /// Whether a pause skips it.
    pub respects_pauses: bool,
    /// What it writes besides its marker.
    pub recording: Recording,
    /// Whether `recording` includes history records. The list of jobs does not depend on them.
    pub writes_history: bool,
    /// Whether a run may last while later periods have theirs.
    pub overlaps: bool,
    /// Whether its work runs even while the store is down, and then leaves no record.
    pub runs_without_store: bool,
    pub(crate) first_try: FirstTry,
    /// Whether all keys of the configuration apply, such as `wait`, `also` and `slots`.
    pub(crate) uses_job_keys: bool,
    /// Whether it joins the list of jobs even without a period or an overdue limit.
    pub(crate) is_always_listed: bool,
    /// Whether every run of its period is recorded with its slot. That of a job inside a plain `leasehold run` is not.
    pub(crate) records_slots: bool,
    /// The overdue limit that the caller gave, as opposed to a rule.
    pub(crate) given_overdue: Option<Duration>,
}

impl JobSettings {
    /// Combines the options with those keys of `file` that apply to their kind of run.
    pub fn resolve(options: JobOptions, file: &LockSettings) -> Result<Self, InvalidSetting> {
        // No `..`, so that a new key must be used or declined.
        let LockSettings {
            once,
            once_is_key,
            tz,
            once_after,
            once_keep,
            once_tolerance,
            wait,
            at_least,
            at_most,
            overdue,
            on_fail,
            no_history,
            // Only the preset of the ShedLock provider reads this.
            respect_pauses: _,
            // `Recovery` reads these.
            standby: _,
            retries: _,
            retry_delay: _,
            // The client removes old records.
            history_keep: _,
            // These belong to the lock.
            ttl: _,
            grace: _,
            fair: _,
            note: _,
            shared: _,
            slots: _,
            also: _,
            // These choose an exit code or a way to go on. A program gets the outcome, and decides for itself.
            busy: _,
            paused: _,
            store_down: _,
            // These are about a child process.
            only_errors: _,
            on_lost: _,
            on_interrupt: _,
            descendants: _,
            signal_scope: _,
            stop_grace: _,
            log: _,
        } = file;
        let kind = options.kind;
        let all = kind == RunKind::Job && !options.ignores_job_keys;
        let spec = match (options.once.clone(), once) {
            (None, Some(setting)) if all => {
                let parsed = if *once_is_key { OnceSpec::key(&setting.value) } else { setting.value.parse() };
                Some(parsed.map_err(|error| InvalidSetting::of(setting, error))?)
            }
            (given, _) => given,
        };
        let once = spec.map(|spec| {
            let (zone, old_zone) = match (options.tz.clone(), tz) {
                (Some(zone), _) => (zone, None),
                (None, Some(setting)) => (
                    setting.value.parse().map_err(|error| InvalidSetting::of(setting, error))?,
                    (kind == RunKind::Lock).then(|| spec.period().default_zone()),
                ),
                (None, None) => (spec.period().try_default_zone().map_err(InvalidSetting::of_host)?, None),
            };
            let after = options.once_after.or(value(once_after, all)).unwrap_or(OnceAfter::Success);
            let keep = options.once_keep.or(value(once_keep, all));
            let tolerance = options.once_tolerance.or(value(once_tolerance, all)).unwrap_or_default();
            Ok(OnceSettings { spec, zone, after, keep, tolerance, old_zone })
        });
        let once = once.transpose()?;
        if let Some(OnceSettings { spec, tolerance, .. }) = &once
            && !spec.is_constant()
            && tolerance.saturating_mul(4) > spec.period().keep()
        {
            let message = format!("the tolerance of {} is more than half the period", exact(*tolerance));
            return Err(InvalidSetting::value(
                message,
                "write how early the scheduler may fire, such as 30s",
            ));
        }
        let overdue = options.overdue.or(value(overdue, true)).filter(|limit| !limit.is_zero());
        let has_period = once.as_ref().is_some_and(|once| !once.spec.is_constant());
        let mut recovery = Recovery::resolve(&options, all.then_some(file), once.as_ref())?;
        let mut wait = options.wait.or(value(wait, all));
        if let Some(recovery) = recovery.as_mut().filter(|recovery| !recovery.standby.is_zero()) {
            // A standby takes no place in the queue, so it covers the wait too.
            let covered = wait.take().map_or(Duration::ZERO, |wait| match wait {
                Wait::For(time) => time,
                Wait::Forever => MAX_DURATION,
            });
            recovery.standby = recovery.standby.max(covered).min(MAX_DURATION);
        }
        Ok(Self {
            kind,
            wait,
            recovery,
            at_least: options.at_least.or(value(at_least, all)).unwrap_or_default(),
            at_most: options.at_most.or(value(at_most, all)).filter(|limit| !limit.is_zero()),
            on_fail: options.on_fail.or(value(on_fail, all)).unwrap_or(OnFail::Hold),
            respects_pauses: kind != RunKind::Call && !options.ignores_pauses,
            recording: if kind == RunKind::Call {
                Recording::Off
            } else if has_period || options.is_listed || overdue.is_some() {
                Recording::List
            } else {
                Recording::History
            },
            writes_history: !options.no_history.or(value(no_history, true)).unwrap_or(false),
            once,
            overdue,
            first_try: options.first_try,
            uses_job_keys: all,
            is_always_listed: options.is_listed,
            overlaps: false,
            runs_without_store: false,
            records_slots: has_period,
            given_overdue: options.overdue,
        })
    }

    /// Returns whether its marker is written at this point.
    #[must_use]
    pub fn marks_after(&self, after: OnceAfter) -> bool {
        self.once.as_ref().is_some_and(|once| once.after == after)
    }

    /// Refuses what cannot be combined with `db`.
    pub(crate) fn check_db(&self) -> Result<(), ConfigError> {
        if !self.marks_after(OnceAfter::Start) {
            return Ok(());
        }
        Err(ConfigError::new(
            "db cannot be used with after=start, which marks a job as done before it commits",
        )
        .code(Code::DATABASE)
        .help("remove after=start; with db, the work already commits at most once"))
    }

    /// Returns how long a run that cannot start stays, if the job has a standby.
    #[must_use]
    pub fn standby(&self) -> Option<Duration> {
        Some(self.recovery?.standby).filter(|time| !time.is_zero())
    }

    /// Rejects settings under which a job would always run again.
    pub fn check(&self) -> Result<(), InvalidSetting> {
        if self.once.as_ref().is_some_and(|once| once.keep == Some(Duration::ZERO)) {
            return Err(InvalidSetting::value(
                "the marker's lifetime is 0, so every caller would repeat the work",
                "keep the marker for as long as the work may be requested again",
            ));
        }
        Ok(())
    }

    /// Gives a lock the job's limits, and the rule that only a holder or a cooldown skips a job.
    pub fn apply_to(&self, lock: Lock, client: &Leasehold) -> Lock {
        let has_cooldown = !self.at_least.is_zero() && client.capabilities().lock_delay;
        let lock = if has_cooldown { lock.at_least(self.at_least_after_death()) } else { lock };
        self.limit_hold(lock.for_job())
    }

    /// Gives a lock the run's time limit.
    pub(crate) fn limit_hold(&self, lock: Lock) -> Lock {
        match self.max_hold() {
            Some(limit) => lock.max_hold(limit),
            None => lock,
        }
    }

    /// Returns when its lease is no longer renewed, which leaves the work until the expiry to stop. The work of a call
    /// is not stopped, so its lease gets a deadline instead, which frees the key at once.
    pub(crate) fn max_hold(&self) -> Option<Duration> {
        if self.kind == RunKind::Call { None } else { self.at_most }
    }

    /// Returns the cooldown that the store should apply if the run dies.
    #[must_use]
    pub fn at_least_after_death(&self) -> Duration {
        if self.on_fail == OnFail::Hold { self.at_least } else { Duration::ZERO }
    }

    /// Returns the note of the cooldown.
    #[must_use]
    pub fn cooldown_note(&self) -> String {
        format!("{COOLDOWN_NOTE} {}", exact(self.at_least))
    }

    /// Returns the cooldown after a run that took this long. It is zero if none is due.
    #[must_use]
    pub fn cooldown(&self, ran: Duration, succeeded: bool) -> Duration {
        if succeeded { self.at_least } else { self.at_least_after_death() }.saturating_sub(ran)
    }
}

#[expect(clippy::ref_option, reason = "it takes the fields of a destructured reference")]
fn value<T: Copy>(setting: &Option<Setting<T>>, applies: bool) -> Option<T> {
    setting.as_ref().filter(|_| applies).map(|setting| setting.value)
}

/// Returns the lock mode that the configuration gives a job.
pub fn lock_mode(file: &LockSettings) -> Result<Setting<LockMode>, InvalidSetting> {
    match (file.shared.as_ref().filter(|shared| shared.value), &file.slots) {
        (Some(shared), Some(slots)) => {
            let error = ConfigError::new(format!("{} cannot be used with {}", shared.origin, slots.origin));
            let error = error.help("set shared = false for a lock that has slots");
            Err(InvalidSetting { error, origin: Some(shared.origin.clone()) })
        }
        (Some(shared), None) => Ok(Setting { value: LockMode::SHARED, origin: shared.origin.clone() }),
        (None, Some(slots)) => match LockMode::permits(1, slots.value.get()) {
            Ok(value) => Ok(Setting { value, origin: slots.origin.clone() }),
            Err(error) => {
                let error = ConfigError::new(error.to_string()).code(Code::VALUE);
                Err(InvalidSetting::of(slots, error.help("write a number such as 5")))
            }
        },
        (None, None) => Ok(Setting { value: LockMode::EXCLUSIVE, origin: Origin::Default }),
    }
}
