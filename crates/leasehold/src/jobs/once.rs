//! Running a job once. A marker in the store records completion, and a lock prevents concurrent runs.

use std::ops::ControlFlow;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::{Busy, Code, ConfigError, Error, LockName, Lost, Marker, NameError, Result, Token};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::config::period::{Period, Zone};
use crate::lease::Lease;
use crate::lease::acquire::revalidate;
use crate::markers::{self, OnceSpec, Slot};
use crate::primitives::mutex::Lock;
use crate::primitives::run::work_under;

/// The marker key of a job that has no period. `leasehold run NAME --once done` uses the same key.
const DONE: &str = "done";
/// Maximum size of a remembered result, in bytes. Larger results belong in a database.
const MAX_REMEMBERED_BYTES: usize = 64 << 10;

/// A handle to a job that should run once. The handle does nothing by itself and can be reused.
///
/// | Method | If the job is running elsewhere |
/// |---|---|
/// | [`run`](Self::run) | Returns [`OnceOutcome::InProgress`] |
/// | [`run_within`](Self::run_within) | Waits for that run, then runs the job if it is still not done |
///
/// # Guarantees
///
/// The job does not start after it has been marked as done, and a lease prevents concurrent runs. If a
/// process dies after the job's side effect but before writing the marker, the next caller runs the job
/// again, so it can *start* more than once.
///
/// For an exactly-once effect, send [`OnceRun::token`] with each write, and have the receiver reject both
/// lower tokens and a second write for the same key.
///
/// # Interoperability with the CLI
///
/// The library uses the same markers as `leasehold run NAME --once PERIOD`, so each sees the other's
/// completed runs. `leasehold status NAME` shows the markers.
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Once {
    client: Leasehold,
    lock: Lock,
    name: Result<LockName, NameError>,
    period: Result<OnceSpec, ConfigError>,
    /// `None` for the period's default.
    zone: Result<Option<Zone>, ConfigError>,
    remember: Option<Duration>,
    after: OnceAfter,
}

impl Leasehold {
    /// Returns a handle to a job that runs once for `key`, such as an order ID or a report date. This does
    /// not contact the store. The key is also the lock name; an invalid key is reported on first use.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use std::time::Duration;
    /// use leasehold::{OnceOutcome, OnceRun};
    ///
    /// async fn build_report(run: &OnceRun) -> Result<u32, std::fmt::Error> {
    ///     println!("building under token {}", run.token());
    ///     Ok(17)
    /// }
    ///
    /// let client = leasehold::Leasehold::memory();
    /// let report = client.once("report:2025-06-03").remember(Duration::from_secs(3 * 86_400));
    /// match report.run(build_report).await? {
    ///     // An error leaves no marker, so the next caller can try.
    ///     OnceOutcome::Ran(result) => assert_eq!(result, Ok(17)),
    ///     OnceOutcome::AlreadyDone { by, .. } => println!("done by {by}"),
    ///     OnceOutcome::InProgress(busy) => println!("running elsewhere: {busy}"),
    /// }
    /// assert!(matches!(report.run(build_report).await?, OnceOutcome::AlreadyDone { .. }));
    /// # Ok(()) });
    /// ```
    pub fn once(&self, key: impl AsRef<str>) -> Once {
        self.once_in(key.as_ref(), Ok(Period::Text(DONE.to_owned()).into()))
    }

    /// Returns a handle to a job that runs once per period. An invalid period or name is reported on first
    /// use.
    ///
    /// `period` is `hourly`, `daily`, `weekly`, `monthly`, a duration such as `15m`, or a crontab schedule
    /// such as `@daily` or `30 2 * * 1-5`. Any other text is a constant key, and logs a warning if it looks
    /// like a schedule.
    ///
    /// Like cron, each run determines the current period from this host's wall clock. See [`Once::tz`] for
    /// the time zone. The markers are the same as those of `leasehold run NAME --once PERIOD`.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// use leasehold::{OnceOutcome, OnceRun};
    ///
    /// let client = leasehold::Leasehold::memory();
    /// let outcome = client
    ///     .once_per("daily", "report")
    ///     .run(async |run: &OnceRun| {
    ///         run.remember_text("17 pages")?; // returned to later callers today
    ///         Ok::<_, leasehold::Error>(())
    ///     })
    ///     .await?;
    /// assert!(matches!(outcome, OnceOutcome::Ran(Ok(()))));
    /// # Ok(()) });
    /// ```
    pub fn once_per(&self, period: impl AsRef<str>, name: impl AsRef<str>) -> Once {
        self.once_in(name.as_ref(), period.as_ref().parse())
    }

