//! What a run has stored under its lease. Its start adds to that, and a withdrawal or its ending settles it.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join3;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Code, Error, Lost, Result};

use super::spec::{RunSpec, Runner};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::jobs::facts::attempts::{AttemptText, Count};
use crate::jobs::facts::entry;
use crate::jobs::facts::marker::{OwnMarker, Progress};
use crate::jobs::facts::retry::{RetryBudget, ledger_error};
use crate::jobs::facts::statement::{RunningWork, WorkMarker};
use crate::jobs::outcome::{AttemptEnd, Warning};
use crate::markers::new_key;

/// The markers of one run. Each is known from when the store may have it, so that a cancelled write is undone too.
#[derive(Debug)]
pub(super) struct Writes {
    pub(super) spec: Arc<RunSpec>,
    pub(super) runner: Runner,
    /// The start of its attempt, if the job stores attempts.
    pub(super) attempt: Option<AttemptText>,
    /// The marker that says that its slot is done.
    pub(super) marker: OwnMarker,
    /// The marker that says what it does.
    work_marker: Mutex<Option<WorkMarker>>,
    /// The key of its start in the list of jobs.
    listed_start: OnceLock<String>,
    /// The work and its time limit may both end the run, from different tasks.
    end: Mutex<AttemptEndWrite>,
}

#[derive(Debug, Default)]
struct AttemptEndWrite {
    /// How and when the attempt has ended. The first ending stands.
    noted: Option<(AttemptEnd, BootTime)>,
    progress: Progress,
}

impl Writes {
    pub(super) fn new(spec: Arc<RunSpec>, runner: Runner) -> Self {
        let marker = OwnMarker::default();
        Self {
            spec,
            runner,
            attempt: None,
            marker,
            work_marker: Mutex::default(),
            listed_start: OnceLock::new(),
            end: Mutex::default(),
        }
    }

    /// Makes the run the attempt with this count, without storing that.
    pub(super) fn adopt_attempt(&mut self, count: Count) {
        self.attempt = self.spec.slot().map(|slot| AttemptText {
            work: slot.work(),
            token: self.runner.token.get(),
            count,
            holder: self.runner.owner.id(),
            end: None,
            reaches_limit: false,
        });
    }

    /// Returns its count, or that of the enclosing run.
    pub(super) fn count(&self) -> Option<Count> {
        match &self.attempt {
            Some(attempt) => Some(attempt.count),
            None => self.spec.enclosed.as_ref()?.outer.as_ref()?.count,
        }
    }

    /// Returns what the run says about its work, if it has a slot.
    pub(super) fn running_work(&self) -> Option<RunningWork> {
        self.spec.running_work(self.runner.token, self.count())
    }

    /// Notes that the store may have the marker that says what the run does, and returns that marker.
    pub(super) fn adopt_work_marker(&self, client: &Leasehold) -> Result<WorkMarker> {
        let marker = WorkMarker::new(self.spec.target.full_lock(client)?, self.runner.token.get());
        *self.work_marker.lock().ignore_poison() = Some(marker.clone());
        Ok(marker)
    }

    pub(super) fn has_work_marker(&self) -> bool {
        self.work_marker.lock().ignore_poison().is_some()
    }

    pub(super) async fn remove_work_marker(&self, client: &Leasehold) {
        let marker = self.work_marker.lock().ignore_poison().take();
        if let Some(marker) = marker {
            marker.remove(client).await;
        }
    }

    /// Notes that the list of jobs may have its start, and returns the key for that.
    pub(super) fn adopt_listed_start(&self) -> String {
        self.listed_start.get_or_init(new_key).clone()
    }

    pub(super) fn has_listed_start(&self) -> bool {
        self.listed_start.get().is_some()
    }

