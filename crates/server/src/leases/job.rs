//! Takes the library's steps of a job for a lease that only the store knows.

use std::time::Duration;

use leasehold::bindings::detached;
use leasehold::history::{RecordText, SeenRun};
use leasehold::jobs::{Attempt, End, Recording, Refusal as JobRefusal, Runner, SavedAttempt, Warning};
use leasehold::{Busy, Entry, Error, LockName, LostReason, Owner, RecordKind};
use leasehold_query::format::{host_of, humanize, micros, millis, utc};
use leasehold_query::pauses;

use super::Leases;
use super::handle::Handle;
use super::request::Request;
use crate::problem::{Problem, Refusal, Result};

impl Leases {
    /// Turns the reason why a job must not start into an error.
    pub(super) fn refuse(&self, request: &Request, refusal: Option<JobRefusal>) -> Result<()> {
        match refusal {
            None => Ok(()),
            Some(JobRefusal::Paused { name, pause, .. }) => {
                let detail = format!("{name} is {}", pauses::describe(&pause, self.client.clock()));
                Err(Problem::refused(Refusal::Paused, !request.wait.is_zero(), detail))
            }
            Some(JobRefusal::Postponed) => {
                let detail = format!("the next attempt of {} is not due yet", request.name);
                Err(Problem::refused(Refusal::Cooldown, false, detail))
            }
            Some(JobRefusal::GaveUp(why)) => {
                let job = request.job.as_deref();
                let slot = job.and_then(Attempt::slot).map_or("", |slot| slot.key());
                let detail = format!("{} is not done for {slot}: {why}", request.name);
                if job.is_some_and(|job| job.warns_of(why)) {
                    self.log.warn(&detail);
                }
                Err(Problem::refused(Refusal::GaveUp, false, detail))
            }
            Some(JobRefusal::Done(marker)) => {
                let name = &request.name;
                let job = request.job.as_deref();
                let now = self.client.clock().wall_micros();
                if let Some((warning, remedy)) = job.and_then(|job| job.skip_warning(&marker, now)) {
                    self.log.warn(&format!("{name} was skipped: {warning}; {remedy}"));
                }
                let slot = job.and_then(Attempt::slot).map_or("", |slot| slot.key());
                let by = host_of(&marker.by);
                let ago = humanize(marker.age);
                let done = |detail: String| Problem::refused(Refusal::Done, false, detail);
                Err(match &request.idempotent {
                    Some(call) => {
                        call.replay(name, &marker, done(format!("{name} was done by {by} {ago} ago")))
                    }
                    None => done(format!("{name} is done for {slot}, by {by} {ago} ago")),
                })
            }
        }
    }

    /// Builds the error for a busy lock. It says so if that leaves a job's work undone.
    pub(super) async fn busy_problem(&self, request: &Request, busy: &Busy) -> Problem {
        let problem = Problem::busy(busy, !request.wait.is_zero());
        let Some(job) = &request.job else { return problem };
        let Some(warning) = job.busy_warning(&self.client, busy).await else { return problem };
        self.log.warn(&format!("{} was skipped: {warning}", request.name));
        problem.hint(warning.to_string())
    }

    /// Records that a job in the list of jobs was skipped. Other refusals stay as cheap as those of a plain lock.
    pub(super) async fn record_skip(&self, request: &Request, reason: Refusal, busy: Option<&Busy>) {
        let Some(job) = request.job.as_ref().filter(|job| job.settings().recording == Recording::List) else {
            return;
        };
        let (outcome, reason) = match reason {
            Refusal::Paused => ("skipped", Some("paused")),
            Refusal::Done => ("skipped", Some("done")),
            Refusal::GaveUp => ("skipped", Some("gave_up")),
            _ if request.wait.is_zero() || request.stands_by() => ("skipped", Some("busy")),
            _ => ("timed_out", None),
        };
        let clock = self.client.clock();
        let text = RecordText {
            outcome: Some(outcome.to_owned()),
            reason: reason.map(str::to_owned),
            waited_ms: Some(millis(clock.now().since(request.received))),
            held_by: busy
                .and_then(|busy| busy.holder.as_ref())
                .map(|holder| SeenRun::of(holder, clock.wall_micros())),
            ..RecordText::default()
        };
        self.record(job, &request.owner, RecordKind::Skip, text).await;
    }