    fn once_in(&self, short_name: &str, period: Result<OnceSpec, ConfigError>) -> Once {
        let settings = self.config.as_ref().map(|config| config.lock(short_name)).unwrap_or_default();
        Once {
            client: self.clone(),
            lock: self.lock(short_name).for_job(),
            name: LockName::parse(short_name).and_then(|name| name.within(&self.namespace)),
            period,
            zone: settings.tz.map(|zone| zone.value.parse()).transpose(),
            remember: settings.once_keep.map(|keep| keep.value),
            after: settings.once_after.map_or(OnceAfter::Success, |after| after.value),
        }
    }
}

/// The result of running a [`Once`].
#[derive(Debug, Clone)]
pub enum OnceOutcome<T, E> {
    /// The job ran in this call. An `Err` leaves no marker, unless the job is [marked at its
    /// start](Once::after).
    Ran(Result<T, E>),
    /// The job was already done.
    #[non_exhaustive]
    AlreadyDone {
        /// The public ID of the client that ran it: `host/pid/tag`.
        by: String,
        /// The time since it was marked as done.
        age: Duration,
        /// The result that the run stored, if any.
        remembered: Option<Remembered>,
    },
    /// The job is running elsewhere.
    InProgress(Box<Busy>),
}

/// A result that a completed run stored for later callers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remembered(String);

impl Remembered {
    /// Returns the text passed to [`OnceRun::remember_text`], or the JSON from [`OnceRun::remember_value`].
    #[must_use]
    pub fn text(&self) -> &str {
        &self.0
    }

    /// Deserializes the value passed to [`OnceRun::remember_value`].
    ///
    /// # Errors
    ///
    /// Returns an error if the stored text is not valid JSON for `T`.
    pub fn value<T: DeserializeOwned>(&self) -> Result<T> {
        let invalid = |error| ConfigError::new(format!("cannot deserialize the remembered value: {error}"));
        let help = "check whether another version of the program stored it";
        Ok(serde_json::from_str(&self.0).map_err(|error| invalid(error).code(Code::VALUE).help(help))?)
    }
}

/// The context that a [`Once`] passes to its job.
#[derive(Debug)]
pub struct OnceRun {
    lease: Lease,
    remembered: Mutex<Option<String>>,
}

impl OnceRun {
    /// Returns the lease that prevents concurrent runs.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// Returns the fencing token. Send it with every write.
    #[must_use]
    pub fn token(&self) -> Token {
        self.lease.token()
    }

    /// Returns the fencing token if the lease is still valid. Call it before each critical step.
    ///
    /// # Errors
    ///
    /// Same as [`Lease::check`].
    pub fn check(&self) -> Result<Token, Lost> {
        self.lease.check()
    }

    fn remembered(&self) -> Option<String> {
        self.remembered.lock().unwrap_or_else(PoisonError::into_inner).clone()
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
        *self.remembered.lock().unwrap_or_else(PoisonError::into_inner) = Some(text);
        Ok(())
    }

    /// Like [`remember_text`](Self::remember_text), but stores a value as JSON. Read it with
    /// [`Remembered::value`].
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
}

impl Once {
    /// Sets how long the marker is kept. Defaults to two periods, or to 30 days if there is no period.
    pub fn remember(mut self, duration: Duration) -> Self {
        self.remember = Some(duration);
        self
    }

    /// Sets the time zone of the period, such as `Europe/Berlin`, or `local` for the host's zone. Defaults to
    /// UTC, or to the host's zone for a five-field cron expression.
    pub fn tz(mut self, zone: impl AsRef<str>) -> Self {
        self.zone = zone.as_ref().parse().map(Some);
        self
    }

    /// Sets when the marker is written: after success (the default), or before the job starts. In the second
    /// case the job never starts twice, but may never finish.
    pub fn after(mut self, after: OnceAfter) -> Self {
        self.after = after;
        self
    }