    /// Takes its start out of the list of jobs, which would take a start without a result for a run that has died.
    pub(super) async fn withdraw_listed_start(&self, client: &Leasehold) {
        let Some(key) = self.listed_start.get() else { return };
        if let Err(error) = entry::withdraw_start(client, self.spec.name(), key).await {
            tracing::debug!(target: "leasehold::job", %error, "cannot withdraw the start from the list of jobs");
        }
    }

    fn end(&self) -> MutexGuard<'_, AttemptEndWrite> {
        self.end.lock().ignore_poison()
    }

    /// Notes how the attempt has ended, unless an earlier ending stands.
    pub(super) fn note_end(&self, client: &Leasehold, end: AttemptEnd) {
        self.end().noted.get_or_insert((end, client.clock().now()));
    }

    /// Returns how and when the attempt has ended.
    pub(super) fn ended(&self) -> Option<(AttemptEnd, BootTime)> {
        self.end().noted
    }

    /// Returns whether the store may have the start of an attempt whose ending has not been sent.
    pub(super) fn has_open_attempt(&self) -> bool {
        self.attempt.is_some() && self.end().progress == Progress::Unwritten
    }

    /// Returns whether another run could misjudge this one if its lease were released now.
    pub(super) fn is_unsettled(&self) -> bool {
        let is_end_open = matches!(self.end().progress, Progress::Unwritten | Progress::Writing);
        (self.attempt.is_some() && is_end_open) || self.marker.progress() == Progress::Writing
    }

    /// Returns the ending that was noted, if the store has yet to get it.
    pub(super) fn unstored_end(&self) -> Option<AttemptText> {
        let end = self.end();
        if end.progress == Progress::Written {
            return None;
        }
        Some(AttemptText { end: end.noted.map(|(end, _)| end), ..self.attempt.clone()? })
    }

    /// Notes that a combined request has stored the ending.
    pub(super) fn note_end_stored(&self) {
        self.end().progress = Progress::Written;
    }

    /// Stores the ending that was noted, if the job stores attempts. After an error, it tries again while `may_retry`.
    pub(super) async fn store_end(
        &self,
        budget: RetryBudget<'_>,
        may_retry: &impl Fn() -> bool,
    ) -> Option<Warning> {
        let text = self.unstored_end()?;
        self.end().progress = Progress::Writing;
        let put = Box::pin(async {
            let Some((series, lasting)) = self.spec.series(budget.client)? else { return Ok(()) };
            series.put(&text, lasting, budget, may_retry).await.map(drop)
        });
        let stored: Result<()> = put.await;
        self.end().progress = if stored.is_ok() { Progress::Written } else { Progress::Failed };
        stored.err().map(Warning::EndNotStored)
    }

    /// Withdraws whatever the start may have stored, because the work has not begun.
    pub(super) async fn withdraw(&self, client: &Leasehold) -> Option<Warning> {
        // Nobody waits for this: the store may be down.
        self.remove_work_marker(client).now_or_never();
        self.note_end(client, AttemptEnd::Stopped);
        let retries = !self.runner.retry_for.is_zero();
        let time = if retries { client.client.shared.timeout } else { Duration::ZERO };
        let budget = self.spec.retry_budget(client, time);
        let unlist = Box::pin(self.withdraw_listed_start(client));
        let (warning, unstored, ()) =
            join3(self.marker.withdraw(budget), self.store_end(budget, &|| true), unlist).await;
        warning.or(unstored)
    }
}

/// Builds the error for a marker write that failed or has an unknown outcome.
pub(super) fn marker_error(client: &Leasehold, spec: &RunSpec, failed: Error, lost: Option<Lost>) -> Error {
    let (what, help) = if spec.settings().marks_after(OnceAfter::Start) {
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
    let error = ledger_error(client, Some(&failed))
        .about(&spec.full_name(client).unwrap_or_else(|_| spec.name().clone()))
        .with_message(format!("{what}: {why}{failed}"))
        .code(if lost.is_some() { Code::LOST } else { failed.code() })
        .help(help);
    if failed.outcome_unknown() { error.unknown() } else { error }.because(failed).into()
}
