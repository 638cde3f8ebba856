//! Writes and withdraws the marker of a run.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{Either, OptionFuture, select};
use leasehold_core::{BootTime, Error, Marker, MarkerOutcome, Op, Result, StoreError, StoreErrorKind};

use super::room::is_full;
use super::{Attempt, Runner, Warning};
use crate::client::Leasehold;
use crate::config::{OnFail, OnceAfter, exact};
use crate::jobs::idempotent::stored::Stored;
use crate::jobs::series::End;
use crate::markers::{self, Put, SlotMarker, Stamp, Written};

impl Attempt {
    /// Writes the marker after a success under a valid lease, unless it was written at the start. The lease may run out
    /// during the retries: a late marker still stops the next run.
    pub async fn mark_done(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        remembered: Option<String>,
    ) -> Result<Option<Warning>> {
        if !self.marks_after(OnceAfter::Success) {
            return Ok(None);
        }
        let marked = self.write_with_result(client, runner, remembered);
        // The marker says that the slot is done, so the ending of the attempt may be missing.
        self.with_end(client, End::Succeeded, runner.retry_for, marked).await.0
    }

    /// Writes the marker, and leaves out a result for which the store has no room.
    async fn write_with_result(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        mut remembered: Option<String>,
    ) -> Result<Option<Warning>> {
        let mut refusal = None;
        loop {
            match (self.write_marker(client, runner, remembered.clone(), || true).await, remembered) {
                (Err(error), Some(text)) if is_full(&error) => {
                    remembered = Stored::shortened(&text);
                    refusal = Some(Warning::WithoutResult(error));
                }
                (written, _) => return Ok(written?.or(refusal)),
            }
        }
    }

    /// Returns whether a write of the marker has begun and not returned.
    pub(in crate::jobs) fn is_marking(&self) -> bool {
        self.state().is_writing
    }

    /// Repeats a write of the marker that was cancelled. That takes several requests if another period has its key.
    pub(in crate::jobs) async fn complete_marker(&self, client: &Leasehold, retry_for: Duration) {
        let marker = self.state().marker.clone();
        let Some(marker) = marker.filter(|_| self.is_marking()) else { return };
        let mut retries = Retries::new(self, client, retry_for);
        let write = Box::pin(markers::write(client, &marker, |error| retries.allow(error)));
        if !matches!(within(client, retry_for, write).await, Ok(Ok(_))) {
            tracing::warn!(target: "leasehold::job", "{} is done, but could not be marked as done", self.name);
        }
    }

    /// Returns whether a failure withdraws a marker.
    pub fn withdraws_after_failure(&self) -> bool {
        self.settings.on_fail == OnFail::Release && self.has_marker()
    }

    /// Stores the ending of the attempt, which is a failure unless another was [noted](Self::note_end). Withdraws the start
    /// marker, if the job may then be retried.
    pub async fn mark_failed(&self, client: &Leasehold, retry_for: Duration) -> Option<Warning> {
        let withdraw = self.withdraws_after_failure().then(|| self.remove_marker(client, retry_for));
        let (warning, unstored) =
            self.with_end(client, End::Failed, retry_for, OptionFuture::from(withdraw)).await;
        warning.flatten().or(unstored)
    }

    /// Withdraws whatever [`start`](Self::start) may have stored, because the work has not begun.
    pub async fn withdraw_marker(&self, client: &Leasehold, retry_for: Duration) -> Option<Warning> {
        // Nobody waits for this: the store may be down.
        self.withdraw_statement(client).now_or_never();
        let (warning, unstored) =
            self.with_end(client, End::Stopped, retry_for, self.remove_marker(client, retry_for)).await;
        warning.or(unstored)
    }

    /// Stores a marker other than the slot's, with the same retries.
    pub(super) async fn put(
        &self,
        client: &Leasehold,
        marker: Marker,
        retry_for: Duration,
        may_retry: impl Fn() -> bool,
    ) -> Result<MarkerOutcome> {
        let mut retries = Retries::new(self, client, retry_for);
        let mut retry = |error: &Error| retries.allow(error) && may_retry();
        let put =
            within(client, retry_for, Box::pin(markers::persist(client, Put(marker), &mut retry))).await;
        put.unwrap_or_else(|limit| Err(retries.timed_out(limit)))
    }

