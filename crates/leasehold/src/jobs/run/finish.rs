//! The one way in which a run ends, for the library, the command, its guard and the service.

use std::sync::Once;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{OptionFuture, join3, join4};
use leasehold_core::{Error, LockName, Lost, Marker, MarkerOutcome, Result};
use tokio::sync::oneshot;

use super::lost::UnstoredLoss;
use super::record::{self, PendingRecord};
use super::started::{FollowUp, Started};
use crate::client::Leasehold;
use crate::jobs::decide::settle::{self, FinalWrites, MarkerChange};
use crate::jobs::facts::marker::Progress;
use crate::jobs::facts::result::Stored;
use crate::jobs::facts::retry::{RetryBudget, is_full};
use crate::jobs::outcome::{AttemptEnd, Committed, RunEnd, Warning};
use crate::markers::{self, SlotMarker, Transaction};

/// What the record of a success says if an earlier run has done the work, and has left only its row.
const RECOVERED: &str = "recovered: an earlier run had committed the work";

/// The lease of a run, as its front end holds it.
pub trait HeldLease {
    /// Releases it, with a cooldown and its note. Without one, the lock's own applies.
    fn release_with(&self, cooldown: Option<(Duration, String)>) -> impl Future<Output = Result<()>>;

    /// Sends the marker of its work together with its release, if it can. [`release_with`](Self::release_with) still
    /// follows, and only then may the store release it without that marker.
    fn mark_and_release(&self, _marker: Marker) -> impl Future<Output = Option<Result<MarkerOutcome>>> {
        async { None }
    }

    /// Gives it up without waiting for the store.
    fn abandon(&self) {}

    /// Returns whether its release goes on after [`abandon`](Self::abandon). A process that is about to exit cannot do that.
    fn can_release_in_background(&self) -> bool {
        false
    }

    /// Returns whether its holder repeats a release that fails, as a client of the service does. The lease then stays held if
    /// the success cannot be marked, and a lease that is gone may have been released by an earlier request.
    fn is_release_repeated(&self) -> bool {
        false
    }

    /// Returns whether the run has been told to stop. It then retries its marker for no longer than any other write.
    fn is_stopping(&self) -> bool {
        false
    }

    /// Shows a warning that cannot wait until the run is finished.
    fn warn(&self, job: &LockName, warning: Warning) {
        tracing::warn!(target: "leasehold::job", "{job} {warning}");
    }

    /// Awaits the requests of one step. Returns `None` if the front end has stopped waiting for them.
    fn supervise<T>(
        &self,
        _step: Step,
        requests: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        async { Some(requests.await) }
    }
}

/// A step of [`Started::finish`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// It marks the slot as done.
    Mark,
    /// It stores the ending of an attempt that has not succeeded, or withdraws a start marker.
    StoreFailure,
    /// It does the same after the lease was lost, so the store may be down.
    StoreLoss,
    /// It releases the lease.
    Release,
}

/// What [`Started::finish`] has done.
#[derive(Debug)]
#[must_use = "its record has yet to be written"]
pub struct FinishedRun {
    /// Whether it has written the marker of a success, or why it could not.
    pub marked: Result<bool>,
    /// Whether its slot is known to be done, also by a marker from its start.
    pub is_done: bool,
    /// Whether the store may have its marker.
    pub has_marker: bool,
    /// What went wrong before the release.
    pub warning: Option<Warning>,
    /// The cooldown that it has asked for.
    pub cooldown: Duration,
    /// The result of the release. `None` if nobody has waited for that.
    pub released: Option<Result<()>>,
    /// How the lease was lost before the work ended, if it was.
    pub lost: Option<Lost>,
    /// The record. The front end chooses when to wait for it.
    pub record: PendingRecord,
    /// Set if the store may be too long in coming back for that. A front end that stays anyway writes the record through it.
    pub unstored_loss: Option<Box<UnstoredLoss>>,
    /// What follows the run.
    pub follow_up: FollowUp,
}

impl Started {
    /// Stores how the run has ended, releases its lease, and prepares its record.
    ///
    /// The lease may run out while the marker of a success is retried: a late marker still stops the next run.
    pub async fn finish(self, client: &Leasehold, end: &RunEnd, lease: &impl HeldLease) -> FinishedRun {
        let retry_for = self.writes.runner.retry_for;
        Box::pin(Finishing { run: &self, client, end, committed: None, retry_for, lease }.run()).await
    }
}

/// The requests that end a run. If they are cancelled, they may be sent again with the same `end`.
pub(super) struct Finishing<'a, L> {
    pub(super) run: &'a Started,
    pub(super) client: &'a Leasehold,
    pub(super) end: &'a RunEnd,
    /// Set if its work has committed in the user's database.
    pub(super) committed: Option<&'a Committed>,
    /// For how long a failed write is retried.
    pub(super) retry_for: Duration,
    pub(super) lease: &'a L,
}

