//! Retries store requests: backs off when the store fails or wakes a waiter needlessly, and decides when to
//! give up.

use std::time::Duration;

use leasehold_core::{BootTime, Cursor, Error, LockName, Op, Result};

use crate::engine::Engine;
use crate::engine::options::STORE_BACKOFF;

/// A wait shorter than this counts as an immediate wake-up.
const NO_WAIT: Duration = Duration::from_millis(1);
/// Maximum consecutive immediate wake-ups before the loop backs off. A few are normal on a busy lock.
const MAX_IMMEDIATE_WAKEUPS: u32 = 16;

/// The backoff state of one operation.
#[derive(Debug, Default)]
pub(crate) struct Retry {
    failing_since: Option<BootTime>,
    retries: u32,
    /// The number of consecutive immediate wake-ups.
    immediate_wakeups: u32,
}

impl Retry {
    /// Creates a backoff whose timeout counts from `requested_at`, not from the first failure.
    pub(crate) fn since(requested_at: BootTime) -> Self {
        Self { failing_since: Some(requested_at), ..Self::default() }
    }

    /// Resets the backoff after a successful response.
    pub(crate) fn reset(&mut self) {
        *self = Self { immediate_wakeups: self.immediate_wakeups, ..Self::default() };
    }

    /// Returns whether to give up: the store has been failing for the whole timeout, or the error is
    /// permanent. Until then, a request with an unknown outcome is retried with the same id.
    pub(crate) fn should_give_up(&mut self, engine: &Engine, error: &Error) -> bool {
        if !error.outcome_unknown() {
            // The store's clock may have stepped, which makes claims look late. Discard the estimate.
            engine.claims.record_server_time(None);
        }
        let now = engine.clock.now();
        let since = *self.failing_since.get_or_insert(now);
        let timed_out = now.since(since) >= engine.settings.timeout;
        timed_out || !(error.is_retryable() || error.outcome_unknown())
    }

    /// Returns the delay before the next attempt, and doubles it for the one after.
    pub(crate) fn next_delay(&mut self) -> Duration {
        let delay = STORE_BACKOFF.delay(self.retries);
        self.retries += 1;
        delay
    }

    /// Sleeps until the next attempt.
    pub(crate) async fn pause(&mut self, engine: &Engine) {
        let now = engine.clock.now();
        let next = now.after(self.next_delay());
        // Make the last attempt at the timeout, not a whole delay after it.
        let last =
            self.failing_since.map(|since| since.after(engine.settings.timeout)).filter(|last| *last > now);
        engine.clock.sleep_until(last.map_or(next, |last| last.min(next))).await;
    }

    /// Waits until the claim's status may have changed, or until `until`. Returns `true` if `until` came
    /// first.
    pub(crate) async fn wait_for_change(
        &mut self,
        engine: &Engine,
        name: &LockName,
        since: &Cursor,
        until: BootTime,
    ) -> bool {
        let started = engine.clock.now();
        let changed = tokio::select! {
            changed = engine.store.changed(name, since) => changed,
            () = engine.clock.sleep_until(until) => return true,
        };
        match changed {
            Ok(()) if engine.clock.now().since(started) >= NO_WAIT => {
                (self.retries, self.immediate_wakeups) = (0, 0)
            }
            Ok(()) => {
                self.immediate_wakeups += 1;
                // Do not spin on a store that always reports a change.
                if self.immediate_wakeups > MAX_IMMEDIATE_WAKEUPS {
                    self.pause(engine).await;
                }
            }
            // If notifications fail, keep polling.
            Err(error) => {
                engine.report_request(Op::Wait, Some(name), started, Some(&error));
                self.pause(engine).await;
            }
        }
        false
    }
}

/// Sends an idempotent request, and retries it until it succeeds, fails permanently or the client's timeout ends.
pub(crate) async fn request<T, F: Future<Output = Result<T>>>(
    engine: &Engine,
    op: Op,
    name: Option<&LockName>,
    send: impl Fn() -> F,
) -> Result<T> {
    let (timeout, requested_at) = (engine.settings.timeout, engine.clock.now());
    let left = || timeout.saturating_sub(engine.clock.now().since(requested_at));
    let mut retry = Retry::since(requested_at);
    let mut previous = None;
    loop {
        let error = match engine.call(op, name, left(), send()).await {
            Err(error) => error,
            response => return response,
        };
        if retry.should_give_up(engine, &error) {
            // The last attempt may have been cut short by the deadline, so prefer the previous error.
            return Err(previous.filter(|_| left().is_zero()).unwrap_or(error));
        }
        retry.pause(engine).await;
        if left().is_zero() {
            return Err(error);
        }
        previous = Some(error);
    }
}

/// Waits for at most `timeout` until a lock may have changed since `cursor`. For callers that have no queue
/// entry.
pub(crate) async fn watch_lock(
    engine: &Engine,
    name: &LockName,
    cursor: &Cursor,
    timeout: Duration,
) -> Result<()> {
    let started = engine.clock.now();
    let changed = tokio::select! {
        changed = engine.store.changed(name, cursor) => changed,
        () = engine.clock.sleep_until(started.after(timeout)) => Ok(()),
    };
    if let Err(error) = &changed {
        engine.report_request(Op::Wait, Some(name), started, Some(error));
    }
    changed
}
