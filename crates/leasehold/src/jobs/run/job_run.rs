//! A run under this library's leases, from the start of its work.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{Code, ConfigError, Lost, Result, Token};
use serde::Serialize;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::running::{Running, SharedCommit, Unfinished};
use super::spec::RunSpec;
use super::started::Started;
use crate::client::Leasehold;
use crate::engine::thread::shutdown;
use crate::history::RecordText;
use crate::jobs::outcome::{Commit, Ending, Remembered};
use crate::lease::{Lease, check_all};
use crate::primitives::run::first_lost;

/// Maximum size of a remembered result, in bytes. Larger results belong in a database.
const MAX_REMEMBERED_BYTES: usize = 64 << 10;

/// The context that a [`Job`](crate::Job) passes to its work.
pub struct JobRun {
    /// It is dropped first, so that nothing takes the release for a loss.
    working: DropGuard,
    /// Cancelled when its schedule gives the work up.
    interrupted: CancellationToken,
    started: Arc<Started>,
    notes: Mutex<Notes>,
    /// The job's own lease comes first.
    leases: Vec<Lease>,
    unfinished: Box<Unfinished>,
}

/// What the work has left for the marker and the record.
#[derive(Debug, Clone, Default)]
struct Notes {
    remembered: Option<String>,
    failure_reason: Option<String>,
    /// Whether [`JobRun::check`] has told the work that a lease is lost.
    has_reported_loss: bool,
}

impl JobRun {
    pub(super) fn new(running: Running, leases: Vec<Lease>) -> Self {
        let started = running.started.clone();
        let working = CancellationToken::new();
        running.watch_limit(&leases, &working);
        let unfinished = Box::new(Unfinished::new(running));
        let interrupted = CancellationToken::new();
        Self {
            working: working.drop_guard(),
            interrupted,
            started,
            notes: Mutex::default(),
            leases,
            unfinished,
        }
    }

    /// Returns the run's stage. It outlasts this context, and says what follows once the run is finished.
    pub(crate) fn started(&self) -> Arc<Started> {
        self.started.clone()
    }

    pub(crate) fn spec(&self) -> &Arc<RunSpec> {
        self.started.spec()
    }

    /// Returns the place where its transaction says how far it has got.
    pub(crate) fn commit(&self) -> &SharedCommit {
        &self.unfinished.commit
    }

    /// Returns the text that committed work has left to remember.
    pub(crate) fn committed_text(&self) -> Option<Remembered> {
        let Some(Commit::Done(committed)) = self.commit().get() else { return None };
        committed.remembered
    }

    /// Returns what this run says about its work, to a job inside it.
    pub(crate) fn stated_work(&self) -> Option<serde_json::Value> {
        self.started.writes.running_work().map(|work| serde_json::json!(work))
    }

    /// Returns the token whose cancellation limits the writes of its ending to one TTL.
    pub(crate) fn stopper(&self) -> CancellationToken {
        self.unfinished.stopper()
    }

    /// Returns a future that runs `then` from the loss of a lease until the work ends.
    pub(crate) fn while_overrunning<F: Future<Output = ()>>(
        &self,
        then: F,
    ) -> impl Future<Output = ()> + use<F> {
        let leases: Vec<_> = self.leases.iter().map(Lease::view).collect();
        self.working
            .token()
            .clone()
            .run_until_cancelled_owned(async move {
                first_lost(&Vec::from_iter(&leases)).await;
                then.await;
            })
            .map(drop)
    }

    /// Ends the leases if the work outlasts `grace`. The run then counts as stopped.
    pub(crate) fn interrupt_after(&self, grace: impl Future<Output = ()> + Send + 'static) {
        let working = self.working.token().clone();
        let interrupted = self.interrupted.clone();
        let name = self.spec().name().clone();
        let leases: Vec<_> = self.leases.iter().map(|lease| lease.shared().clone()).collect();
        // A closed client renews nothing.
        drop(self.client().client.call(move |engine| {
            let owned = engine.clone();
            engine.spawn(async move {
                if working.run_until_cancelled(grace).await.is_some() {
                    tracing::warn!(target: "leasehold::job", "{name} has outlasted its stop grace, so its lease ends");
                    interrupted.cancel();
                    leases.iter().for_each(|lease| shutdown::expire_now(&owned, lease));
                }
            });
        }));
    }

    /// Returns the number of this run among the attempts at its period or key, on all hosts. It starts at 1, and is always
    /// 1 for a job without a [standby](crate::Job::standby) or [retries](crate::Job::retries).
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.started.number()
    }

    /// Returns when the run's period began, if the job has one. Use it instead of the current time to name the work, because
    /// a takeover or a retry may start after the period has ended.
    #[must_use]
    pub fn period_start(&self) -> Option<SystemTime> {
        Some(SystemTime::UNIX_EPOCH + Duration::from_micros(self.spec().slot()?.start_micros()?))
    }

    /// Returns the date on which the run's period began in the job's time zone, such as `2027-02-01`, if the job has a
    /// period.
    #[must_use]
    pub fn period_date(&self) -> Option<String> {
        self.spec().slot()?.start_date()
    }

    /// Returns the lease that prevents concurrent runs.
    pub fn lease(&self) -> &Lease {
        &self.leases[0]
    }

    pub(crate) fn leases(&self) -> Vec<&Lease> {
        self.leases.iter().collect()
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
        if let Err(lost) = check_all(&self.leases) {
            self.notes().has_reported_loss = true;
            return Err(lost);
        }
        Ok(self.token())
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

    pub(crate) fn remembered(&self) -> Option<String> {
        self.notes().remembered.clone()
    }

    pub(crate) fn client(&self) -> &Leasehold {
        self.unfinished.client()
    }

    /// Replaces the text to store with the marker, whatever its size.
    pub(crate) fn set_remembered(&self, remembered: Option<String>) {
        self.notes().remembered = remembered;
    }

    /// Writes or withdraws the marker, releases the leases and records the run. Fails if a lease was lost, or if a
    /// success could not be marked.
    pub(crate) async fn finish(mut self, mut ending: Ending) -> Result<()> {
        let lease = check_all(&self.leases);
        if lease.is_err() && self.interrupted.is_cancelled() {
            ending = Ending { is_stopped: true, ..Ending::failed(RecordText::STOPPED) };
        }
        let Notes { remembered, failure_reason, has_reported_loss } = self.notes().clone();
        ending.is_due_to_loss |= has_reported_loss;
        if let Some(failure) = ending.failure {
            let is_shutdown = ending.is_stopped && self.spec().state.role.has_scheduler();
            let usual = if is_shutdown { RecordText::STOPPED.to_owned() } else { failure };
            ending.failure = Some(failure_reason.unwrap_or(usual));
        }
        self.working.token().cancel();
        self.unfinished.hold(std::mem::take(&mut self.leases));
        self.unfinished.finish(ending, lease, remembered).await
    }

    /// Finishes a run with `db`, which has succeeded if its transaction has committed. `failure` is the reason to record if
    /// it has not. A lost lease is no error here, because the transaction has reported any that mattered.
    pub(crate) async fn finish_with_transaction(self, ending: Ending) {
        if self.commit().get().is_none() {
            self.commit().note(Commit::Pending);
        }
        drop(self.finish(ending).await);
    }
}

impl Drop for JobRun {
    fn drop(&mut self) {
        self.working.token().cancel();
        self.unfinished.hold(std::mem::take(&mut self.leases));
    }
}

impl fmt::Debug for JobRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobRun").field("lease", self.lease()).finish_non_exhaustive()
    }
}
