//! The one way in which a run ends, for the library, the command, its guard and the service.

use std::sync::Once;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{OptionFuture, join, join3};
use leasehold_core::{Error, LockName, Lost, Marker, MarkerOutcome, Result};

use super::attempt::{Attempt, Runner};
use super::record::PendingRecord;
use crate::client::Leasehold;
use crate::history::{Outcome, RecordText, millis};
use crate::jobs::decide::settle::{self, MarkerChange, Settlement};
use crate::jobs::facts::attempts::AttemptText;
use crate::jobs::facts::marker::Progress;
use crate::jobs::facts::result::Stored;
use crate::jobs::facts::retry::{Patience, is_full};
use crate::jobs::outcome::{AttemptEnd, Commit, RunEnd, Warning};
use crate::jobs::policy::IfUnmarked;
use crate::markers::{SlotMarker, Transaction};

/// What the record of a success says if its release has found the lease gone.
const LOST_AT_THE_END: &str = "its lease was lost as it ended";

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

/// A step of [`Attempt::finish`].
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

/// What [`Attempt::finish`] has done.
#[derive(Debug)]
#[must_use = "its record has yet to be written"]
pub struct Finished {
    /// Whether it has written the marker of a success, or why it could not.
    pub marked: Result<bool>,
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
}

impl Attempt {
    /// Stores how the run has ended, releases its lease, and prepares its record.
    ///
    /// The lease may run out while the marker of a success is retried: a late marker still stops the next run. If this is
    /// cancelled, call it again with the same `end`.
    pub async fn finish(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        end: &RunEnd,
        lease: &impl HeldLease,
    ) -> Finished {
        let settlement = self.settle(client, end);
        let (marked, warning) = self.store(client, runner, end, settlement, lease).await;
        let if_unmarked = marked.is_err().then_some(self.settings.policy.if_unmarked);
        let cooldown = settlement.cooldown.unwrap_or_default();
        let released = match if_unmarked {
            Some(IfUnmarked::Keep) => {
                let record = PendingRecord::default();
                return Finished { marked, warning, cooldown, released: None, lost: None, record };
            }
            Some(IfUnmarked::ReleaseInBackground) => None,
            Some(IfUnmarked::Release) | None if settlement.is_expiring => None,
            Some(IfUnmarked::Release) | None => {
                let note = if end.cooldown.is_some() { String::new() } else { self.settings.cooldown_note() };
                let release = lease.release_with(settlement.cooldown.map(|cooldown| (cooldown, note)));
                let read_ahead = async { self.read_for_record(client) };
                let requests = join3(release, read_ahead, self.remove_work_marker(client));
                lease.supervise(Step::Release, Box::pin(requests)).await.map(|(released, (), ())| released)
            }
        };
        lease.abandon();
        let at_release = released.as_ref().and_then(|released| released.as_ref().err());
        let at_release = at_release.and_then(|error| settle::loss_at_release(error, &self.settings));
        let lost = end.lease.clone().err().or(at_release);
        let is_marked = marked.as_ref().is_ok_and(|is_marked| *is_marked);
        let record = self.record_end(client, runner, end, (lost.as_ref(), is_marked));
        Finished { marked, warning, cooldown, released, lost, record }
    }

    /// Decides what the ending writes, and notes it, so that the next attempt can follow before it is stored.
    pub(super) fn settle(&self, client: &Leasehold, end: &RunEnd) -> Settlement {
        let settlement = settle::settle(end, &self.settings);
        self.note_end(client, settlement.end);
        settlement
    }

    pub(super) fn note_end(&self, client: &Leasehold, end: AttemptEnd) {
        self.state().ended.get_or_insert((end, client.clock().now()));
    }

    /// Returns whether another run could misjudge this one if its lease were released now.
    pub(super) fn has_unfinished_writes(&self) -> bool {
        let state = self.state();
        let is_end_open = matches!(state.end_progress, Progress::Unwritten | Progress::Writing);
        (state.own.is_some() && is_end_open) || self.marker.progress() == Progress::Writing
    }