    async fn remove_marker(&self, client: &Leasehold, retry_for: Duration) -> Option<Warning> {
        let marker = self.state().marker.take()?;
        let mut retries = Retries::new(self, client, retry_for);
        let withdrawn = within(
            client,
            retry_for,
            Box::pin(markers::withdraw(client, &marker, |error| retries.allow(error))),
        )
        .await;
        let mut state = self.state();
        match withdrawn.unwrap_or_else(|limit| Err(retries.timed_out(limit))) {
            Ok(false) if state.is_writing => {
                Some(Warning::MayStayDone("the write was interrupted".to_owned()))
            }
            Ok(_) => {
                state.is_done = false;
                None
            }
            Err(error) => Some(Warning::MayStayDone(error.to_string())),
        }
    }

    pub(super) fn marker(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        remembered: Option<String>,
    ) -> Result<Option<SlotMarker>> {
        let (Some(once), Some(slot)) = (&self.settings.once, &self.slot) else { return Ok(None) };
        let is_from_start = once.after == OnceAfter::Start;
        let stamp = Stamp { by: runner.owner.id(), token: runner.token, is_from_start, remembered };
        let name = self.marker_name.within(client.namespace())?;
        Ok(Some(slot.marker(name, once.keep.unwrap_or_else(|| slot.keep()), stamp)))
    }

    pub(super) async fn write_marker(
        &self,
        client: &Leasehold,
        runner: Runner<'_>,
        remembered: Option<String>,
        may_retry: impl Fn() -> bool,
    ) -> Result<Option<Warning>> {
        let has_result = remembered.is_some();
        let Some(marker) = self.marker(client, runner, remembered)? else { return Ok(None) };
        {
            let mut state = self.state();
            state.marker = Some(marker.clone());
            state.is_writing = true;
        }
        let mut retries = Retries::new(self, client, runner.retry_for);
        let retry = |error: &Error| retries.allow(error) && may_retry() && !(has_result && is_full(error));
        let write = markers::write(client, &marker, retry);
        let written = within(client, runner.retry_for, Box::pin(write)).await;
        let written = written.unwrap_or_else(|limit| Err(retries.timed_out(limit)));
        let mut state = self.state();
        state.is_writing = false;
        state.is_done = written.is_ok();
        state.has_failed_to_mark = written.is_err();
        match written {
            Ok(Written::Made) => Ok(None),
            Ok(Written::WithoutAlias(error)) => Ok(Some(Warning::WithoutAlias(error))),
            Ok(Written::Already(existing)) => {
                state.marker = None;
                Ok(Some(Warning::RanTwice(existing)))
            }
            Err(error) => {
                state.marker.take_if(|_| !retries.was_unknown && !error.outcome_unknown());
                Err(error)
            }
        }
    }
}

/// The failed requests of one change to a marker.
struct Retries<'a> {
    attempt: &'a Attempt,
    client: &'a Leasehold,
    until: BootTime,
    last_error: Option<String>,
    /// Whether one of them may have taken effect.
    was_unknown: bool,
}

impl<'a> Retries<'a> {
    fn new(attempt: &'a Attempt, client: &'a Leasehold, time: Duration) -> Self {
        Self {
            attempt,
            client,
            until: client.clock().now().after(time),
            last_error: None,
            was_unknown: false,
        }
    }

    /// Notes a failure, and returns whether there is time for another request.
    fn allow(&mut self, error: &Error) -> bool {
        self.attempt.on_retry.0(error);
        self.was_unknown |= error.outcome_unknown();
        self.last_error =
            Some(if let Error::Store(error) = error { error.message.clone() } else { error.to_string() });
        self.client.clock().now() < self.until
    }

    fn timed_out(&self, limit: Duration) -> Error {
        let reason = self.last_error.as_deref().unwrap_or("no response");
        let error = StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, self.client.store());
        error.with_message(format!("{reason}; gave up after {}", exact(limit))).unknown().into()
    }
}

/// Runs `work`, or returns the limit that it exceeded. However short the time for retries, the first attempt gets the
/// client's whole timeout. Without retries, each request has only its own timeout.
async fn within<T>(
    client: &Leasehold,
    retry_for: Duration,
    work: impl Future<Output = T>,
) -> Result<T, Duration> {
    if retry_for.is_zero() {
        return Ok(work.await);
    }
    let limit = retry_for.max(client.client.shared.timeout);
    match select(pin!(work), pin!(client.client.sleep(limit))).await {
        Either::Left((done, _)) => Ok(done),
        Either::Right((Ok(()), _)) => Err(limit),
        // The client is closed, which the work reports.
        Either::Right((Err(_), work)) => Ok(work.await),
    }
}
