//! Repeats a change to a marker for a limited time.

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{BootTime, Code, Error, Marker, MarkerOutcome, Op, Result, StoreError, StoreErrorKind};

use crate::client::Leasehold;
use crate::config::exact;
use crate::markers::{self, Put};

/// Is told of each failed request that is repeated.
pub(crate) type RetryListener = dyn Fn(&Error) + Send + Sync;

/// For how long failed requests are repeated.
#[derive(Clone, Copy)]
pub(crate) struct RetryBudget<'a> {
    pub(crate) client: &'a Leasehold,
    /// With zero, each request is sent once and has only its own timeout.
    pub(crate) time: Duration,
    pub(crate) on_retry: &'a RetryListener,
}

/// The failed requests of one change.
pub(crate) struct Retries<'a> {
    budget: RetryBudget<'a>,
    until: BootTime,
    last_error: Option<Error>,
    /// Whether one of them may have taken effect.
    pub(crate) was_unknown: bool,
}

impl<'a> RetryBudget<'a> {
    pub(crate) fn retries(self) -> Retries<'a> {
        let until = self.client.clock().now().after(self.time);
        Retries { budget: self, until, last_error: None, was_unknown: false }
    }

    /// Runs `change`, or returns the limit that it exceeded. However short the time, the first request gets the client's
    /// whole timeout. The limit also waits for a backlog of markers that the store is working off.
    pub(crate) async fn within<T>(self, change: impl Future<Output = T>) -> Result<T, Duration> {
        if self.time.is_zero() {
            return Ok(change.await);
        }
        let client = &self.client.client;
        let limit = self.time.max(client.shared.timeout);
        let time_out = async {
            let mut left = limit;
            while !left.is_zero() {
                client.sleep(left).await?;
                let moved_at = client.shared.backlog_moved_at.load(Ordering::Relaxed);
                let ends =
                    (moved_at > 0).then(|| BootTime::from_nanos(moved_at).after(client.shared.timeout));
                left = ends.map_or(Duration::ZERO, |ends| ends.since(client.clock().now()));
            }
            Ok::<_, Error>(())
        };
        match select(pin!(change), pin!(time_out)).await {
            Either::Left((done, _)) => Ok(done),
            Either::Right((Ok(()), _)) => Err(limit),
            // The client is closed, which the change reports.
            Either::Right((Err(_), change)) => Ok(change.await),
        }
    }

    /// Stores a marker. It tries again only while `may_retry`.
    pub(crate) async fn put(self, marker: Marker, may_retry: impl Fn() -> bool) -> Result<MarkerOutcome> {
        let mut retries = self.retries();
        let mut retry = |error: &Error| retries.allow(error) && may_retry();
        let put = self.within(Box::pin(markers::persist(self.client, Put(marker), &mut retry))).await;
        put.unwrap_or_else(|limit| Err(retries.timed_out(limit)))
    }
}

impl Retries<'_> {
    /// Notes a failure, and returns whether there is time for another request.
    pub(crate) fn allow(&mut self, error: &Error) -> bool {
        (self.budget.on_retry)(error);
        self.was_unknown |= error.outcome_unknown();
        self.last_error = Some(error.clone());
        self.budget.client.clock().now() < self.until
    }

    pub(crate) fn timed_out(&self, limit: Duration) -> Error {
        let reason = match &self.last_error {
            Some(Error::Store(error)) => error.message.clone(),
            Some(error) => error.to_string(),
            None => "no response".to_owned(),
        };
        let error = ledger_error(self.budget.client, self.last_error.as_ref());
        error.with_message(format!("{reason}; gave up after {}", exact(limit))).unknown().into()
    }
}

/// Starts the error for a change that was given up. It is an outage, unless its `cause` is an unrecognized error.
pub(crate) fn ledger_error(client: &Leasehold, cause: Option<&Error>) -> StoreError {
    match cause {
        Some(Error::Store(cause)) if cause.code == Code::UNRECOGNIZED => {
            let mut error = StoreError::new(cause.kind, Op::Ledger, client.store()).code(cause.code);
            error.detail.clone_from(&cause.detail);
            error
        }
        _ => StoreError::new(StoreErrorKind::Unavailable, Op::Ledger, client.store()),
    }
}

pub(crate) fn is_full(error: &Error) -> bool {
    matches!(error, Error::Store(error) if error.kind == StoreErrorKind::Full)
}

/// Returns whether an error may pass.
pub(crate) fn may_pass(error: &Error) -> bool {
    error.is_retryable() || error.outcome_unknown()
}
