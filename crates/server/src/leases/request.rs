//! Validates what a client asks for in an acquire.

use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::detached::{ClaimId, unsupported};
use leasehold::bindings::parse_period;
use leasehold::config::{DEFAULT_TTL, LockSettings, Wait, parse_duration};
use leasehold::jobs::{FirstTry, JobOptions, JobSettings, RunKind, RunSpec, lock_mode};
use leasehold::markers::OnceSpec;
use leasehold::{
    BootTime, Code, ConfigError, Error, Leasehold, Lock, LockMode, LockName, Note, Owner, Queueing,
    Unsupported,
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::Leases;
use super::idempotent::Idempotent;
use crate::problem::{Problem, Result};

const MAX_WAIT: Duration = Duration::from_secs(24 * 3600);

/// The options of an acquire. All are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AcquireOptions {
    /// How long the lease lasts without a renewal. The default is `30s`.
    #[schemars(example = &"30s")]
    pub(crate) ttl: Option<String>,
    /// How long to wait for the lock, up to `24h`. The default is not to wait. A client that closes the connection, or only
    /// its sending half, leaves the queue.
    #[schemars(example = &"5s")]
    pub(crate) wait: Option<String>,
    /// Text that other clients see.
    pub(crate) note: Option<String>,
    /// The host name that other clients see. The default is the client's address, or on loopback the server's host name.
    pub(crate) holder: Option<String>,
    /// Whether to share the lock with other readers.
    pub(crate) shared: Option<bool>,
    /// The number of holders that the lock admits. While clients give different numbers, the lowest applies.
    #[schemars(range(min = 1))]
    pub(crate) slots: Option<u32>,
    /// Whether waiters are served strictly in order. Across servers, this holds for the first 64 of each.
    pub(crate) fair: Option<bool>,
    /// Whether this is a job that takes every `[[lock]]` rule of the server's configuration, as `leasehold run` does.
    /// Set it for every job: without it, a job follows the older rules, and takes only `tz` and `overdue` from there.
    pub(crate) job: Option<bool>,
    /// A period in which the job must succeed only once: `hourly`, `daily`, `weekly`, `monthly`, a duration such as
    /// `15m`, or a cron expression. Any other text gets status 400.
    pub(crate) period: Option<String>,
    /// Like `period`, but any other text is a constant key, for which the job succeeds once and is then skipped.
    /// Text that only looks like a period, such as `24H`, gets status 400. Prefer `period` or `once_key`.
    pub(crate) once: Option<String>,
    /// A key for which the job must succeed only once. One with a placeholder, such as `{date}` or `$(date)`, gets status
    /// 400, unless a `[[lock]]` rule gives the job a `once_keep`.
    pub(crate) once_key: Option<String>,
    /// The time zone of the period. The default is that of a `[[lock]]` rule. Without one, it is the job's listed zone
    /// or else the server's zone for a cron expression, and UTC for any other period.
    pub(crate) tz: Option<String>,
    /// For how long after the grant other runs are kept out, even after a release.
    pub(crate) at_least: Option<String>,
    /// The time limit of a job or an idempotent call, after which the lease cannot be renewed.
    pub(crate) at_most: Option<String>,
    /// The time without a success after which the job is overdue.
    pub(crate) overdue: Option<String>,
    /// How long to stay, up to `24h`, in order to take over if the run in progress dies. It needs a period or a key.
    pub(crate) standby: Option<String>,
    /// How many times a failed job may start again. A client retries by repeating its acquire, with `standby`.
    pub(crate) retries: Option<u32>,
    /// The delay before the first retry, which then doubles. The default is `1m`.
    pub(crate) retry_delay: Option<String>,
    /// Whether the name is an idempotency key: the release takes a `result`, and a repeated acquire is refused with it.
    /// The default `wait` is then twice the `ttl`, and at least `10s`. The only other options allowed are `fingerprint`,
    /// `remember`, `at_most`, `ttl`, `wait`, `note` and `holder`.
    pub(crate) idempotent: Option<bool>,
    /// What identifies the request's content, with `idempotent`. The same key with another fingerprint gets status 422.
    pub(crate) fingerprint: Option<String>,
    /// How long the result is kept, with `idempotent`. The default is `24h`.
    pub(crate) remember: Option<String>,
}