    /// Stores the ending that was noted, if the job stores attempts.
    pub(super) async fn store_end(&self, patience: Patience<'_>) -> Option<Warning> {
        self.store_end_while(patience, &|| true).await
    }

    fn unstored_end(&self) -> Option<AttemptText> {
        let state = self.state();
        let own = state.own.clone().filter(|_| state.end_progress != Progress::Written)?;
        Some(AttemptText { end: state.ended.map(|(end, _)| end), ..own })
    }

    async fn store_end_while(
        &self,
        patience: Patience<'_>,
        may_retry: &impl Fn() -> bool,
    ) -> Option<Warning> {
        let text = self.unstored_end()?;
        self.state().end_progress = Progress::Writing;
        let put = Box::pin(async {
            let Some((series, lasting)) = self.series(patience.client)? else { return Ok(()) };
            series.put(&text, lasting, patience, may_retry).await.map(drop)
        });
        let stored: Result<()> = put.await;
        self.state().end_progress = if stored.is_ok() { Progress::Written } else { Progress::Failed };
        stored.err().map(Warning::EndNotStored)
    }

    /// Makes the writes that must come before the release.
    async fn store(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        end: &RunEnd,
        settlement: Settlement,
        lease: &impl HeldLease,
    ) -> (Result<bool>, Option<Warning>) {
        if settlement.marker == MarkerChange::Write {
            let mark = self.mark_done(client, runner, (end.remembered.clone(), settlement), lease);
            return match lease.supervise(Step::Mark, Box::pin(mark)).await {
                None => (Ok(false), None),
                Some(Ok(warning)) => (Ok(true), warning),
                Some(Err(error)) => (Err(error), None),
            };
        }
        let withdraws = settlement.marker == MarkerChange::Withdraw && self.has_marker();
        if !withdraws && self.state().own.is_none() {
            return (Ok(false), None);
        }
        let patience = self.patience(client, runner.retry_for);
        let withdraw = OptionFuture::from(withdraws.then(|| self.marker.withdraw(patience)));
        let step =
            if settlement.is_expiring || end.lease.is_err() { Step::StoreLoss } else { Step::StoreFailure };
        let stored = lease.supervise(step, Box::pin(join(withdraw, self.store_end(patience)))).await;
        let (warning, unstored) = stored.unwrap_or_default();
        // A standby finds that an attempt without an ending has vanished, which has the same effect as a loss.
        (Ok(false), warning.flatten().or(unstored.filter(|_| settlement.end != AttemptEnd::Lost)))
    }

    /// Writes the marker of a success together with the ending of its attempt.
    async fn mark_done(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        (remembered, settlement): (Option<String>, Settlement),
        lease: &impl HeldLease,
    ) -> Result<Option<Warning>> {
        if self.has_replayed_marked_row() {
            // Writing that marker again could undo a `forget` since the replay.
            return Ok(None);
        }
        let usual_end = client.clock().now().after(runner.retry_for);
        let limit = settle::marker_retry_time(runner.retry_for, &self.settings);
        let warning = Once::new();
        let may_retry = || {
            if client.clock().now() < usual_end {
                return true;
            }
            let goes_on = !lease.is_stopping() && !client.client.shared.queues.is_closed();
            if goes_on && limit > runner.retry_for {
                warning.call_once(|| lease.warn(self.name(), Warning::NotYetMarked(limit)));
            }
            goes_on
        };
        let patience = self.patience(client, limit);
        let slot_marker = self.slot_marker(client, runner, remembered.clone())?;
        let combined = Box::pin(self.send_combined(client, slot_marker, settlement, lease)).shared();
        let firing = OptionFuture::from(
            self.rerun_id().map(|_| Box::pin(self.mark_firing(client, runner, remembered.clone()))),
        );
        let marker = self.write_with_result(patience, runner, (remembered, combined.clone()), &may_retry);
        // Once the marker says that the slot is done, the ending of the attempt may be missing.
        let is_needed = || may_retry() && self.marker.progress() == Progress::Writing;
        let may_retry_end = || is_needed() || client.clock().now() < usual_end;
        let end = async {
            let is_unanswered =
                combined.await.is_some_and(|sent| sent.is_err_and(|error| error.outcome_unknown()));
            if !is_unanswered || client.clock().now() < usual_end || limit > runner.retry_for {
                self.store_end_while(patience, &may_retry_end).await;
            }
        };
        join3(marker, end, firing).await.0
    }

