//! Acquires the lease of a plan. The library has the rules for waiting, outages and refusals.

pub(crate) mod request;

use std::time::Duration;

use leasehold::config::Wait;
use leasehold::{Leasehold, Result};

use self::request::LockRequest;
use crate::context::leases::Leases;
use crate::runner::plan::Plan;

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
