//! Fails a store request as an outage if the store is silent at its deadline.

use std::time::Duration;

use leasehold::config::{Wait, exact};
use leasehold::{BootTime, Clock, Op, Result, Scheme, StoreError, StoreErrorKind};
use leasehold_query::format::humanize;

use crate::context::store_activity::{SILENT_AFTER, bounded, last_outage};
use crate::runner::plan::Plan;

/// Lets the library's own deadline expire first, because its error is more specific.
const MARGIN: Duration = Duration::from_millis(200);

/// Runs `work`, and fails as an outage if the store is silent once `limit` has passed since `start`.
pub(crate) async fn within<T>(
    plan: &Plan,
    start: BootTime,
    limit: Duration,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let timeout = plan.store.timeout.value;
    let silent_after = SILENT_AFTER.min(timeout);
    // A login program may have used up the limit before the store was asked anything.
    let deadline = start.after(limit).max(Clock::system().now().after(silent_after));
    if let Some(done) = bounded(deadline.after(MARGIN), silent_after, work).await {
        return done;
    }
    let (message, help) = if limit == timeout {
        (format!("no response in {}", exact(timeout)), "raise --timeout to wait longer for a response")
    } else {
        let waited = humanize(Clock::system().now().since(start));
        (
            format!("no response when the wait ended, after {waited}"),
            "raise --wait to outlast a longer outage",
        )
    };
    let error = StoreError::new(StoreErrorKind::Unavailable, Op::Claim, &plan.store).about(&plan.name);
    Err(last_outage().unwrap_or_else(|| error.with_message(message).help(help).into()))
}

/// Runs `work`, and fails as an outage if the store is silent at the end of a wait that began at `start`.
pub(crate) async fn within_wait<T>(
    plan: &Plan,
    start: BootTime,
    wait: Option<Wait>,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    match wait {
        Some(Wait::For(wait)) => within(plan, start, wait.max(SILENT_AFTER), work).await,
        Some(Wait::Forever) | None => work.await,
    }
}

/// Like [`within_wait`], for opening the store. Only SQLite is contacted then. Other stores wait for a login program at
/// most, which has a limit of its own and is never an outage.
pub(crate) async fn opening<T>(
    plan: &Plan,
    start: BootTime,
    wait: Option<Wait>,
    open: impl Future<Output = Result<T>>,
) -> Result<T> {
    within_wait(plan, start, wait.filter(|_| plan.store.url.scheme == Scheme::Sqlite), open).await
}
