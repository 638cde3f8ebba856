//! A run of a [`Job`](crate::Job) from the start of its work, and how it is finished.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use futures_util::future::{OptionFuture, join, join_all};
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    BootTime, Code, ConfigError, Error, LockMode, Lost, LostReason, Op, RecordKind, Result, StoreError,
    StoreErrorKind, Token,
};
use serde::Serialize;

use super::leases::EndingLeases;
use super::nested::Enclosing;
use super::{Attempt, End, Rules, Runner, Warning, replace};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::history::{RecordText, millis, utc};
use crate::lease::Lease;
use crate::markers::eviction_warning;

/// Maximum size of a remembered result, in bytes. Larger results belong in a database.
const MAX_REMEMBERED_BYTES: usize = 64 << 10;

/// How the work of a run has ended.
#[derive(Debug, Clone, Default)]
pub struct Ending {
    /// Why it failed, such as the type of an exception. `None` is a success.
    pub failure: Option<String>,
    /// A cooldown that replaces the job's own.
    pub cooldown: Option<Duration>,
    /// Whether it failed because it was cancelled or told to stop. A standby then takes over, without using a retry.
    pub is_stopped: bool,
}

impl Ending {
    /// Returns the ending of work that failed for this reason.
    #[must_use]
    pub fn failed(reason: &str) -> Self {
        Self { failure: Some(reason.to_owned()), ..Self::default() }
    }

    pub(crate) fn of<T, E>(result: &Result<T, E>) -> Self {
        if result.is_ok() { Self::default() } else { Self::failed(std::any::type_name::<E>()) }
    }
}

/// The context that a [`Job`](crate::Job) or a [`Once`](crate::Once) passes to its work.
pub struct JobRun {
    attempt: Arc<Attempt>,
    notes: Mutex<Notes>,
    unfinished: Box<Unfinished>,
}

/// What the work has left for the marker and the record.
#[derive(Debug, Clone, Default)]
struct Notes {
    remembered: Option<String>,
    failure_reason: Option<String>,
    /// Whether a success is marked even after the lease was lost.
    marks_if_lost: bool,
}

/// Writes the record of a run or a skip.
#[derive(Debug)]
pub(super) struct Recorder {
    pub(super) client: Leasehold,
    pub(super) attempt: Arc<Attempt>,
    pub(super) rules: Rules,
    pub(super) waited: Duration,
    /// Keeps a client open that closes when it is idle.
    pub(super) _run: Arc<()>,
}

impl Recorder {
    /// Only logs a failure.
    pub(super) async fn record(&self, kind: RecordKind, text: RecordText) {
        let client = &self.client;
        let name = self.attempt.name();
        match self.attempt.record(client, client.owner(), kind, text).await {
            Ok(None) | Err(Error::Unsupported(_)) => {}
            Ok(Some(overdue)) => tracing::warn!(target: "leasehold::job", "{name} {overdue}"),
            Err(error) => {
                tracing::warn!(target: "leasehold::job", %name, %error, "this run may be missing from the history")
            }
        }
    }
}

#[derive(Debug)]
struct Running {
    recorder: Recorder,
    token: Token,
    /// When the work started, on the boot clock and in wall-clock microseconds.
    started: (BootTime, u64),
    /// The record, once the work has ended. Cancelling the steps that follow does not change the outcome.
    ended: Option<RecordText>,
}

impl Running {
    fn took(&self) -> Duration {
        self.recorder.client.clock().now().since(self.started.0)
    }

    fn text(&self, lost: Option<&Lost>, failure: Option<String>, took: Duration) -> RecordText {
        let (outcome, error) = match (lost, failure) {
            (Some(lost), _) if lost.reason == LostReason::HeldTooLong => ("at_most", None),
            (Some(_), _) => ("lost", None),
            (None, Some(failure)) => ("failed", Some(failure)),
            (None, None) => ("ok", None),
        };
        RecordText {
            outcome: Some(outcome.to_owned()),
            token: Some(self.token.get()),
            started_at: utc(self.started.1),
            ms: Some(millis(took)),
            waited_ms: Some(millis(self.recorder.waited)),
            error,
            ..RecordText::default()
        }
    }