    /// Sends the marker of a success together with the release, or with its alias and the ending of its attempt. Returns
    /// whether all those markers were new, or `None` if the store needs separate requests.
    async fn send_combined(
        &self,
        client: &Leasehold,
        marker: Option<SlotMarker>,
        settlement: Settlement,
        lease: &impl HeldLease,
    ) -> Option<Result<bool>> {
        let marker = marker.filter(|_| self.marker.progress() != Progress::Written)?;
        if self.overruled_row().is_some() {
            // The key is empty while one marker replaces another, so the lease must last until then.
            return None;
        }
        if self.needs_only_its_marker() && settlement.cooldown.unwrap_or_default().is_zero() {
            let outcome = lease.mark_and_release(marker.into_only_marker()?).await?;
            return Some(outcome.map(|outcome| outcome == MarkerOutcome::Made));
        }
        let mut transaction = Transaction::of_slot(marker, self.state().old_alias.take());
        let end = self.unstored_end().zip(self.series(client).ok().flatten());
        transaction
            .markers
            .extend(end.as_ref().map(|(text, (series, lasting))| series.marker(text, *lasting)));
        let committed = transaction.commit(client).await?;
        if committed.is_ok() && end.is_some() {
            self.state().end_progress = Progress::Written;
        }
        Some(committed)
    }

    /// Writes the marker, and leaves out a result for which the store has no room.
    async fn write_with_result(
        &self,
        patience: Patience<'_>,
        runner: Runner<'_>,
        (mut remembered, combined): (Option<String>, impl Future<Output = Option<Result<bool>>>),
        may_retry: &impl Fn() -> bool,
    ) -> Result<Option<Warning>> {
        let mut refusal = None;
        let mut combined = Some(combined);
        while self.marker.progress() != Progress::Written
            && let Some(marker) = self.slot_marker(patience.client, runner, remembered.clone())?
        {
            let has_result = remembered.is_some();
            let retries = |error: &Error| may_retry() && !(has_result && is_full(error));
            let first = OptionFuture::from(combined.take()).map(Option::flatten);
            match (self.marker.write(marker, first, patience, retries).await, remembered) {
                (Err(error), Some(text)) if is_full(&error) => {
                    remembered = Stored::shortened(&text);
                    refusal = Some(Warning::WithoutResult(error));
                }
                (written, _) => return Ok(written?.or(refusal)),
            }
        }
        Ok(None)
    }

    /// Prepares the record of a run that has ended. It is empty if the run has had its record.
    pub(super) fn record_end(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        end: &RunEnd,
        (lost, is_marked): (Option<&Lost>, bool),
    ) -> PendingRecord {
        let is_first = !std::mem::replace(&mut self.state().is_recorded, true);
        let Some(outcome) = settle::outcome(end, lost, is_marked, &self.settings).filter(|_| is_first) else {
            return PendingRecord::default();
        };
        let error = match outcome {
            Outcome::Ok if self.state().commit.as_ref().is_some_and(Commit::is_recovered) => {
                Some(RECOVERED.to_owned())
            }
            Outcome::Ok => lost.map(|_| LOST_AT_THE_END.to_owned()),
            Outcome::Lost => None,
            _ if lost.is_some() && outcome == Outcome::AtMost => None,
            _ => end.details.error.clone(),
        };
        let text = RecordText {
            outcome: Some(outcome),
            token: Some(runner.token.get()),
            ms: end.took.map(millis).or(end.details.ms),
            error,
            ..end.details.clone()
        };
        self.record(client, runner.owner, text)
    }
}
