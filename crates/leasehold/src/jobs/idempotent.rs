//! Idempotent calls: one caller does the work for a key, and every caller gets its result.
//!
//! A call is a [`Job`] on the key's own lock. Its marker is that of a job with the key `done`, so the two never repeat
//! each other's work.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{Busy, Code, ConfigError, Error, LockName, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tracing::Instrument as _;

pub use super::facts::key::{Fingerprint, lock_name};
pub use super::facts::result as stored;
use super::facts::result::{Replay, Request, Stored, Value};
use super::job::handle::Job;
use super::kind::RunKind;
use super::outcome::{Ending, Remembered, Skip};
use super::run::job_run::JobRun;
use super::run::row_lookup::RowLookup;
use super::settings::{JobOptions, JobSettings};
use crate::client::Leasehold;
use crate::config::period::Period;
use crate::config::{LockSettings, OnceAfter, Wait};
use crate::lease::Lease;
use crate::markers::PeriodSlot;
use crate::mistakes::{Mistake, keys};
use crate::primitives::mutex::Lock;
use crate::primitives::run::{poll_under, span_of};

/// The key of every call's marker. `leasehold run NAME --once-key done` uses the same one.
const DONE: &str = "done";
/// How long the lock store keeps a result, unless the caller or the configuration says otherwise.
const DEFAULT_REMEMBER: Duration = Duration::from_secs(24 * 3600);
/// The shortest default wait. Some stores round a short TTL up.
const MIN_DEFAULT_WAIT: Duration = Duration::from_secs(10);

fn wait_or_default(wait: Option<Duration>, ttl: Duration) -> Duration {
    // One TTL until a dead caller's lease ends, and one for the work of whoever takes over.
    wait.unwrap_or_else(|| ttl.saturating_mul(2).max(MIN_DEFAULT_WAIT))
}

/// Returns the options of the job behind a call whose lock has this `ttl`. `at_most` never comes from `file`, because
/// a pattern that was written for jobs must not free the key of a payment in progress.
#[must_use]
pub fn job_options(
    wait: Option<Duration>,
    remember: Option<Duration>,
    at_most: Option<Duration>,
    ttl: Duration,
    file: &LockSettings,
) -> JobOptions {
    let wait = wait_or_default(wait, ttl);
    let configured = file.once_keep.as_ref().map(|keep| keep.value);
    JobOptions {
        kind: RunKind::Call,
        once: Some(Period::Text(DONE.to_owned()).into()),
        once_after: Some(OnceAfter::Success),
        once_keep: Some(remember.or(configured).unwrap_or(DEFAULT_REMEMBER)),
        wait: (!wait.is_zero()).then_some(Wait::For(wait)),
        at_most,
        // A configured limit would put every key into the list of jobs.
        overdue: Some(Duration::ZERO),
        ..JobOptions::default()
    }
}

/// Has the key of a call released once its `at_most` has passed, counted from `delay` after now. `lease` is the call's own.
pub(crate) fn start_time_limit(settings: &JobSettings, lease: &Lease, delay: Duration) {
    if let Some(limit) = settings.at_most {
        // This fails only if the lease is no longer renewed.
        drop(lease.set_deadline(Some(limit.saturating_add(delay))));
    }
}

/// A handle to the work for one key: one caller does it, and every caller gets its result. The handle does nothing by
/// itself and can be reused.
///
/// # Guarantees
///
/// The work does not start after its result has been stored, and a lease prevents concurrent runs. A crash, a lost lease,
/// an outage or a cancellation between the work's effect and its marker lets the next caller repeat the work. So pass the
/// key on to whatever takes the effect, such as a payment gateway.
///
/// A result appears in no status, history or log. Anyone with read access to the store itself can read it.
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Idempotent {
    job: Job,
    request: Request,
    wait: Option<Duration>,
    remember: Option<Remember>,
    at_most: Option<Duration>,
}

/// How long the result of an idempotent call is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remember {
    /// For this long.
    For(Duration),
    /// For ever, which needs `db`.
    Forever,
}

impl Leasehold {
    /// Returns a handle to the work for `key`, which may be any text. Different keys do not block each other. This does
    /// not contact the store. An empty key is reported on first use.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// let client = leasehold::Leasehold::memory();
    /// let charge = client.idempotent("charge:10017").fingerprint("49.90 EUR");
    /// let first = charge.run(async |_| Ok::<_, std::io::Error>(4711)).await?;
    /// let again = charge.run(async |_| Ok::<_, std::io::Error>(4712)).await?;
    /// assert_eq!(first.ok(), Some(4711));
    /// assert_eq!(again.ok(), Some(4711));
    /// # Ok(()) });
    /// ```
    pub fn idempotent(&self, key: impl AsRef<str>) -> Idempotent {
        let mut call = self.unchecked_call(key.as_ref());
        call.job.key_refusal = keys::refusal_of_key(key.as_ref(), "an idempotent call").map(Box::new);
        call
    }

