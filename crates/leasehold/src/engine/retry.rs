//! Retries store requests: backs off when the store fails or wakes a waiter needlessly, and decides when to
//! give up.

use std::time::Duration;

use leasehold_core::{BootTime, Cursor, Error, LockName, Op, Result};

use crate::engine::Engine;
use crate::engine::options::STORE_BACKOFF;

/// A wait shorter than this counts as an immediate wake-up.
const NO_WAIT: Duration = Duration::from_millis(1);
/// Maximum consecutive immediate wake-ups before the loop backs off. A few are normal on a busy lock.
const MOST_HASTY: u32 = 16;

/// The backoff state of one operation.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    failing_since: Option<BootTime>,
    pauses: u32,
    /// The number of consecutive immediate wake-ups.
    hasty: u32,
}

impl Patience {
    /// Creates a backoff whose timeout counts from `asked`, not from the first failure.
    pub(crate) fn since(asked: BootTime) -> Self {
        Self { failing_since: Some(asked), ..Self::default() }
    }

    /// Resets the backoff after a successful response.
    pub(crate) fn restore(&mut self) {
        *self = Self { hasty: self.hasty, ..Self::default() };
    }

    /// Returns whether to give up: the store has been failing for the whole timeout, or the error is
    /// permanent. Until then, a request with an unknown outcome is retried with the same id.
    pub(crate) fn ends(&mut self, engine: &Engine, error: &Error) -> bool {
        if !error.outcome_unknown() {
            // The store's clock may have stepped, which makes claims look late. Discard the estimate.
            engine.tick(None);
        }
        let now = engine.clock.now();
        let since = *self.failing_since.get_or_insert(now);
        let silent = now.since(since) >= engine.settings.timeout;
        silent || !(error.is_retryable() || error.outcome_unknown())
    }

    /// Returns the delay before the next attempt, and doubles it for the one after.
    pub(crate) fn next(&mut self) -> Duration {
        let delay = STORE_BACKOFF.delay(self.pauses);
        self.pauses += 1;
        delay
    }

    /// Sleeps until the next attempt.
    pub(crate) async fn pause(&mut self, engine: &Engine) {
        let now = engine.clock.now();
        let next = now.after(self.next());
        // Make the last attempt at the timeout, not a whole delay after it.
        let last =
            self.failing_since.map(|since| since.after(engine.settings.timeout)).filter(|last| *last > now);
        engine.clock.sleep_until(last.map_or(next, |last| last.min(next))).await;
    }

    /// Waits until the claim's status may have changed, or until `until`. Returns `true` if `until` came
    /// first.
    pub(crate) async fn listen(
        &mut self,
        engine: &Engine,
        name: &LockName,
        since: &Cursor,
        until: BootTime,
    ) -> bool {
        let started = engine.clock.now();
        let heard = tokio::select! {
            heard = engine.store.changed(name, since) => heard,
            () = engine.clock.sleep_until(until) => return true,
        };
        match heard {
            Ok(()) if engine.clock.now().since(started) >= NO_WAIT => (self.pauses, self.hasty) = (0, 0),
            Ok(()) => {
                self.hasty += 1;
                // Do not spin on a store that always reports a change.
                if self.hasty > MOST_HASTY {
                    self.pause(engine).await;
                }
            }
            // If notifications fail, keep polling.
            Err(error) => {
                engine.asked(Op::Wait, Some(name), started, Some(&error));
                self.pause(engine).await;
            }
        }
        false
    }
}

/// Sends an idempotent request, and retries it until it succeeds, fails permanently or the client's timeout ends.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(
    engine: &Engine,
    op: Op,
    name: Option<&LockName>,
    request: impl Fn() -> F,
) -> Result<T> {
    let (timeout, asked) = (engine.settings.timeout, engine.clock.now());
    let left = || timeout.saturating_sub(engine.clock.now().since(asked));
    let mut patience = Patience::since(asked);
    let mut previous = None;
    loop {
        let error = match engine.call(op, name, left(), request()).await {
            Err(error) => error,
            answer => return answer,
        };
        if patience.ends(engine, &error) {
            // The last attempt may have been cut short by the deadline, so prefer the previous error.
            return Err(previous.filter(|_| left().is_zero()).unwrap_or(error));
        }
        patience.pause(engine).await;
        if left().is_zero() {
            return Err(error);
        }
        previous = Some(error);
    }
}

/// Waits for at most `most` until a lock may have changed since `cursor`. For callers that have no queue
/// entry.
pub(crate) async fn watch(engine: &Engine, name: &LockName, cursor: &Cursor, most: Duration) -> Result<()> {
    let started = engine.clock.now();
    let heard = tokio::select! {
        heard = engine.store.changed(name, cursor) => heard,
        () = engine.clock.sleep_until(started.after(most)) => Ok(()),
    };
    if let Err(error) = &heard {
        engine.asked(Op::Wait, Some(name), started, Some(error));
    }
    heard
}
