//! Running a job once: a [`Job`] with a period or key, and with the outcomes and rules of the first release.

use std::time::Duration;

use leasehold_core::{Busy, ConfigError, Cooldown, Note, Result};

use super::job::handle::{Job, JobOutcome, parse_once};
use super::outcome::{Remembered, Skip};
use super::run::job_run::JobRun as OnceRun;
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::config::period::Period;
use crate::markers::OnceSpec;

/// The marker key of a job that has no period. `leasehold run NAME --once done` uses the same key.
const DONE: &str = "done";

/// Returns the key of a job that has no period.
pub(super) fn done() -> OnceSpec {
    Period::Text(DONE.to_owned()).into()
}

/// Older API: use [`Job`] or [`Idempotent`](crate::Idempotent) instead.
///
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
/// completed runs. `leasehold status NAME` shows the markers. A job with a period records its runs as a [`Job`] does;
/// one with a key writes only its marker.
#[derive(Debug, Clone)]
#[must_use = "this does nothing until you call `run`"]
pub struct Once(pub(crate) Job);

impl Leasehold {
    /// Older API: use [`Leasehold::idempotent`] instead.
    ///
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
        self.once_in(key.as_ref(), Ok(done()))
    }

    /// Older API: use [`Leasehold::job`] instead.
    ///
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
        self.once_in(name.as_ref(), parse_once(period.as_ref()))
    }

    fn once_in(&self, short_name: &str, period: Result<OnceSpec, ConfigError>) -> Once {
        let job = Job::new(self, short_name);
        Once(job.with(|options| period.map(|spec| options.once = Some(spec))))
    }
}

/// Older API: use [`JobOutcome`] instead.
///
/// The result of running a [`Once`].
#[derive(Debug, Clone)]
#[must_use = "it has the work's error, if the work has failed"]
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

impl Once {
    /// Sets how long the marker is kept. Defaults to two periods, or to 30 days if there is no period.
    pub fn remember(self, duration: Duration) -> Self {
        Self(self.0.remember(duration))
    }

    /// Sets the time zone of the period, such as `Europe/Berlin`, or `local` for the host's zone. Defaults to
    /// UTC, or to the host's zone for a cron expression.
    pub fn tz(self, zone: impl AsRef<str>) -> Self {
        Self(self.0.tz(zone))
    }

    /// Sets when the marker is written: after success (the default), or before the job starts. In the second
    /// case the job never starts twice, but may never finish.
    pub fn after(self, after: OnceAfter) -> Self {
        Self(self.0.after(after))
    }

    /// Sets how long other callers are blocked if this machine dies during the job. See
    /// [`Lock::ttl`](crate::Lock::ttl).
    pub fn ttl(self, ttl: Duration) -> Self {
        Self(self.0.ttl(ttl))
    }

    /// Cancels the job after `limit`, so that another caller can try. Defaults to no limit. See
    /// [`Lock::max_hold`](crate::Lock::max_hold).
    pub fn max_hold(self, limit: Duration) -> Self {
        Self(self.0.with_lock(|lock| lock.max_hold(limit)))
    }

    /// Attaches a note that other clients can read while the job runs. See [`Lock::note`](crate::Lock::note).
    pub fn note(self, note: impl AsRef<str>) -> Self {
        Self(self.0.note(note))
    }

    /// Sets whether `leasehold pause` stops the job. Defaults to the configuration key `respect_pauses` for a job with
    /// a period, and otherwise to `false`. A paused job returns [`OnceOutcome::InProgress`], with the pause as the cooldown.
    pub fn respect_pauses(self, respect: bool) -> Self {
        Self(self.0.set(|options| options.ignores_pauses = !respect))
    }

    /// Gives the outcome of the job the form that this type returns.
    pub(crate) fn outcome<T, E>(&self, outcome: JobOutcome<T, E>) -> Result<OnceOutcome<T, E>> {
        Ok(match outcome {
            JobOutcome::Ran(result) => OnceOutcome::Ran(result),
            JobOutcome::Skipped(Skip::Held(busy) | Skip::Cooldown(busy)) => OnceOutcome::InProgress(busy),
            JobOutcome::Skipped(Skip::Done { by, age, remembered }) => {
                OnceOutcome::AlreadyDone { by, age, remembered }
            }
            JobOutcome::Skipped(Skip::GaveUp { .. }) => {
                OnceOutcome::InProgress(Box::new(Busy::unknown(self.0.lock.full_name()?.clone(), None)))
            }
            JobOutcome::Skipped(Skip::Paused { by, note: _, left }) => {
                let mut busy = Busy::unknown(self.0.lock.full_name()?.clone(), None);
                let note = Note::parse(&format!("paused by {by}")).unwrap_or(Note::NONE);
                busy.closed = Some(Cooldown { left, by: self.0.client.owner().clone(), note });
                OnceOutcome::InProgress(Box::new(busy))
            }
        })
    }

    /// Runs the job unless it is already done or running elsewhere.
    ///
    /// The marker is written before the release, with retries for up to one TTL. A failure to release the lease, or to
    /// record the run, is logged.
    ///
    /// # Errors
    ///
    /// - The errors of [`Lock::attempt`](crate::Lock::attempt), except [`Error::Busy`](crate::Error::Busy).
    /// - An error if the period or time zone is invalid, or the store does not support markers.
    /// - [`Error::Lost`](crate::Error::Lost) if the job was cancelled because its lease was lost.
    /// - [`Error::Store`](crate::Error::Store) if the job finished but the marker could not be written, with
    ///   [`Code::LOST`](crate::Code::LOST) if the lease ended first. The message says that the job finished. Another
    ///   caller may run it again, or may already have.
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
        self.outcome(self.0.run(work).await?)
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
        self.outcome(self.0.clone().wait(wait).run(work).await?)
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
        self.0.forget().await
    }
}