/// A valid acquire.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) name: LockName,
    pub(super) lock: Lock,
    pub(super) owner: Arc<Owner>,
    pub(crate) ttl: Duration,
    /// How long it may stay open, in the lock's queue or as a standby.
    pub(crate) wait: Duration,
    /// Whether it has `retries` without a standby, and so stays open until its retry is due.
    pub(super) awaits_retry: bool,
    pub(crate) received: BootTime,
    pub(super) job: Option<Arc<RunSpec>>,
    pub(super) idempotent: Option<Idempotent>,
    /// The claim's id, if a retry must find it.
    pub(super) id: Option<ClaimId>,
    /// The mode, as part of that id.
    pub(super) mode: (bool, u32),
}

impl Request {
    /// Makes a plain acquire that of an idempotent call, whose job has these settings.
    pub(super) fn into_idempotent(self, settings: JobSettings, call: Idempotent, client: &Leasehold) -> Self {
        let lock = settings.apply_to(self.lock, client);
        let wait = settings.wait.and_then(finite).unwrap_or_default().min(MAX_WAIT);
        let job = RunSpec::new(self.name.clone(), Vec::new(), settings, client.clock().wall_micros());
        Self { lock, wait, job: Some(Arc::new(job)), idempotent: Some(call), ..self }
    }

    /// Returns what its client should be told about a likely mistake.
    pub(crate) fn warning(&self) -> Option<String> {
        let spec = &self.job.as_ref().filter(|_| self.idempotent.is_none())?.settings().once.as_ref()?.spec;
        spec.lookalike_warning().or_else(|| {
            (spec.is_constant() && !spec.is_literal()).then(|| {
                let key = spec.period().to_string();
                format!(
                    "{key:?} is a constant key, not a period; say which is meant, with period or once_key"
                )
            })
        })
    }

    /// Returns whether it may stay open.
    pub(crate) fn may_wait(&self) -> bool {
        !self.wait.is_zero() || self.awaits_retry
    }

    /// Makes it end at once if it cannot have the lock.
    pub(crate) fn forbid_waiting(&mut self) {
        self.wait = Duration::ZERO;
        self.awaits_retry = false;
    }

    /// Returns whether it spends its wait as a standby, outside the lock's queue.
    pub(super) fn stands_by(&self) -> bool {
        !self.wait.is_zero() && self.job.as_ref().is_some_and(|job| job.settings().standby().is_some())
    }
}

