//! Fails a store request as an outage if the store is silent at its deadline.

use std::pin::pin;
use std::time::Duration;

use leasehold::config::{Wait, exact};
use leasehold::{BootTime, Clock, Leasehold, Op, Result, Scheme, StoreError, StoreErrorKind, bindings};
use leasehold_query::format::humanize;

use crate::context::store_activity::{SILENT_AFTER, bounded, last_outage};
use crate::runner::plan::Plan;

/// Lets the library's own deadline expire first, because its error is more specific.
const MARGIN: Duration = Duration::from_millis(200);

/// Runs `work`, and fails as an outage if the store is silent once the timeout has passed since `start`. A store that
/// asks for more time, as for a server that is waking up, gets it.
pub(crate) async fn within_timeout<T>(
    plan: &Plan,
    client: &Leasehold,
    start: BootTime,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    within(plan, start, plan.store.timeout.value, || bindings::extra_time(client), work).await
}

/// Runs `work`, and fails as an outage if the store is silent once `limit` and `extra_time` have passed since `start`.
async fn within<T>(
    plan: &Plan,
    start: BootTime,
    limit: Duration,
    extra_time: impl Fn() -> Duration,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let timeout = plan.store.timeout.value;
    let silent_after = SILENT_AFTER.min(timeout);
    // A login program may have used up the limit before the store was asked anything.
    let deadline = start.after(limit).max(Clock::system().now().after(silent_after));
    let deadline = deadline.after(MARGIN);
    let mut work = pin!(work);
    if let Some(done) = bounded(deadline, silent_after, &mut work).await {
        return done;
    }
    let extra_time = extra_time();
    if !extra_time.is_zero()
        && let Some(done) = bounded(deadline.after(extra_time), silent_after, work).await
    {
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
        Some(Wait::For(wait)) => within(plan, start, wait.max(SILENT_AFTER), || Duration::ZERO, work).await,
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