    /// Like [`idempotent`](Self::idempotent), for a binding, which checks the key with the words of its own language.
    pub(crate) fn unchecked_call(&self, key: &str) -> Idempotent {
        let name = lock_name(key);
        let job = Job::new(self, name.as_ref().map_or("", |name| name.as_str())).with(|_| name.map(drop));
        Idempotent { job, request: Request::default(), wait: None, remember: None, at_most: None }
    }
}

impl Idempotent {
    /// Sets what identifies the request's content, such as its amount. If the key was used with another fingerprint, the
    /// call fails with [`Code::FINGERPRINT`](crate::Code::FINGERPRINT). Only a hash is stored.
    pub fn fingerprint(mut self, content: impl AsRef<[u8]>) -> Self {
        self.request.fingerprint = Some(Fingerprint::new(&self.job.name, content.as_ref()));
        self
    }

    /// Sets the form of the fingerprint in which equal requests are equal.
    pub(crate) fn canonical(mut self, content: impl AsRef<[u8]>) -> Self {
        self.request.canonical = Some(Fingerprint::new(&self.job.name, content.as_ref()));
        self
    }

    /// Sets how long to wait for a concurrent caller. Defaults to two TTLs and at least 10 seconds, which outlasts a
    /// caller that has crashed.
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait: Some(wait), ..self }
    }

    /// Sets how long the result is kept. After that, the key runs again. Defaults to the configuration key `once_keep`,
    /// or else to for ever with [`run_in`](Self::run_in), and to 24 hours with [`run`](Self::run).
    pub fn remember(self, duration: Duration) -> Self {
        Self { remember: Some(Remember::For(duration)), ..self }
    }

    /// Keeps the result for ever in the database of [`run_in`](Self::run_in), whatever `once_keep` says. [`run`](Self::run)
    /// refuses such a call, because a lock store is no place for permanent records.
    pub fn remember_forever(self) -> Self {
        Self { remember: Some(Remember::Forever), ..self }
    }

    /// Frees the key once the work has run for `limit`, so that a retry can run beside work that hangs. By default, and
    /// with zero, the key stays held until the work returns. The configuration never sets this.
    ///
    /// The lease is then lost with [`HeldTooLong`](crate::LostReason::HeldTooLong), but the work is not cancelled: if it
    /// succeeds after all, it stores its result, unless another caller has. To stop it, have it watch [`Lease::lost`].
    ///
    /// With [`run_in`](Self::run_in), a retry also waits for the first transaction to end, so the work still commits once.
    pub fn at_most(self, limit: Duration) -> Self {
        Self { at_most: Some(limit), ..self }
    }

    /// Sets how long other callers are blocked if this machine dies during the work. See [`Lock::ttl`].
    pub fn ttl(self, ttl: Duration) -> Self {
        self.with_lock(|lock| lock.ttl(ttl))
    }

    /// Attaches a note that other clients can read while the work runs. See [`Lock::note`].
    pub fn note(self, note: impl AsRef<str>) -> Self {
        self.with_lock(|lock| lock.note(note))
    }

    /// Takes the key as it is. Otherwise a key is refused that ends with a colon or has `None` as a part, because requests
    /// that lack a value would share it.
    pub fn verbatim(self) -> Self {
        Self { job: self.job.verbatim(), ..self }
    }

    /// Says that this is unrelated to the work with `db` around it, because its effect is outside that database.
    /// A rollback of that work then leaves it done. Without this, [`run`](Self::run) is refused inside such work.
    pub fn without_db(self) -> Self {
        self.with_lock(Lock::without_db)
    }

    pub(crate) fn with_lock(self, change: impl FnOnce(Lock) -> Lock) -> Self {
        Self { job: self.job.with_lock(change), ..self }
    }

    /// Returns the stored result, or else runs `work` and stores its result as JSON. The inner `Err` is that of `work`. It
    /// is not stored, so the next caller does the work.
    ///
    /// The first caller gets the value that `work` has returned. If its JSON is over 64 KiB, cannot be decoded, or decodes
    /// to a value with other JSON, the key is marked as done without a result.
    ///
    /// A lost lease does not cancel `work`; call [`Lease::check`] before its effect. Once `work` has succeeded, its caller
    /// always gets the value. A marker that cannot be written within one TTL is logged.
    ///
    /// # Errors
    ///
    /// - The errors of [`Lock::acquire`], and an error if the key is empty or the store does not support markers.
    /// - [`Error::Busy`] if another caller is still working when the [wait](Self::wait) runs out.
    /// - An error with [`Code::FINGERPRINT`](crate::Code::FINGERPRINT) if the key was used with another fingerprint.
    /// - An error with [`Code::NO_RESULT`](crate::Code::NO_RESULT) if the work is done, but its result was not stored or
    ///   is not a `T`.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the work, logs a warning and releases the lease, so the next caller starts the work again.
    /// Web servers drop a handler when its client disconnects, so spawn the call there. Once the work has finished, its
    /// result is stored in the background.
    pub async fn run<T, E>(&self, work: impl AsyncFnOnce(&Lease) -> Result<T, E>) -> Result<Result<T, E>>
    where
        T: Serialize + DeserializeOwned,
    {
        let run = match Box::pin(self.begin()).await? {
            ControlFlow::Continue(run) => run,
            ControlFlow::Break(replay) => return self.decode(&replay).map(Ok),
        };
        let leases = [run.lease()];
        let warning = WarnIfDropped(&self.job.name);
        let result = poll_under(&leases, work(run.lease()).instrument(span_of(&leases))).await;
        std::mem::forget(warning);
        Ok(Box::pin(run.end(result)).await)
    }

    /// Deletes the stored result, so that the next caller does the work again. Returns whether the key was done.
    ///
    /// Of work that ran in a database, it reaches only the row that the key's marker names, and the marker may have expired.
    /// Prefer [`forget_in`](Self::forget_in) for that.
    ///
    /// # Errors
    ///
    /// Returns an error if the key is empty, the store request fails, or the store does not support markers.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the result may have been deleted.
    pub async fn forget(&self) -> Result<bool> {
        self.resolved()?.forget().await
    }

    fn resolved(&self) -> Result<Job> {
        // This reports an empty key, before its lock reports an empty name.
        self.job.options.clone()?;
        let ttl = self.job.lock.options(true)?.ttl;
        let remember = match self.remember {
            Some(Remember::For(duration)) => Some(duration),
            // Only the row is kept for ever. Its marker lasts as long as by default.
            Some(Remember::Forever) | None => None,
        };
        let resolved = job_options(self.wait, remember, self.at_most, ttl, &self.job.file());
        Ok(self.job.clone().set(|options| *options = resolved))
    }

    /// Returns the stored result, or takes the key's lock.
    pub(crate) async fn begin(&self) -> Result<ControlFlow<Replay, IdempotentRun>> {
        if self.remember == Some(Remember::Forever) {
            let error = ConfigError::new("a call is remembered forever only with db, which keeps its result");
            let help = "give the call db, or remember it for a limited time, such as 30d";
            return Err(error.code(Code::DATABASE).help(help).into());
        }
        self.job.check_outside_transaction()?;
        match Box::pin(self.begin_with(None)).await? {
            ControlFlow::Continue(run) => Ok(ControlFlow::Continue(run)),
            ControlFlow::Break(remembered) => self.replay(remembered.as_deref()).map(ControlFlow::Break),
        }
    }

    /// Returns the remembered text of the key's marker, or takes the key's lock. A call with `db` has a `row_lookup`.
    pub(crate) async fn begin_with(
        &self,
        row_lookup: Option<&Arc<RowLookup>>,
    ) -> Result<ControlFlow<Option<String>, IdempotentRun>> {
        let job = self.resolved()?;
        let file = job.file();
        let busy = match job.begin_as(job.spec(&file)?.with_row_lookup(row_lookup), &file).await? {
            ControlFlow::Continue(run) => {
                // With `db`, it may yet wait for another caller's transaction. The limit starts again after that.
                let delay = if row_lookup.is_some() { self.resolved_wait()? } else { Duration::ZERO };
                // A lease that is borrowed from an enclosing run comes first.
                if let Some(own) = run.leases().last() {
                    start_time_limit(run.spec().settings(), own, delay);
                }
                return Ok(ControlFlow::Continue(IdempotentRun { run, request: self.request.clone() }));
            }
            ControlFlow::Break(Skip::Done { remembered, .. }) => {
                return Ok(ControlFlow::Break(remembered.map(|Remembered(text)| text)));
            }
            ControlFlow::Break(Skip::Held(busy) | Skip::Cooldown(busy)) => busy,
            ControlFlow::Break(Skip::Paused { .. } | Skip::GaveUp { .. }) => {
                Box::new(Busy::unknown(job.lock.full_name()?.clone(), None))
            }
        };
        Err(Error::Busy(busy))
    }

    /// Returns the result in the text of a marker or a row, unless that is for another fingerprint.
    pub(crate) fn replay(&self, text: Option<&str>) -> Result<Replay> {
        Replay::of_text(&self.job.name, text, &self.request)
    }

    pub(crate) fn client(&self) -> &Leasehold {
        &self.job.client
    }

    pub(crate) fn request(&self) -> &Request {
        &self.request
    }

    /// Returns the name of the key's lock, without its namespace.
    pub(crate) fn name(&self) -> &str {
        &self.job.name
    }

    /// Returns the name of the key's lock, with its namespace.
    pub(crate) fn full_name(&self) -> Result<&LockName> {
        self.job.lock.full_name()
    }

    /// Returns the slot of its marker and its row.
    pub(crate) fn slot(&self) -> Result<PeriodSlot> {
        let job = self.resolved()?;
        let slot = job.spec(&job.file())?.slot().cloned();
        Ok(slot.ok_or_else(|| ConfigError::new("an idempotent call has no slot").code(Code::BUG))?)
    }

    /// Returns how long it waits for a concurrent caller.
    pub(crate) fn resolved_wait(&self) -> Result<Duration> {
        Ok(wait_or_default(self.wait, self.job.lock.options(true)?.ttl))
    }

    /// Returns whether a call with `db` gives its row no expiry.
    pub(crate) fn keeps_row_forever(&self) -> bool {
        match self.remember {
            Some(remember) => remember == Remember::Forever,
            None => self.job.file().once_keep.is_none(),
        }
    }

    pub(crate) fn may_wait(&self) -> bool {
        self.wait != Some(Duration::ZERO)
    }

    /// Returns whether a run is for the same key on the same client.
    pub(crate) fn has_key_of(&self, run: &IdempotentRun) -> bool {
        let lease = run.lease();
        lease.client().id() == self.client().client.id()
            && self.full_name().is_ok_and(|name| name == lease.name())
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, replay: &Replay) -> Result<T> {
        serde_json::from_str(replay.json()).map_err(|_| stored::undecodable(&self.job.name))
    }
}