    /// Keeps the leases until the marker, or the ending of the attempt, is stored.
    fn record_in_background(self, text: RecordText, leases: Vec<Lease>) {
        let client = self.recorder.client.clone();
        let leases = EndingLeases::new(&client, leases);
        let record = async move {
            let Recorder { client, attempt, .. } = &self.recorder;
            let timeout = client.client.shared.timeout;
            if text.is_success() || attempt.is_marking() {
                attempt.complete_marker(client, timeout).await;
            } else {
                warn(attempt, attempt.mark_failed(client, timeout).await);
            }
            drop(leases);
            self.recorder.record(RecordKind::Run, text).await;
        };
        // A closed client records nothing.
        drop(client.client.call(move |engine| engine.spawn_until_exit(record)));
    }
}

/// Releases and records a run that is dropped before it is finished.
#[derive(Debug)]
struct Unfinished {
    /// The job's own lease comes first. One that belongs to an enclosing `leasehold run` is never released.
    leases: Vec<Lease>,
    running: Option<Running>,
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        let Some(mut running) = self.running.take() else { return };
        let ended = running.ended.take();
        let text = ended.unwrap_or_else(|| running.text(None, Some("cancelled".to_owned()), running.took()));
        let Recorder { client, attempt, .. } = &running.recorder;
        attempt.note_end(client, End::Stopped);
        if !attempt.has_open_start() && !attempt.is_marking() {
            self.leases.clear();
        }
        running.record_in_background(text, std::mem::take(&mut self.leases));
    }
}

/// Returns how the attempt of a run has ended.
fn end_of(lost: Option<&Lost>, has_failed: bool, is_stopped: bool) -> End {
    match lost.map(|lost| lost.reason) {
        Some(LostReason::Broken) => End::Broken,
        Some(LostReason::HeldTooLong | LostReason::Released) => End::Failed,
        _ if has_failed && is_stopped => End::Stopped,
        Some(_) => End::Lost,
        None if has_failed => End::Failed,
        None => End::Succeeded,
    }
}

pub(super) fn warn(attempt: &Attempt, warning: Option<Warning>) {
    if let Some(warning) = warning {
        tracing::warn!(target: "leasehold::job", "{} {warning}", attempt.name());
    }
}

impl JobRun {
    pub(super) fn new(recorder: Recorder, borrowed: Option<Lease>, leases: Vec<Lease>) -> Self {
        let leases: Vec<_> = borrowed.into_iter().chain(leases).collect();
        let clock = recorder.client.clock();
        let started = (clock.now(), clock.wall_micros());
        let attempt = recorder.attempt.clone();
        let running = Some(Running { token: leases[0].token(), started, ended: None, recorder });
        Self { attempt, notes: Mutex::default(), unfinished: Box::new(Unfinished { leases, running }) }
    }

    /// Returns the steps of this run, from which the next attempt follows once it is finished.
    pub(crate) fn steps(&self) -> Arc<Attempt> {
        self.attempt.clone()
    }

    /// Describes this run to a job inside it.
    pub(super) fn enclosing(&self) -> Enclosing {
        let token = self.token();
        let statement = self.attempt.statement(token);
        let slot = self.attempt.slot().map(|slot| slot.key().to_owned());
        Enclosing { token, slot, work: statement.map(|statement| serde_json::json!(statement)) }
    }

