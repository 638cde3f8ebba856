//! Repeats a change to a marker until the store has acknowledged it.

use leasehold_core::{Error, Result};

use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::engine::options::STORE_BACKOFF;

/// Sends `request` until it succeeds. After each error that may pass, `retry` decides whether to try again.
pub(crate) async fn persist<T: Send + 'static>(
    client: &Leasehold,
    request: impl AsyncLedger<T> + Clone,
    retry: &mut impl FnMut(&Error) -> bool,
) -> Result<T> {
    let mut backoff = STORE_BACKOFF;
    loop {
        let error = match client.with_ledger(request.clone()).await {
            Err(error) if error.is_retryable() || error.outcome_unknown() => error,
            result => return result,
        };
        if client.client.pause(backoff.next_delay()).await.is_err() || !retry(&error) {
            return Err(error);
        }
    }
}