/// Warns that the work for a lock name has begun, and was dropped.
struct WarnIfDropped<'a>(&'a str);

impl Drop for WarnIfDropped<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            let text = Mistake::CancelledCall.text(&[]);
            tracing::warn!(target: "leasehold::idempotent", name = %self.0, "{text}");
        }
    }
}

/// Returns what to store for a value. Nothing is stored if a replay would be another value.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Value {
    let Ok(json) = serde_json::to_string(value) else { return Value::Unencodable };
    let Ok(decoded) = serde_json::from_str::<T>(&json) else { return Value::Unencodable };
    // As trees, because a map's order may differ.
    if serde_json::to_value(&decoded).ok() == serde_json::to_value(value).ok() {
        Value::Json(json)
    } else {
        Value::Unencodable
    }
}

/// A call whose work this caller does.
#[derive(Debug)]
pub(crate) struct IdempotentRun {
    pub(crate) run: JobRun,
    pub(crate) request: Request,
}

impl IdempotentRun {
    pub(crate) fn lease(&self) -> &Lease {
        self.run.lease()
    }

    /// Stores the value of work that has succeeded, and returns it.
    pub(crate) async fn end<T: Serialize + DeserializeOwned, E>(self, result: Result<T, E>) -> Result<T, E> {
        let Ok(value) = result else {
            self.fail().await;
            return result;
        };
        let stored = encode(&value);
        self.finish(stored).await;
        Ok(value)
    }

    /// Marks the key as done, and releases its lease. A failure is only logged: the work has taken effect, and a caller
    /// that got an error would repeat it.
    pub(crate) async fn finish(self, value: Value) {
        let Self { run, request } = self;
        if run.commit().get().is_some() {
            // Its transaction has stored the result.
            return run.finish_with_transaction(Ending::default()).await;
        }
        let name = run.lease().name().clone();
        run.set_remembered(Stored::of_call(name.as_str(), request, value).text());
        if let Err(error) = run.finish(Ending::default()).await {
            tracing::warn!(target: "leasehold::idempotent", %name, %error, "the work may be repeated, or may have run twice");
        }
    }

    /// Releases the lease, and stores nothing.
    pub(crate) async fn fail(self) {
        // The caller reports the failure of its work, which matters more than a lost lease.
        drop(self.run.finish(Ending::failed("failed")).await);
    }
}