    /// Returns the number of this run among the attempts at its period or key, on all hosts. It starts at 1, and is always
    /// 1 for a job without a [standby](crate::Job::standby) or [retries](crate::Job::retries).
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.attempt.number()
    }

    /// Returns when the run's period began, if the job has one. Use it instead of the current time to name the work, because
    /// a takeover or a retry may start after the period has ended.
    #[must_use]
    pub fn period_start(&self) -> Option<SystemTime> {
        Some(SystemTime::UNIX_EPOCH + Duration::from_micros(self.attempt.slot()?.start_micros()?))
    }

    /// Returns the lease that prevents concurrent runs.
    pub fn lease(&self) -> &Lease {
        &self.unfinished.leases[0]
    }

    pub(crate) fn leases(&self) -> Vec<&Lease> {
        self.unfinished.leases.iter().collect()
    }

    /// Returns the fencing token. Send it with every write.
    #[must_use]
    pub fn token(&self) -> Token {
        self.lease().token()
    }

    /// Returns the fencing token if the lease is still valid. Call it before each critical step.
    ///
    /// # Errors
    ///
    /// Same as [`Lease::check`].
    pub fn check(&self) -> Result<Token, Lost> {
        self.unfinished.leases.iter().try_for_each(|lease| lease.check().map(drop)).map(|()| self.token())
    }

    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock().ignore_poison()
    }

    /// Sets the reason that is recorded if the job fails, instead of the error's type. Only its first line is kept, up to
    /// 200 bytes. Anyone with read access to the store can read it.
    pub fn set_failure_reason(&self, reason: impl AsRef<str>) {
        self.notes().failure_reason = Some(RecordText::short_error(reason.as_ref()));
    }

    /// Stores a text, such as a receipt, for callers that later find the job done. A second call replaces it.
    /// Anyone with read access to the store can read the text.
    ///
    /// # Errors
    ///
    /// Returns an error if the text is longer than 64 KiB.
    pub fn remember_text(&self, text: impl Into<String>) -> Result<()> {
        let text = text.into();
        if text.len() > MAX_REMEMBERED_BYTES {
            let message = format!(
                "the result is too large to remember: {} bytes, the limit is {MAX_REMEMBERED_BYTES}",
                text.len()
            );
            let help = "store it elsewhere and remember its location";
            return Err(ConfigError::new(message).code(Code::VALUE).help(help).into());
        }
        self.notes().remembered = Some(text);
        Ok(())
    }

    /// Like [`remember_text`](Self::remember_text), but stores a value as JSON. Read it with
    /// [`Remembered::value`](crate::Remembered::value).
    ///
    /// # Errors
    ///
    /// Returns an error if the value cannot be serialized, or its JSON is longer than 64 KiB.
    pub fn remember_value(&self, value: &impl Serialize) -> Result<()> {
        let invalid = |error| {
            ConfigError::new(format!("cannot serialize the value to remember: {error}")).code(Code::VALUE)
        };
        self.remember_text(serde_json::to_string(value).map_err(invalid)?)
    }

    /// Makes a success write its marker with this text, even after the lease was lost.
    pub(super) fn mark_even_if_lost(&self, remembered: Option<String>) {
        let mut notes = self.notes();
        notes.remembered = remembered;
        notes.marks_if_lost = true;
    }

    /// Writes or withdraws the marker, releases the leases and records the run. Fails if a lease was lost, or if a
    /// success could not be marked. `only_one` and ShedLock also fail as the release does.
    pub(crate) async fn finish(self, Ending { failure, cooldown, is_stopped }: Ending) -> Result<()> {
        let held = self.check();
        let Notes { remembered, failure_reason, marks_if_lost } = self.notes().clone();
        let mut unfinished = self.unfinished;
        let Unfinished { leases, running: Some(running) } = &mut *unfinished else {
            return Err(Lost::new(LostReason::Released).into());
        };
        let failure = failure.map(|failure| failure_reason.unwrap_or(failure));
        let took = running.took();
        running.ended = Some(running.text(held.as_ref().err(), failure.clone(), took));
        let Recorder { client, attempt, rules, .. } = &running.recorder;
        let succeeded = failure.is_none() && held.is_ok();
        let ttl = leases[0].ttl();
        let rules = *rules;
        attempt.note_end(client, end_of(held.as_ref().err(), failure.is_some(), is_stopped));
        // After an expiry the store is probably down, and the caller must learn of the loss at once.
        let is_expired = held.as_ref().is_err_and(|lost| lost.reason == LostReason::Expired);
        let mut marked = Ok(());
        if succeeded || marks_if_lost && failure.is_none() {
            let runner = Runner { owner: client.owner(), token: running.token, retry_for: ttl };
            marked = match attempt.mark_done(client, runner, remembered).await {
                Ok(Some(Warning::RanTwice(other))) => Err(ran_twice_error(client, &leases[0], &other.by)),
                Ok(warning) => {
                    warn(attempt, warning);
                    Ok(())
                }
                Err(error) => Err(marker_error(client, attempt, error, leases[0].check().err())),
            };
        } else if !is_expired {
            warn(attempt, attempt.mark_failed(client, ttl).await);
        }
        let is_exclusive = leases[0].shared().mode() == LockMode::EXCLUSIVE;
        let leases = std::mem::take(leases);
        let released = if is_expired || marked.is_err() && !attempt.is_done() {
            drop(leases);
            None
        } else {
            let settings = attempt.settings();
            let own = (!settings.at_least.is_zero()).then(|| settings.cooldown(took, succeeded));
            let note = if cooldown.is_some() { String::new() } else { settings.cooldown_note() };
            Some(attempt.with_release(client, release(leases, cooldown.or(own), &note)).await)
        };
        let was_ended = |lost: &Lost| matches!(lost.reason, LostReason::StoreForgot | LostReason::Broken);
        let lost = match (&held, &released) {
            (Err(lost), _) => Some(lost.clone()),
            (_, Some(Err(Error::Lost(lost)))) if was_ended(lost) => Some(lost.clone()),
            _ => None,
        };
        let text = running.text(lost.as_ref(), failure, took);
        let Some(running) = unfinished.running.take() else { return marked };
        let Recorder { client, attempt, .. } = &running.recorder;
        let name = attempt.name().clone();
        if matches!(released, Some(Ok(()) | Err(Error::Lost(_)))) {
            if is_exclusive && lost.as_ref().is_some_and(was_ended) {
                // The cooldown ends by itself if this fails.
                drop(replace::report_stopped(client, &name).await);
            }
            let may_warn = attempt.has_marker() && tracing::enabled!(tracing::Level::WARN);
            let eviction = OptionFuture::from(may_warn.then(|| eviction_warning(client, "marker")));
            if let ((), Some(Some(warning))) =
                join(running.recorder.record(RecordKind::Run, text), eviction).await
            {
                tracing::warn!(%name, "{warning}");
            }
        } else {
            running.record_in_background(text, Vec::new());
        }
        if let Some(why) = self.attempt.why_it_is_final() {
            tracing::warn!(target: "leasehold::job", "{name} is not done: {why}");
        }
        held?;
        marked?;
        match (released, lost) {
            (Some(Err(error)), _) if matches!(rules, Rules::OnlyOne | Rules::ShedLock) => Err(error),
            (_, Some(lost)) if rules == Rules::All => Err(lost.into()),
            (Some(Err(error)), _) => {
                tracing::warn!(target: "leasehold::once", %name, %error, "the work is done, but its lease could not be released");
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Releases the leases that are not borrowed. Without a `cooldown`, each has that of its own lock.
async fn release(mut leases: Vec<Lease>, cooldown: Option<Duration>, note: &str) -> Result<()> {
    let is_nested = leases[0].keeps_on_drop;
    leases.retain(|lease| !lease.keeps_on_drop);
    let release = async |lease: Lease| match cooldown.filter(|_| !is_nested) {
        Some(cooldown) => lease.unused().release_with_cooldown(cooldown, note).await,
        None => lease.release().await,
    };
    join_all(leases.into_iter().map(release)).await.into_iter().collect()
}

/// Builds the error for a job that finished here after another client had already marked it as done.
fn ran_twice_error(client: &Leasehold, lease: &Lease, by: &str) -> Error {
    StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store())
        .about(lease.name())
        .with_message(format!("the work is done, but {by} had already marked it as done, so it ran twice"))
        .code(Code::LOST)
        .help("check for duplicate effects; a resource that checks fencing tokens would have rejected one of the runs")
        .into()
}

/// Builds the error for a marker write that failed or has an unknown outcome.
pub(super) fn marker_error(
    client: &Leasehold,
    attempt: &Attempt,
    failed: Error,
    lost: Option<Lost>,
) -> Error {
    let (what, help) = if attempt.marks_after(OnceAfter::Start) {
        (
            "the work was not started: it could not be marked as started",
            "try again; if the work is then reported as done by this client, call forget",
        )
    } else {
        (
            "the work is done, but could not be marked as done, so it may run again",
            "check whether the work took effect before running it again",
        )
    };
    let why = lost.as_ref().map_or_else(String::new, |lost| format!("{lost}: "));
    let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store())
        .about(&attempt.name().within(client.namespace()).unwrap_or_else(|_| attempt.name().clone()))
        .with_message(format!("{what}: {why}{failed}"))
        .code(if lost.is_some() { Code::LOST } else { failed.code() })
        .help(help);
    if failed.outcome_unknown() { error.unknown() } else { error }.because(failed).into()
}

impl fmt::Debug for JobRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobRun").field("lease", self.lease()).finish_non_exhaustive()
    }
}