    /// Writes or withdraws the marker, releases the lease, and records the run if the client says whether it `succeeded`.
    /// If the marker cannot be written, the lease stays held, so that the client can repeat the release.
    pub(super) async fn finish_job(
        &self,
        name: &LockName,
        handle: &Handle,
        succeeded: Option<bool>,
        error: Option<String>,
    ) -> Result<()> {
        let client = &self.client;
        let file = self.config.lock(name.as_str());
        let plain = SavedAttempt::default();
        let saved = handle.job.as_deref().unwrap_or(&plain);
        let job = saved.restore(name, Vec::new(), &file)?;
        // The renewal proves that the lease is held, and keeps it while the marker is written.
        let (entry, _) = detached::renew(client, name, handle.id, None)
            .await
            .inspect_err(|error| self.stats.released(name, handle.token, &Err(error.clone())))?;
        let is_late = handle.at_most().is_some_and(|limit| entry.age >= limit);
        let has_succeeded = succeeded == Some(true) && !is_late;
        let token = entry.token.unwrap_or(handle.token);
        let runner = Runner { owner: &entry.owner, token, retry_for: Duration::ZERO };
        saved.resume(&job, client, runner)?;
        if succeeded.is_none() && !is_late {
            // The connection of a hold has closed, as it does when its client is killed.
            job.note_end(client, End::Lost);
        }
        let warning = match has_succeeded {
            true => job.mark_done(client, runner, None).await?,
            false => job.mark_failed(client, Duration::ZERO).await,
        };
        self.warn(name, warning);
        let settings = job.settings();
        let cooldown = settings.cooldown(entry.age, has_succeeded);
        let note = settings.cooldown_note();
        let release = self.release_claim(name, handle, Some((cooldown, &note)));
        let released =
            if succeeded.is_some() { job.with_release(client, release).await } else { release.await };
        let outcome = match succeeded {
            _ if is_late => Some("at_most"),
            Some(true) => Some("ok"),
            Some(false) => Some("failed"),
            None => None,
        };
        if let Some(outcome) = outcome {
            let text =
                RecordText { error: error.filter(|_| !has_succeeded), ..self.run_text(&entry, outcome) };
            self.record(&job, &entry.owner, RecordKind::Run, text).await;
        }
        if is_late {
            return Err(Error::from(leasehold::Lost::new(LostReason::HeldTooLong)).into());
        }
        released
    }

    pub(super) fn warn(&self, name: &LockName, warning: Option<Warning>) {
        if let Some(warning) = warning {
            self.log.warn(&format!("{name} {warning}"));
        }
    }

    fn run_text(&self, entry: &Entry, outcome: &str) -> RecordText {
        RecordText {
            outcome: Some(outcome.to_owned()),
            token: entry.token.map(leasehold::Token::get),
            started_at: utc(self.client.clock().wall_micros().saturating_sub(micros(entry.age))),
            ms: Some(millis(entry.age)),
            ..RecordText::default()
        }
    }

    async fn record(&self, job: &Attempt, owner: &Owner, kind: RecordKind, text: RecordText) {
        let name = job.name();
        match job.record(&self.client, owner, kind, text).await {
            Ok(None) | Err(Error::Unsupported(_)) => {}
            Ok(Some(overdue)) => self.log.warn(&format!("{name} {overdue}")),
            Err(error) => self.log.warn(&format!("{name}: a run may be missing from the history: {error}")),
        }
    }
}
