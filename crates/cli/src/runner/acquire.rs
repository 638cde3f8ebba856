//! Acquires the lease of a plan. The library has the rules for waiting, outages and refusals.

pub(crate) mod request;

use std::time::Duration;

use leasehold::config::Wait;
use leasehold::{BootTime, Clock, Leasehold, Result};

use self::request::LockRequest;
use crate::context::leases::Leases;
use crate::runner::plan::Plan;

/// The delay before a read is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Acquires the lease of a plan: with one attempt, or in the queue for `wait`.
pub(crate) async fn acquire_within(client: &Leasehold, plan: &Plan, wait: Option<Wait>) -> Result<Leases> {
    let locks = LockRequest::of(plan).prepare(client)?;
    match wait {
        None => locks.attempt().await,
        Some(wait) => locks.acquire_within(wait).await,
    }
}

/// Returns the rest of a wait after `elapsed`.
pub(crate) fn remaining(wait: Wait, elapsed: Duration) -> Wait {
    match wait {
        Wait::For(timeout) => Wait::For(timeout.saturating_sub(elapsed)),
        Wait::Forever => Wait::Forever,
    }
}

/// Repeats a read for the rest of a wait that began at `start`, while the server has no connection for it.
pub(crate) async fn retry_while_full<T, F: Future<Output = Result<T>>>(
    start: BootTime,
    wait: Option<Wait>,
    request: impl Fn() -> F,
) -> Result<T> {
    let has_time = |wait| remaining(wait, Clock::system().now().since(start)) != Wait::For(Duration::ZERO);
    loop {
        match request().await {
            Err(error) if error.is_server_full() && wait.is_some_and(has_time) => {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            result => return result,
        }
    }
}
