//! The stage between the claim and the work: a run decides again under its lease, and stores that it has started.

use std::future::ready;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{join, join3};
use leasehold_core::{Owner, Result};

use super::attempt::{Attempt, Runner};
use crate::client::Leasehold;
use crate::config::OnceAfter;
use crate::history::{Outcome, RecordText, host_of, micros, utc};
use crate::jobs::decide::next::Next;
use crate::jobs::facts::attempts::{AttemptText, Count, Series, StoredAttempt};
use crate::jobs::facts::definition::Counts;
use crate::jobs::facts::entry::{self, Entry, Names};
use crate::jobs::facts::lock::LockState;
use crate::jobs::facts::marker::{self, Progress};
use crate::jobs::facts::read::Facts;
use crate::jobs::facts::retry::may_pass;
use crate::jobs::facts::statement::{RunningWork, WorkMarker};
use crate::jobs::outcome::{AttemptEnd, GiveUp, Refusal, Warning};
use crate::markers;

impl Attempt {
    /// Decides again under the lease, because the previous holder may just have completed the slot. Then writes the start
    /// marker or the attempt, if the job has one, and notes the start in the list of jobs. Fails if the store has no room
    /// for the marker.
    ///
    /// A failed write is retried while `is_held`. If the work does not start after all, or this is cancelled, call
    /// [`withdraw`](Self::withdraw).
    pub async fn start(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        {
            // An earlier start of this run may have been withdrawn.
            let mut state = self.state();
            state.own = None;
            state.ended = None;
            state.end_progress = Progress::Unwritten;
        }
        // In this order, so that saying what it does cannot take the room that was found.
        let prepare = Box::pin(async {
            if self.listed_as().is_none() || self.enclosed.is_some() {
                self.write_work_marker(client, runner).await?;
            }
            self.make_room(client, runner).await
        });
        let read = self.read(client, LockState::Own(runner.token.get()));
        let (facts, mut entry, prepared) = join3(read, self.read_entry(client), prepare).await;
        let facts = facts?;
        self.state().are_pauses_hidden = facts.are_pauses_hidden;
        self.state().old_alias.clone_from(&facts.old_alias);
        if let Some(warning) = self.pause_warning() {
            tracing::warn!(target: "leasehold::job", "{warning}");
        }
        let refusal = match self.decide(client, &facts) {
            Next::Skip(refusal) => Some(refusal),
            next => {
                prepared?;
                Box::pin(self.store_start(client, runner, (facts, next), &mut entry, is_held)).await?
            }
        };
        if let Some(refusal) = refusal {
            self.remove_work_marker(client).await;
            // Its scheduler stands by instead.
            let is_left = matches!(refusal, Refusal::Postponed) && self.is_scheduled();
            return Ok(Some(if is_left { Refusal::GaveUp(GiveUp::OutOfTime) } else { refusal }));
        }
        if let Some(entry) = entry {
            Box::pin(self.list_start(client, runner, entry)).await?;
        }
        Ok(None)
    }

    /// Returns a warning if [`start`](Self::start) could not tell whether the job is paused.
    pub fn pause_warning(&self) -> Option<String> {
        let cause =
            "the store does not let this user read them; leasehold doctor shows the missing permissions";
        let are_hidden = self.state().are_pauses_hidden;
        are_hidden.then(|| format!("{} ignores pauses: {cause}", self.name()))
    }

    /// Withdraws whatever [`start`](Self::start) may have stored, because the work has not begun.
    pub async fn withdraw(&self, client: &Leasehold, retry_for: Duration) -> Option<Warning> {
        // Nobody waits for this: the store may be down.
        self.remove_work_marker(client).now_or_never();
        self.note_end(client, AttemptEnd::Stopped);
        let patience = self.patience(client, retry_for);
        let (warning, unstored) = join(self.marker.withdraw(patience), self.store_end(patience)).await;
        warning.or(unstored)
    }