    /// Sets how long other callers are blocked if this machine dies during the job. See [`Lock::ttl`].
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.lock = self.lock.ttl(ttl);
        self
    }

    /// Cancels the job after `limit`, so that another caller can try. Defaults to no limit. See
    /// [`Lock::max_hold`].
    pub fn max_hold(mut self, limit: Duration) -> Self {
        self.lock = self.lock.max_hold(limit);
        self
    }

    /// Attaches a note that other clients can read while the job runs. See [`Lock::note`].
    pub fn note(mut self, note: impl AsRef<str>) -> Self {
        self.lock = self.lock.note(note);
        self
    }

    /// Runs the job unless it is already done or running elsewhere.
    ///
    /// The marker is written while the lease is held, with retries until the store acknowledges it or the
    /// lease ends. The lease is then released; a release failure is logged.
    ///
    /// # Errors
    ///
    /// - The errors of [`Lock::attempt`], except [`Error::Busy`].
    /// - An error if the period or time zone is invalid, or the store does not support markers.
    /// - [`Error::Lost`] if the job was cancelled because its lease was lost.
    /// - [`Error::Store`] if the job finished but the marker could not be written, with [`Code::LOST`] if the
    ///   lease ended first. The message says that the job finished. Another caller may run it again, or may
    ///   already have.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future drops the job and releases the lease in the background. No marker is left, unless
    /// the job is [marked at its start](Self::after) or the write was already in flight.
    ///
    /// # Examples
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// # let client = leasehold::Leasehold::memory();
    /// use leasehold::{OnceOutcome, OnceRun};
    ///
    /// let pay = client.once("payment:10017");
    /// let charge = async |run: &OnceRun| {
    ///     // Send the business ID to the card provider as its idempotency key, and the token to the database.
    ///     run.remember_value(&("receipt", 4711))?;
    ///     Ok::<_, leasehold::Error>(4711)
    /// };
    /// let receipt = match pay.run(charge).await? {
    ///     OnceOutcome::Ran(result) => result?,
    ///     OnceOutcome::AlreadyDone { remembered: Some(stored), .. } => stored.value::<(String, u32)>()?.1,
    ///     other => unreachable!("{other:?}"),
    /// };
    /// assert_eq!(receipt, 4711);
    /// # Ok(()) });
    /// ```
    pub async fn run<T, E>(
        &self,
        work: impl AsyncFnOnce(&OnceRun) -> Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        self.run_when(None, work).await
    }

    /// Like [`run`](Self::run), but waits up to `wait` for a run in progress elsewhere, then runs the job if
    /// it is still not done. Returns [`OnceOutcome::InProgress`] on timeout.
    ///
    /// # Errors
    ///
    /// Same as [`run`](Self::run).
    ///
    /// # Cancel safety
    ///
    /// Same as [`run`](Self::run). Dropping the future while it waits leaves the queue.
    pub async fn run_within<T, E>(
        &self,
        wait: Duration,
        work: impl AsyncFnOnce(&OnceRun) -> Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        self.run_when(Some(wait), work).await
    }

    /// Deletes the marker, so that the next caller runs the job again. Returns whether there was a marker.
    ///
    /// # Errors
    ///
    /// Returns an error if the name, period or time zone is invalid, the store request fails, or the store
    /// does not support markers.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the marker may have been deleted.
    pub async fn forget(&self) -> Result<bool> {
        self.slot()?.forget().await
    }

    /// Resolves the current period. Called once per run, so that a long wait cannot move the run into the
    /// next period.
    fn slot(&self) -> Result<Slot> {
        let (period, zone) = (self.period.clone()?, self.zone.clone()?);
        let zone = zone.unwrap_or_else(|| period.period().default_zone());
        let slot = period.slot(self.client.clock().wall_micros(), &zone);
        let keep = self.remember.unwrap_or_else(|| slot.keep());
        if keep.is_zero() {
            let error = ConfigError::new("the marker's lifetime is 0, so every caller would repeat the work");
            return Err(error
                .code(Code::VALUE)
                .help("keep the marker for as long as the work may be requested again")
                .into());
        }
        Ok(Slot { client: self.client.clone(), name: self.name.clone()?, slot, keep, after: self.after })
    }

    async fn run_when<T, E>(
        &self,
        wait: Option<Duration>,
        work: impl AsyncFnOnce(&OnceRun) -> Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        let (slot, run) = match self.begin(wait).await? {
            ControlFlow::Continue(begun) => begun,
            ControlFlow::Break(outcome) => return Ok(outcome),
        };
        let result = work_under(&[&run.lease], work(&run)).await?;
        self.end(&slot, run, result).await
    }

    /// Checks the marker and acquires the lock. Returns `Break` with the outcome if the job must not run.
    pub(crate) async fn begin<T, E>(
        &self,
        wait: Option<Duration>,
    ) -> Result<ControlFlow<OnceOutcome<T, E>, (Slot, OnceRun)>> {
        let slot = self.slot()?;
        if let Some(warning) = self.period.as_ref().ok().and_then(OnceSpec::lookalike_warning) {
            tracing::warn!(target: "leasehold::once", name = %slot.name, "{warning}");
        }
        if let Some(marker) = slot.read_marker().await? {
            return Ok(ControlFlow::Break(already_done(marker)));
        }
        let (clock, started) = (self.client.clock(), self.client.clock().now());
        let mut was_lost = false;
        let lease = loop {
            let lease = match wait {
                None => self.lock.attempt().await,
                Some(wait) => self.lock.acquire_within(wait.saturating_sub(clock.now().since(started))).await,
            };
            let lease = match lease {
                Ok(lease) => lease,
                Err(Error::Busy(busy) | Error::TimedOut { busy, .. }) => {
                    return Ok(ControlFlow::Break(OnceOutcome::InProgress(busy)));
                }
                Err(error) => return Err(error),
            };
            // The previous holder may have just completed the job.
            if let Some(marker) = slot.read_marker().await? {
                unused(lease).await;
                return Ok(ControlFlow::Break(already_done(marker)));
            }
            match revalidate(&[&lease]).await {
                Ok(()) => break lease,
                // A second loss is no accident: `max_hold` may be too short, or renewals fail.
                Err(lost) if std::mem::replace(&mut was_lost, true) => return Err(lost.into()),
                Err(_) => drop(lease.unused().release().await),
            }
        };
        let run = OnceRun { lease, remembered: Mutex::default() };
        if self.after == OnceAfter::Start {
            if let Some(marker) = slot.write_marker(&run.lease, run.remembered()).await? {
                unused(run.lease).await;
                return Ok(ControlFlow::Break(already_done(marker)));
            }
            revalidate(&[&run.lease]).await?;
        }
        Ok(ControlFlow::Continue((slot, run)))
    }

    /// Writes the marker if the result calls for one, and releases the lease.
    pub(crate) async fn end<T, E>(
        &self,
        slot: &Slot,
        run: OnceRun,
        result: Result<T, E>,
    ) -> Result<OnceOutcome<T, E>> {
        if result.is_ok() && self.after == OnceAfter::Success {
            // An existing marker means that this lease ended during the write, and the next holder also ran
            // the job.
            if let Some(marker) = slot.write_marker(&run.lease, run.remembered()).await? {
                return Err(slot.ran_twice_error(&marker));
            }
        }
        let (name, token) = (run.lease.name().clone(), run.token());
        if let Err(error) = run.lease.release().await {
            tracing::warn!(
                target: "leasehold::once",
                %name, %token, %error, "the work is done, but its lease could not be released"
            );
        } else if result.is_ok() || self.after == OnceAfter::Start {
            slot.warn_of_eviction().await;
        }
        Ok(OnceOutcome::Ran(result))
    }
}

/// Releases a lease under which no work ran.
async fn unused(lease: Lease) {
    let (name, token) = (lease.name().clone(), lease.token());
    if let Err(error) = lease.unused().release().await {
        tracing::warn!(
            target: "leasehold::once",
            %name, %token, %error, "an unused lease could not be released"
        );
    }
}

fn already_done<T, E>(marker: Marker) -> OnceOutcome<T, E> {
    let Marker { by, text, age, .. } = marker;
    OnceOutcome::AlreadyDone { by, age, remembered: markers::remembered(&text).map(Remembered) }
}
