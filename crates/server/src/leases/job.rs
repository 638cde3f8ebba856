//! Presents the skip of a job, and finishes a run whose lease only the store knows.

use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::detached;
use leasehold::history::{Outcome, RecordText, SeenRun, SkipReason};
use leasehold::jobs::{
    Cause, Coverage, FinishedRun, HeldLease, PendingRecord, Phase, Recording, Refusal as JobRefusal, RunEnd,
    RunKind, RunSpec, Runner, SavedAttempt, Skipped, Warning, WorkResult, find_unclaimed,
};
use leasehold::{Busy, Error, LockName, Lost, LostReason, Marker, Owner};
use leasehold_query::format::{host_of, humanize, micros, millis, utc};
use leasehold_query::pauses;

use super::Leases;
use super::acquire::not_handed_out;
use super::handle::Handle;
use super::request::Request;
use crate::problem::{Problem, Refusal, Result};

impl Leases {
    /// Turns the reason why a job has not started into an error.
    pub(super) async fn problem_of(
        &self,
        request: &Request,
        skipped: &Skipped,
        cause: &Cause<Problem>,
    ) -> Problem {
        match cause {
            Cause::Refused(refusal) => {
                let mut problem = self.refused(request, skipped, refusal);
                if refusal.is_done() && problem.0.reason.is_some() {
                    problem.0.covered = Some(true);
                }
                problem
            }
            // A plain lock has no work to ask about.
            Cause::TimedOut { busy, .. } if !is_job(skipped.spec()) => Problem::busy(busy, true),
            Cause::Busy(busy) | Cause::TimedOut { busy, .. } => {
                self.busy_problem(request, skipped, busy).await
            }
            Cause::Failed(Phase::HandOver, error) => not_handed_out(request, error.clone()),
            Cause::Failed(_, error) => error.clone().into(),
            Cause::Stopped(problem) => problem.clone(),
        }
    }

    pub(super) fn paused(&self, request: &Request, name: &LockName, pause: &Marker) -> Problem {
        let detail = format!("{name} is {}", pauses::describe(pause, self.client.clock()));
        Problem::refused(Refusal::Paused, !request.wait.is_zero(), detail)
    }

    fn refused(&self, request: &Request, skipped: &Skipped, refusal: &JobRefusal) -> Problem {
        let name = &request.name;
        let slot = skipped.spec().slot().map_or("", |slot| slot.key());
        match refusal {
            JobRefusal::Paused { name, pause, .. } => self.paused(request, name, pause),
            // An attempt is left, so the client must not give up.
            JobRefusal::Postponed => Problem::refused(
                Refusal::Cooldown,
                false,
                format!("the next attempt of {name} is not due yet"),
            ),
            JobRefusal::GaveUp(why) => {
                let detail = format!("{name} is not done for {}: {why}", skipped.spec().undone_work(*why));
                if skipped.warns_of(*why) {
                    self.log.warn(&detail);
                }
                Problem::refused(Refusal::GaveUp, false, detail)
            }
            JobRefusal::Done(marker) => {
                let warning = skipped.spec().skip_warning(&self.client, marker);
                let warning = warning.map(|(warning, remedy)| format!("{warning}; {remedy}"));
                if let Some(warning) = &warning {
                    self.log.warn(&format!("{name} was skipped: {warning}"));
                }
                let by = host_of(&marker.by);
                let ago = humanize(marker.age);
                let done = |detail: String| Problem::refused(Refusal::Done, false, detail);
                match &request.idempotent {
                    Some(call) => {
                        call.replay(name, marker, done(format!("{name} was done by {by} {ago} ago")))
                    }
                    None => {
                        done(format!("{name} is done for {slot}, by {by} {ago} ago")).with_warning(warning)
                    }
                }
            }
        }
    }

    /// Builds the error for a busy lock. It says so if that leaves a job's work undone.
    async fn busy_problem(&self, request: &Request, skipped: &Skipped, busy: &Busy) -> Problem {
        let mut problem = Problem::busy(busy, !request.wait.is_zero());
        match skipped.coverage(&self.client, busy).await {
            Coverage::Covered => {
                problem.0.covered = Some(true);
                problem
            }
            Coverage::Undone(None) => problem,
            Coverage::Undone(Some(warning)) => {
                self.log.warn(&format!("{} was skipped: {warning}", request.name));
                problem.hint(warning.to_string())
            }
        }
    }

    /// Records that a job in the list of jobs was refused. Other refusals stay as cheap as those of a plain lock.
    pub(super) async fn record_skip(
        &self,
        request: &Request,
        skipped: Skipped,
        cause: &Cause<Problem>,
        problem: &Problem,
    ) {
        if skipped.spec().settings().recording != Recording::List {
            return;
        }
        let mut text = match problem.0.reason {
            None => return,
            Some(Refusal::Paused) => RecordText::skipped(SkipReason::Paused),
            Some(Refusal::Done) => RecordText::skipped(SkipReason::Done),
            Some(Refusal::GaveUp) => RecordText::skipped(SkipReason::GaveUp),
            Some(_) if request.wait.is_zero() || request.stands_by() => RecordText::skipped(SkipReason::Busy),
            Some(_) => RecordText::ended(Outcome::TimedOut),
        };
        let clock = self.client.clock();
        text.waited_ms = Some(millis(clock.now().since(request.received)));
        if let Cause::Busy(busy) | Cause::TimedOut { busy, .. } = cause {
            text.held_by = busy.holder.as_ref().map(|holder| SeenRun::of(holder, clock.wall_micros()));
        }
        self.record(&request.name, skipped.record(&self.client, &request.owner, text)).await;
    }