    /// Stores that the lease now lasts until the time limit. If the attempt leaves no ending, it has then failed at that
    /// limit, and has not died. This is for a holder that cannot store its ending at the limit itself.
    pub async fn expect_limit(&self, client: &Leasehold) -> Result<()> {
        let own = self.state().own.clone();
        let Some((own, (series, lasting))) = own.zip(self.series(client)?) else { return Ok(()) };
        let text = AttemptText { reaches_limit: true, ..own };
        series.put(&text, lasting, self.patience(client, Duration::ZERO), || false).await.map(drop)
    }

    /// Takes `entry` if it has also noted the start in the list of jobs.
    async fn store_start(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        (mut facts, mut next): (Facts, Next),
        entry: &mut Option<Entry>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        let count = loop {
            match next {
                Next::Claim(count) => break count,
                Next::Skip(refusal) => return Ok(Some(refusal)),
                Next::Wait(_) | Next::Pass { .. } => return Ok(Some(Refusal::Postponed)),
                Next::Close(attempt, end) => {
                    let closed = self.close(client, *attempt, end, runner.retry_for).await?;
                    if closed.text.end == Some(AttemptEnd::Succeeded) {
                        return Ok(Some(Refusal::Done(closed.marker)));
                    }
                    facts.attempts.push(closed);
                    next = self.decide(client, &facts);
                }
            }
        };
        if self.settings.marks_after(OnceAfter::Start) {
            return self.mark_started(client, runner, is_held).await;
        }
        self.store_attempt(client, runner, (facts, count), entry, is_held).await.map(|()| None)
    }

    async fn store_attempt(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        (facts, count): (Facts, Count),
        entry: &mut Option<Entry>,
        is_held: impl Fn() -> bool,
    ) -> Result<()> {
        let Some((series, lasting)) = self.series(client)?.filter(|_| self.settings.recovery.is_some())
        else {
            return Ok(());
        };
        let Some(own) = self.adopt(runner, count) else { return Ok(()) };
        let outdated = Series::outdated(facts.attempts, own.token);
        if client.has_marker_transactions() {
            let listed = entry.clone().filter(|known| self.is_listed_as_known(known));
            let listed = listed.map(|known| self.start_in_list(client, runner, known)).transpose()?.flatten();
            let mut transaction = listed.as_ref().map(entry::Write::to_transaction).unwrap_or_default();
            transaction.markers.push(series.marker(&own, lasting));
            transaction.removals.extend(outdated.iter().cloned());
            match transaction.commit(client).await {
                Some(Ok(_)) => {
                    entry.take_if(|_| listed.is_some());
                    return Ok(());
                }
                Some(Err(error)) if may_pass(&error) && (runner.retry_for.is_zero() || !is_held()) => {
                    return Err(error);
                }
                Some(Err(error)) => (self.on_retry)(&error),
                None => {}
            }
        }
        series.put(&own, lasting, self.patience(client, runner.retry_for), is_held).await?;
        series.remove(outdated);
        Ok(())
    }

    /// Stores and records the ending of an attempt that has left none. Returns the ending that stands, which is the
    /// attempt's own if that has arrived first.
    async fn close(
        &self,
        client: &Leasehold,
        mut attempt: StoredAttempt,
        end: AttemptEnd,
        retry_for: Duration,
    ) -> Result<StoredAttempt> {
        let started_ago = std::mem::take(&mut attempt.marker.age);
        attempt.text.end = Some(end);
        let Some((series, lasting)) = self.series(client)? else { return Ok(attempt) };
        if let Some(first) =
            series.put(&attempt.text, lasting, self.patience(client, retry_for), || true).await?
        {
            return Ok(first);
        }
        let AttemptText { token, count, holder, .. } = &attempt.text;
        let text = RecordText {
            token: Some(*token),
            started_at: utc(client.clock().wall_micros().saturating_sub(micros(started_ago))),
            ..RecordText::ended(if end == AttemptEnd::Vanished { Outcome::Vanished } else { Outcome::AtMost })
        };
        let text = self.with_attempt(text, *count, end);
        if let Err(error) = self.record_of(client, &owner_of(holder), text).write().await {
            tracing::debug!(target: "leasehold::job", %error, "cannot record the run that has left no ending");
        }
        Ok(attempt)
    }