impl Leases {
    pub(crate) fn request(
        &self,
        name: LockName,
        options: AcquireOptions,
        mut owner: Owner,
    ) -> Result<Request> {
        if options.idempotent == Some(true) {
            return self.idempotent_request(name, options, owner);
        }
        if options.fingerprint.is_some() || options.remember.is_some() {
            return Err(Problem::invalid("fingerprint and remember need idempotent"));
        }
        let AcquireOptions {
            ttl,
            wait,
            note,
            holder,
            mut shared,
            mut slots,
            fair,
            job,
            period,
            once,
            once_key,
            tz,
            at_least,
            at_most,
            overdue,
            standby,
            retries,
            retry_delay,
            idempotent: _,
            fingerprint: _,
            remember: _,
        } = options;
        let client = &self.client;
        let optional = |field, text: Option<String>| text.map(|text| duration(field, &text)).transpose();
        let options = JobOptions {
            kind: if job == Some(true) { RunKind::Job } else { RunKind::Lock },
            first_try: FirstTry::Never,
            once: parse_once(period, once, once_key)?,
            tz: tz.map(|tz| tz.parse().map_err(|error| Problem::from(error).in_field("tz"))).transpose()?,
            wait: optional("wait", wait)?.map(Wait::For),
            at_least: optional("at_least", at_least)?,
            at_most: optional("at_most", at_most)?,
            overdue: optional("overdue", overdue)?,
            standby: optional("standby", standby)?,
            retries,
            retry_delay: optional("retry_delay", retry_delay)?,
            ..JobOptions::default()
        };
        for (field, time) in [("standby", options.standby), ("wait", options.wait.and_then(finite))] {
            if time.is_some_and(|time| time > MAX_WAIT) {
                return Err(ConfigError::new(format!("{field}: the longest is 24h"))
                    .code(Code::VALUE)
                    .into());
            }
        }
        let wait = options.wait;
        let (job, file) = self.job(&name, options)?;
        let settings = job.as_ref().map(RunSpec::settings);
        let wait = settings.map_or(wait, |job| job.standby().map(Wait::For).or(job.wait));
        if let Some(file) = file.as_ref().filter(|_| shared.is_none() && slots.is_none()) {
            let mode = lock_mode(file).map_err(Error::from)?.value;
            shared = Some(mode == LockMode::SHARED);
            slots = file.slots.as_ref().map(|slots| slots.value.get());
        }
        let file = file.unwrap_or_default();
        let shared = shared.unwrap_or_default();
        let note = note.or(file.note.map(|note| note.value));
        let fair = fair.or(file.fair.map(|fair| fair.value));
        let mut ttl = optional("ttl", ttl)?.or(file.ttl.map(|ttl| ttl.value)).unwrap_or(DEFAULT_TTL);
        if let Some(limit) = settings.and_then(|job| job.at_most) {
            // Only its expiry frees the lock of a client that hangs.
            ttl = ttl.min(limit.max(*client.capabilities().ttl.start()));
        }
        if self.has_sessions() {
            // Each value costs a session.
            ttl = Duration::from_secs(ttl.as_secs().saturating_add(u64::from(ttl.subsec_nanos() > 0)));
        }
        self.check_ttl(ttl)?;
        let wait = match wait {
            None => Duration::ZERO,
            Some(Wait::For(wait)) => wait,
            Some(Wait::Forever) => MAX_WAIT,
        };
        if wait > MAX_WAIT {
            return Err(ConfigError::new("wait: the longest is 24h").code(Code::VALUE).into());
        }
        let needs_exclusion = settings.is_some_and(|job| job.once.is_some() || !job.at_least.is_zero());
        let lock = match (shared, slots) {
            (true, Some(_)) => return Err(Problem::invalid("shared and slots cannot be combined")),
            (true, _) | (_, Some(_)) if needs_exclusion => {
                return Err(Problem::invalid(
                    "once and at_least need an exclusive lock, without shared or slots",
                ));
            }
            (true, None) => client.rwlock(&name).read(),
            (false, Some(slots)) => client.semaphore(&name, slots),
            (false, None) => client.lock(&name),
        };
        let lock = lock.ttl(ttl).note(parse_note(note.as_deref())?.text().unwrap_or_default());
        let is_fair = fair.unwrap_or_default();
        if is_fair && client.capabilities().queueing == Queueing::Never {
            return Err(Error::from(unsupported(client, "fair")).into());
        }
        let lock = if is_fair { lock.fair() } else { lock };
        let lock = settings.into_iter().fold(lock, |lock, job| job.apply_to(lock, client));
        if let Some(holder) = holder {
            owner.host = parse_label("holder", &holder)?;
        }
        let awaits_retry = settings.is_some_and(|job| job.recovery.is_some() && job.standby().is_none());
        let job = job.map(|job| Arc::new(job.called_from(&owner.host)));
        let owner = Arc::new(owner);
        let received = client.clock().now();
        let mode = (shared, slots.unwrap_or(0));
        Ok(Request {
            name,
            lock,
            owner,
            ttl,
            wait,
            awaits_retry,
            received,
            job,
            idempotent: None,
            id: None,
            mode,
        })
    }