    /// Ends a run with what its client has said about the work. If the marker cannot be written, the lease stays held, so
    /// that the client can repeat the release.
    pub(super) async fn finish_job(
        &self,
        name: &LockName,
        handle: &Handle,
        work: WorkResult,
        error: Option<String>,
    ) -> Result<()> {
        let client = &self.client;
        let (saved, spec) = self.restore(name, handle)?;
        let held = if spec.slot().is_some() {
            // The renewal proves that the lease is held, and keeps it while the marker is written.
            detached::renew(client, name, handle.id, None).await.map(|(entry, _)| entry)
        } else {
            // Nothing is written before the release.
            detached::find_held(client, name, handle.id).await
        };
        let (owner, token, age, gone) = match held {
            Ok(entry) => (entry.owner, entry.token.unwrap_or(handle.token), entry.age, None),
            Err(error) => {
                self.stats.released(name, handle.token, &Err(error.clone()));
                let may_be_late = work == WorkResult::Succeeded && matches!(error, Error::Lost(_));
                let unclaimed =
                    if may_be_late { find_unclaimed(client, &spec, handle.token).await? } else { None };
                let Some((owner, age)) = unclaimed else { return Err(error.into()) };
                (owner, handle.token, age, Some(error))
            }
        };
        let is_late = handle.at_most().is_some_and(|limit| age >= limit);
        let runner = Runner { owner: Arc::new(owner), token, retry_for: Duration::ZERO };
        let run = saved.resume(spec, client, runner)?;
        let started_at = utc(client.clock().wall_micros().saturating_sub(micros(age)));
        let details = RecordText { started_at, error, ..RecordText::default() };
        let end = RunEnd { details, ..RunEnd::new(if is_late { WorkResult::AtMost } else { work }, age) };
        let lease = ClientsLease { leases: self, name, handle, is_gone: gone.is_some() };
        let FinishedRun { marked, warning, released, record, .. } = run.finish(client, &end, &lease).await;
        marked?;
        self.warn(name, warning);
        self.record(name, record).await;
        match (gone, released) {
            (Some(error), _) => {
                Err(Problem::from(error).hint("nobody had taken over, so the job is marked as done"))
            }
            _ if is_late => Err(Error::from(Lost::new(LostReason::HeldTooLong)).into()),
            (None, released) => Ok(released.transpose().map(drop)?),
        }
    }

    /// Records a failure that a client reports after its lease has ended.
    pub(super) async fn record_late_failure(
        &self,
        name: &LockName,
        handle: &Handle,
        caller: &Owner,
        error: Option<String>,
    ) {
        // The response says what is wrong with the handle.
        let Ok((saved, spec)) = self.restore(name, handle) else { return };
        let runner =
            Runner { owner: Arc::new(caller.clone()), token: handle.token, retry_for: Duration::ZERO };
        if let Err(error) = saved.record_late_failure(spec, &self.client, runner, error).await {
            self.warn_of_missing_record(name, &error);
        }
    }

    /// Stores that a job's lease lasts until its time limit. Only the client could store its ending then, and a standby
    /// must not take a client that is still at work for one that has died.
    pub(super) async fn expect_limit(&self, name: &LockName, handle: &Handle, owner: &Owner) {
        let runner =
            Runner { owner: Arc::new(owner.clone()), token: handle.token, retry_for: Duration::ZERO };
        let stored = async {
            let (saved, spec) = self.restore(name, handle)?;
            saved.resume(spec, &self.client, runner)?.expect_limit(&self.client).await
        };
        self.warn(name, Box::pin(stored).await.err().map(Warning::EndNotStored));
    }

    /// Rebuilds the run of a lease. A plain lease whose release says whether it succeeded has one too.
    pub(super) fn restore(
        &self,
        name: &LockName,
        handle: &Handle,
    ) -> leasehold::Result<(SavedAttempt, RunSpec)> {
        if handle.is_for_other_lock(&self.client, name) {
            // The store says the same of a plain lease.
            return Err(Lost::new(LostReason::StoreForgot).into());
        }
        let saved = handle.job.as_deref().cloned().unwrap_or_default();
        let kind = if handle.is_idempotent() { RunKind::Call } else { RunKind::Job };
        let spec = saved.restore(name, Vec::new(), &self.config.lock(name.as_str()), kind)?;
        Ok((saved, spec))
    }

    pub(super) fn warn(&self, name: &LockName, warnings: impl IntoIterator<Item = Warning>) {
        for warning in warnings {
            self.log.warn(&format!("{name} {warning}"));
        }
    }

    async fn record(&self, name: &LockName, record: PendingRecord) {
        match record.write().await {
            Ok(warnings) => self.warn(name, warnings),
            Err(error) => self.warn_of_missing_record(name, &error),
        }
    }

    /// A store without a history misses nothing.
    fn warn_of_missing_record(&self, name: &LockName, error: &Error) {
        if !matches!(error, Error::Unsupported(_)) {
            self.log.warn(&format!("{name}: a run may be missing from the history: {error}"));
        }
    }
}

fn is_job(spec: &RunSpec) -> bool {
    let settings = spec.settings();
    settings.once.is_some() || settings.recording == Recording::List || !settings.at_least.is_zero()
}

/// The lease of a client whose run is being finished.
struct ClientsLease<'a> {
    leases: &'a Leases,
    name: &'a LockName,
    handle: &'a Handle,
    /// Whether it is known to have ended.
    is_gone: bool,
}

impl HeldLease for ClientsLease<'_> {
    async fn release_with(&self, cooldown: Option<(Duration, String)>) -> leasehold::Result<()> {
        if self.is_gone {
            return Ok(());
        }
        self.leases.release_claim(self.name, self.handle, cooldown).await
    }

    fn is_release_repeated(&self) -> bool {
        true
    }
}