    /// Writes the marker of a job that must never start twice.
    async fn mark_started(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        is_held: impl Fn() -> bool,
    ) -> Result<Option<Refusal>> {
        let Some(marker) = self.slot_marker(client, runner, None)? else { return Ok(None) };
        let own = Some(runner.token).filter(|_| self.enclosed.is_none());
        Ok(
            match self
                .marker
                .write(marker, ready(None), self.patience(client, runner.retry_for), |_| is_held())
                .await?
            {
                Some(Warning::RanTwice(other)) if !markers::is_start_of(&other, own) => {
                    Some(Refusal::Done(*other))
                }
                _ => None,
            },
        )
    }

    /// Fails if the marker that follows the work could not be stored.
    async fn make_room(&self, client: &Leasehold, runner: Runner<'_>) -> Result<()> {
        if !self.settings.marks_after(OnceAfter::Success) {
            return Ok(());
        }
        let Some(marker) = self.slot_marker(client, runner, None)? else { return Ok(()) };
        marker::make_room(client, marker).await
    }

    async fn read_entry(&self, client: &Leasehold) -> Option<Entry> {
        self.listed_as()?;
        entry::try_read(client, self.name()).await.ok()
    }

    /// Notes the start in the list of jobs. The record repeats a refused registration, and reports its failure.
    async fn list_start(&self, client: &Leasehold, runner: Runner<'_>, known: Entry) -> Result<()> {
        let Some(settings) = self.listed_as() else { return Ok(()) };
        if known.counts(settings) != Counts::Fully {
            return if self.enclosed.is_some() {
                Ok(())
            } else {
                self.write_work_marker(client, runner).await
            };
        }
        let change = known.new_definition(settings);
        let Some(write) = self.start_in_list(client, runner, known)? else { return Ok(()) };
        let write = write.send(client);
        let Some(definition) = change else {
            // The work does not wait for the time of its start alone, which goes on in the background.
            drop(write.now_or_never());
            return Ok(());
        };
        drop(write.await);
        self.state().start_warning = definition.zone_warning();
        Ok(())
    }

    /// Returns whether the list needs only the fact of this start.
    fn is_listed_as_known(&self, known: &Entry) -> bool {
        self.listed_as()
            .is_some_and(|job| known.counts(job) == Counts::Fully && known.new_definition(job).is_none())
    }

    /// Returns the write that notes the start of a run that counts fully.
    fn start_in_list(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        known: Entry,
    ) -> Result<Option<entry::Write>> {
        let Some(settings) = self.listed_as() else { return Ok(None) };
        let run = match &self.enclosed {
            Some(enclosed) => enclosed.outer.clone(),
            None => self.running_work(runner.token),
        };
        let facts = known.on_start(settings, &runner.owner.host, run);
        let name = Names::new(client, self.name())?;
        Ok(Some(entry::Write { name, by: runner.owner.id(), known, facts }))
    }

    async fn write_work_marker(&self, client: &Leasehold, runner: Runner<'_>) -> Result<()> {
        let (Some(run), Ok(lock)) =
            (self.running_work(runner.token).filter(|_| self.states_work()), self.target.full_lock(client))
        else {
            return Ok(());
        };
        let marker = WorkMarker::new(lock, run.token);
        self.state().work_marker = Some(marker.clone());
        marker.write(client, RunningWork { by: runner.owner.id(), ..run }).await
    }

    pub(super) async fn remove_work_marker(&self, client: &Leasehold) {
        let marker = self.state().work_marker.take();
        if let Some(marker) = marker {
            marker.remove(client).await;
        }
    }
}

/// Returns the owner that has the id `host/pid/tag`.
pub(super) fn owner_of(id: &str) -> Owner {
    let mut parts = id.splitn(3, '/').skip(1);
    let pid = parts.next().and_then(|pid| pid.parse().ok()).unwrap_or_default();
    let tag = parts.next().unwrap_or_default().to_owned();
    Owner { host: host_of(id).to_owned(), pid, tag, ..Owner::default() }
}