    /// Returns the run of a request that is a job, and the configuration of its lock if that applies too.
    fn job(&self, name: &LockName, options: JobOptions) -> Result<(Option<RunSpec>, Option<LockSettings>)> {
        let JobOptions { once, tz, at_least, at_most, overdue, standby, retries, retry_delay, .. } = &options;
        let is_job = options.kind == RunKind::Job;
        if tz.is_some() && once.as_ref().map_or(!is_job, OnceSpec::is_literal) {
            return Err(Problem::invalid("tz needs once or period"));
        }
        let has_times = [at_least, at_most, overdue, standby, retry_delay].into_iter().any(Option::is_some);
        if !is_job && once.is_none() && retries.is_none() && !has_times {
            return Ok((None, None));
        }
        let file = self.config.lock(name.as_str());
        if let Some(also) = file.also.as_ref().filter(|also| is_job && !also.value.is_empty()) {
            let what = format!("{name} as a job here: {} gives it further locks", also.origin);
            return Err(Error::from(
                Unsupported::new(what).help("a request takes one lock; use leasehold run"),
            )
            .into());
        }
        let mut settings = JobSettings::resolve(options, &file).map_err(Error::from)?;
        if let Some(recovery) = &mut settings.recovery {
            recovery.standby = recovery.standby.min(MAX_WAIT);
        }
        if let Some(once) = &settings.once
            && let Some(problem) = once.unfilled_placeholder()
        {
            let help = r#"to keep this key, send "job":true, and set once_keep in the job's [[lock]] rule on the server"#;
            return Err(ConfigError::new(problem).code(Code::VALUE).help(help).into());
        }
        if let Some(warning) = settings.once.as_ref().and_then(|once| once.spec.lookalike_warning()) {
            self.log.warn(&format!("{name}: {warning}"));
        }
        let may_stand_by = settings.recovery.is_some();
        let spec = RunSpec::new(name.clone(), Vec::new(), settings, self.client.clock().wall_micros());
        // A standby or a retry must see a pause that begins while it waits.
        let spec = if may_stand_by { spec } else { spec.without_reading_pauses() };
        Ok((Some(spec), is_job.then_some(file)))
    }
}

fn finite(wait: Wait) -> Option<Duration> {
    match wait {
        Wait::For(time) => Some(time),
        Wait::Forever => None,
    }
}

fn parse_once(period: Option<String>, once: Option<String>, key: Option<String>) -> Result<Option<OnceSpec>> {
    let (field, spec) = match (period, once, key) {
        (Some(period), None, None) => ("period", parse_period(&period, "daily")),
        (None, Some(once), None) => ("once", once.parse()),
        (None, None, Some(key)) => ("once", OnceSpec::key(&key)),
        (None, None, None) => return Ok(None),
        _ => return Err(Problem::invalid("period, once and once_key cannot be combined")),
    };
    spec.map(Some).map_err(|mut error| {
        error.help = error.help.map(|help| help.replace("--once-key", "once_key"));
        Problem::from(error).in_field(field)
    })
}

pub(crate) fn duration(field: &str, text: &str) -> Result<Duration> {
    parse_duration(text).map_err(|error| Problem::from(error).in_field(field))
}

pub(crate) fn parse_note(text: Option<&str>) -> Result<Note> {
    Note::parse(text.unwrap_or_default())
        .map_err(|error| ConfigError::new(format!("note: {error}")).code(Code::VALUE).into())
}

/// Checks a name that other clients will see as part of an owner's id.
pub(crate) fn parse_label(field: &str, text: &str) -> Result<String> {
    let text = text.trim();
    if text.is_empty() || text.len() > 64 || text.contains(|c: char| c.is_control() || c == '/') {
        let message = format!("{field}: expected 1 to 64 bytes, without / or control characters");
        return Err(ConfigError::new(message).code(Code::VALUE).into());
    }
    Ok(text.to_owned())
}
