//! Acquires the lease of a plan. Retries through outages while waiting, and reports "busy" only with
//! evidence.

pub(crate) mod request;

use std::time::Duration;

use leasehold::config::{Origin, StoreDown, Wait};
use leasehold::{BootTime, Busy, Clock, Entry, Error, Leasehold, Result};

use self::request::{LockRequest, PreparedLocks};
use crate::context::connect::is_down;
use crate::context::leases::Leases;
use crate::context::store_activity;
use crate::runner::plan::Plan;
use crate::runner::store_timeout;

/// The delay before the lock is requested again.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long to retry a lock that only waiters block. A dead waiter's queue entry lasts 2 s, and a grant to it
/// at most as long.
const HOLDERLESS_RETRY: Duration = Duration::from_secs(5);
/// Maximum lifetime of a grant to a waiter before its first renewal.
const SHORT_GRANT: Duration = Duration::from_secs(2);

/// Acquires the lease of a plan: with one attempt, or in the queue for `wait`.
pub(crate) async fn acquire_within(client: &Leasehold, plan: &Plan, wait: Option<Wait>) -> Result<Leases> {
    let locks = LockRequest::of(plan).prepare(client)?;
    match wait {
        None => without_wait(client, plan, &locks).await,
        Some(timeout) => {
            let waiting = with_wait(client, plan, &locks, timeout);
            store_timeout::within_wait(plan, client.clock().now(), wait, waiting).await
        }
    }
}

/// Returns the rest of a wait after `elapsed`.
pub(crate) fn remaining(wait: Wait, elapsed: Duration) -> Wait {
    match wait {
        Wait::For(timeout) => Wait::For(timeout.saturating_sub(elapsed)),
        Wait::Forever => Wait::Forever,
    }
}

/// Repeats a request for the rest of a wait that began at `start`, while the server has no connection for it.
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

/// Takes the lock if it is free. A refusal caused only by waiters is retried: they either become holders or are dead.
async fn without_wait(client: &Leasehold, plan: &Plan, locks: &PreparedLocks) -> Result<Leases> {
    let (clock, timeout) = (client.clock(), plan.store.timeout.value);
    let mut first_refusal = None;
    loop {
        // The library retries an unresponsive store, which would cost a second timeout.
        let busy = match store_timeout::within(plan, clock.now(), timeout, locks.attempt()).await {
            Err(Error::Busy(busy)) if !has_cause(&busy) || may_be_unclaimed(&busy) => busy,
            result => return result,
        };
        let inspect =
            store_timeout::within(plan, clock.now(), timeout, client.inspect(plan.short_name(&busy.name)));
        // The store's refusal stands. Reporting an outage would let `--store-down run` start beside the holder.
        let Ok(snapshot) = inspect.await else { return Err(Error::Busy(busy)) };
        let busy = Box::new(Busy::from_snapshot(&snapshot, busy.ahead, client.owner()));
        // A third-party holder has no token, so it appears in the snapshot only.
        if snapshot.closed.is_some() || !snapshot.holders.iter().all(is_unclaimed) {
            return Err(Error::Busy(busy));
        }
        let waited = clock.now().since(*first_refusal.get_or_insert_with(|| clock.now()));
        if waited >= HOLDERLESS_RETRY {
            return Err(Error::TimedOut { waited, busy });
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn with_wait(client: &Leasehold, plan: &Plan, locks: &PreparedLocks, wait: Wait) -> Result<Leases> {
    let clock = client.clock();
    let start = clock.now();
    let left = || remaining(wait, clock.now().since(start));
    loop {
        match locks.acquire_within(left()).await {
            Err(error) if error.is_server_full() || (is_down(&error) && rides_out_outages(plan)) => {
                tokio::time::sleep(RETRY_DELAY).await;
                if left() == Wait::For(Duration::ZERO) {
                    return Err(error);
                }
            }
            Err(Error::TimedOut { waited, busy }) if !has_cause(&busy) => {
                // The store may have gone silent during the wait. Then the outcome is an outage, not "busy".
                let snapshot = client.inspect(plan.short_name(&busy.name)).await?;
                let busy = Box::new(Busy::from_snapshot(&snapshot, busy.ahead, client.owner()));
                return Err(Error::TimedOut { waited, busy });
            }
            result => return result,
        }
    }
}

/// Whether a waiter keeps trying during an outage. A store that never answered fails after the timeout, and `lead`
/// has a retry loop of its own.
fn rides_out_outages(plan: &Plan) -> bool {
    let has_policy = plan.store.timeout.origin != Origin::Default || plan.store_down != StoreDown::Fail;
    !has_policy && !plan.is_leader && store_activity::has_responded()
}

/// Whether a holder is a waiter that was granted the lock and has not renewed it yet. It may be dead.
pub(crate) fn is_unclaimed(holder: &Entry) -> bool {
    holder.age < SHORT_GRANT && holder.left <= SHORT_GRANT && holder.left < holder.ttl / 2
}

fn may_be_unclaimed(busy: &Busy) -> bool {
    busy.holder.as_ref().is_some_and(|holder| holder.held < SHORT_GRANT && holder.left <= SHORT_GRANT)
}

fn has_cause(busy: &Busy) -> bool {
    busy.holder.is_some() || busy.closed.is_some()
}