impl<L: HeldLease> Finishing<'_, L> {
    pub(super) async fn run(self) -> FinishedRun {
        let Self { run, client, end, lease, .. } = self;
        let spec = run.spec();
        let final_writes = run.settle(client, end);
        let recorded = run.loss_recorded.clone().drop_guard();
        let (marked, warning) = if final_writes.marker == MarkerChange::Write {
            self.store_success(final_writes).await
        } else {
            (Ok(false), self.store_failure(final_writes).await)
        };
        let mut finished = FinishedRun {
            marked,
            is_done: run.writes.marker.progress() == Progress::Written,
            has_marker: run.writes.marker.may_be_stored(),
            warning,
            cooldown: final_writes.cooldown.unwrap_or_default(),
            released: None,
            lost: None,
            record: PendingRecord::default(),
            unstored_loss: None,
            follow_up: run.follow_up(),
        };
        let is_unmarked = finished.marked.is_err();
        if is_unmarked && lease.is_release_repeated() {
            return finished;
        }
        // The caller gets its error without waiting for a store that is down.
        let is_abandoned = final_writes.is_expiring || (is_unmarked && lease.can_release_in_background());
        let mut past = None;
        if !is_abandoned {
            let note = if end.cooldown.is_some() { String::new() } else { spec.settings.cooldown_note() };
            let release = lease.release_with(final_writes.cooldown.map(|cooldown| (cooldown, note)));
            let read_ahead = async { past = record::read_ahead(client, spec) };
            let requests = join3(release, read_ahead, run.writes.remove_work_marker(client));
            let done = lease.supervise(Step::Release, Box::pin(requests)).await;
            finished.released = done.map(|(released, (), ())| released);
        }
        lease.abandon();
        finished.lost = match (&end.lease, &finished.released) {
            (Err(lost), _) => Some(lost.clone()),
            (Ok(()), Some(Err(error))) if !lease.is_release_repeated() => settle::loss_at_release(error),
            (Ok(()), _) => None,
        };
        let is_marked = matches!(finished.marked, Ok(true));
        let mut text = record::text_of_end(end, finished.lost.as_ref(), is_marked);
        if let Some(text) = &mut text
            && self.committed.is_some_and(|committed| committed.recovered_for.is_some())
        {
            text.error = Some(RECOVERED.to_owned());
        }
        let is_unfinished =
            final_writes.end == AttemptEnd::Lost && final_writes.marker != MarkerChange::Write;
        if is_unfinished && final_writes.is_expiring && text.is_some() {
            finished.unstored_loss = UnstoredLoss::of(client, run, recorded).map(Box::new);
        }
        finished.record = run.record(client, text, past);
        finished
    }

    /// Returns whether it has marked the slot as done.
    async fn store_success(&self, final_writes: FinalWrites) -> (Result<bool>, Option<Warning>) {
        match self.lease.supervise(Step::Mark, Box::pin(self.mark_done(final_writes))).await {
            None => (Ok(false), None),
            Some(Ok(warning)) => (Ok(true), warning),
            Some(Err(error)) => (Err(error), None),
        }
    }

    /// Stores the ending of an attempt that has not succeeded, and withdraws a start marker if that is due.
    async fn store_failure(&self, final_writes: FinalWrites) -> Option<Warning> {
        let writes = &self.run.writes;
        let withdraws = final_writes.marker == MarkerChange::Withdraw && writes.marker.may_be_stored();
        let unlists = self.end.is_stopped_before_work() && writes.has_listed_start();
        if !withdraws && !unlists && writes.attempt.is_none() {
            return None;
        }
        let budget = writes.spec.retry_budget(self.client, self.retry_for);
        let withdraw = async { if withdraws { writes.marker.withdraw(budget).await } else { None } };
        let is_loss = final_writes.is_expiring || self.end.lease.is_err();
        let step = if is_loss { Step::StoreLoss } else { Step::StoreFailure };
        let unlist = async {
            if unlists {
                writes.withdraw_listed_start(self.client).await;
            }
        };
        let requests = Box::pin(join3(withdraw, writes.store_end(budget, &|| true), unlist));
        let (warning, unstored, ()) = self.lease.supervise(step, requests).await?;
        // A standby finds that an attempt without an ending has vanished, which has the same effect as a loss.
        if final_writes.end == AttemptEnd::Lost { warning } else { warning.or(unstored) }
    }

    /// Writes the marker of a success together with the ending of its attempt.
    async fn mark_done(&self, final_writes: FinalWrites) -> Result<Option<Warning>> {
        let Self { run, client, retry_for, lease, .. } = *self;
        let spec = run.spec();
        let row = self.committed.and_then(|committed| committed.row.as_ref());
        if row.is_some() && row == spec.overruled_row().as_ref() {
            // The run has found the very row that the marker names. Writing it again could undo a `forget` since then.
            return Ok(None);
        }
        let Some(marker) = self.slot_marker(self.end.remembered.clone())? else { return Ok(None) };
        let usual_end = client.clock().now().after(retry_for);
        let limit = settle::marker_retry_time(retry_for, &spec.settings);
        let warning = Once::new();
        let may_retry = || {
            if client.clock().now() < usual_end {
                return true;
            }
            let goes_on = !lease.is_stopping() && !client.client.shared.queues.is_closed();
            if goes_on && limit > retry_for {
                warning.call_once(|| lease.warn(spec.name(), Warning::NotYetMarked(limit)));
            }
            goes_on
        };
        let budget = spec.retry_budget(client, limit);
        // Only its response is shared. A shared future has a waker of its own, which would hide that the caller may block.
        let (respond, response) = oneshot::channel();
        let send =
            Box::pin(self.send_combined(marker.clone(), final_writes)).map(|sent| drop(respond.send(sent)));
        let combined = response.map(Result::unwrap_or_default).shared();
        let written = self.write_with_result(marker, combined.clone(), budget, &may_retry);
        // Once the marker says that the slot is done, the ending of the attempt may be missing.
        let is_needed = || may_retry() && run.writes.marker.progress() == Progress::Writing;
        let may_retry_end = || is_needed() || client.clock().now() < usual_end;
        let end = async {
            let is_unanswered =
                combined.await.is_some_and(|sent| sent.is_err_and(|error| error.outcome_unknown()));
            if !is_unanswered || client.clock().now() < usual_end || limit > retry_for {
                run.writes.store_end(budget, &may_retry_end).await;
            }
        };
        let firing = async {
            if spec.rerun_id().is_some() {
                Box::pin(self.mark_firing()).await;
            }
        };
        join4(send, written, end, firing).await.1
    }

    fn slot_marker(&self, remembered: Option<String>) -> Result<Option<SlotMarker>> {
        self.run.spec().slot_marker(self.client, &self.run.writes.runner, remembered, self.committed)
    }

    /// Sends the marker of a success together with the release, or with the ending of its attempt. Returns
    /// whether all those markers were new, or `None` if the store needs separate requests.
    async fn send_combined(&self, marker: SlotMarker, final_writes: FinalWrites) -> Option<Result<bool>> {
        let writes = &self.run.writes;
        let spec = &writes.spec;
        // The key is empty while one marker replaces another, so the lease must last until then.
        if writes.marker.progress() == Progress::Written || spec.overruled_row().is_some() {
            return None;
        }
        if spec.needs_only_its_marker() && final_writes.cooldown.unwrap_or_default().is_zero() {
            let outcome = self.lease.mark_and_release(marker.into_only_marker()?).await?;
            return Some(outcome.map(|outcome| outcome == MarkerOutcome::Made));
        }
        let mut transaction = Transaction::of_slot(marker);
        let mut has_end = false;
        if let Some(text) = writes.unstored_end()
            && let Ok(Some((series, lasting))) = spec.series(self.client)
        {
            transaction.markers.push(series.marker(&text, lasting));
            has_end = true;
        }
        let committed = transaction.commit(self.client).await?;
        if committed.is_ok() && has_end {
            writes.note_end_stored();
        }
        Some(committed)
    }

    /// Writes the marker, and leaves out a result for which the store has no room.
    async fn write_with_result(
        &self,
        marker: SlotMarker,
        combined: impl Future<Output = Option<Result<bool>>>,
        budget: RetryBudget<'_>,
        may_retry: &impl Fn() -> bool,
    ) -> Result<Option<Warning>> {
        let own = &self.run.writes.marker;
        let mut remembered = self.end.remembered.clone();
        let mut next = Some(marker);
        let mut combined = Some(combined);
        let mut refusal = None;
        while own.progress() != Progress::Written
            && let Some(marker) = next
        {
            let has_result = remembered.is_some();
            let retries = |error: &Error| may_retry() && !(has_result && is_full(error));
            let first = OptionFuture::from(combined.take()).map(Option::flatten);
            match (own.write(marker, first, budget, retries).await, remembered) {
                (Err(error), Some(text)) if is_full(&error) => {
                    remembered = Stored::shortened(&text);
                    next = self.slot_marker(remembered.clone())?;
                    refusal = Some(Warning::WithoutResult(error));
                }
                (written, _) => return Ok(written?.or(refusal)),
            }
        }
        Ok(None)
    }

    /// Marks the firing of a rerun as done too, unless it is, so that no retry follows.
    async fn mark_firing(&self) {
        let client = self.client;
        let spec = self.run.spec();
        let (Some(slot), Some(once), Ok(name)) = (spec.slot(), &spec.settings.once, spec.full_name(client))
        else {
            return;
        };
        let stamp = spec.stamp(&self.run.writes.runner, self.end.remembered.clone(), self.committed);
        let marker = slot.marker(name, once.keep.unwrap_or_else(|| slot.keep()), stamp);
        let budget = spec.retry_budget(client, self.retry_for);
        let mut retries = budget.retries();
        let write = markers::write(client, &marker, |error: &Error| retries.allow(error));
        if !matches!(budget.within(Box::pin(write)).await, Ok(Ok(_))) {
            tracing::warn!(target: "leasehold::job", "{} has succeeded, but a pending retry may still run", spec.name());
        }
    }
}
