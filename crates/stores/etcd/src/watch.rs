//! Waits for a lock to change. An exclusive waiter watches its predecessor, and one watch per client delivers the
//! events for everything else.

mod predecessor;
pub(crate) mod stream;

use std::time::Duration;

use leasehold_core::{ClaimId, Verdict, WAITER_TTL, admit};

use crate::error::Result;
use crate::schema::keys::LockKeys;
use crate::schema::value::ClaimValue;
use crate::state::Context;
use crate::state::queue::{read_queue, read_queue_for_claim};
use crate::state::waiters::{Waiter, WaiterState};
use crate::watch::predecessor::follow;
use crate::watch::stream::{open_watch, start_watch};

/// The poll interval for holders and observers, as a fallback for the watch.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Waits until a claim may be admitted, or must be refreshed.
pub(crate) async fn wait_for_turn(cx: &Context, keys: &LockKeys, id: ClaimId) -> Result<()> {
    let Context { waiters, clock, .. } = cx;
    // The queue entry expires unless the caller resubmits its claim by then.
    let deadline = clock.now().after(WAITER_TTL);
    start_watch(cx);
    loop {
        match waiters.state(&keys.queue, id) {
            None | Some(WaiterState::Ready { .. }) => return Ok(()),
            Some(WaiterState::Stale { own, mode, predecessor, notify }) => {
                if let Some(predecessor) = predecessor
                    && let Ok(_permit) = waiters.followers.try_acquire()
                {
                    tokio::select! {
                        first = follow(&cx.conn, &predecessor) => if first? {
                            waiters.set_ready(&keys.queue, id, true);
                            return Ok(());
                        },
                        () = notify.notified() => continue,
                        () = clock.sleep_until(deadline) => return Ok(()),
                    }
                } else {
                    open_watch(cx).await?;
                }
                let view = read_queue(&cx.conn, keys).await?;
                let position_of = |key: &Vec<u8>| view.entries.iter().position(|entry| entry.key == *key);
                let ahead = match own.as_ref().map(position_of) {
                    None => view.entries.len(),
                    Some(Some(index)) => index,
                    Some(None) => return Ok(()),
                };
                if view.no_cooldown() && admit(&view.modes(ahead), mode) == Verdict::Admit {
                    waiters.set_ready(&keys.queue, id, ahead == 0);
                    return Ok(());
                }
                waiters.register(&keys.queue, id, Waiter::new(&view, own, ahead, mode));
            }
            Some(WaiterState::Waiting(notify)) => {
                tokio::select! {
                    () = notify.notified() => {}
                    () = clock.sleep_until(deadline) => return Ok(()),
                }
            }
        }
    }
}

/// Waits until a claim no longer holds the lock.
pub(crate) async fn wait_for_end(cx: &Context, keys: &LockKeys, id: ClaimId) -> Result<()> {
    let waiters = &cx.waiters;
    let own = keys.for_claim(id);
    open_watch(cx).await?;
    let subscription = waiters.subscribe(&own.key);
    loop {
        let view = read_queue_for_claim(&cx.conn, keys, &own).await?;
        if !view.find_claim(&own, id)?.is_some_and(|(_, _, value)| ClaimValue::is_granted(value)) {
            return Ok(());
        }
        subscription.notified(POLL_INTERVAL).await;
    }
}

/// Waits until the lock's state differs from `version`.
pub(crate) async fn wait_for_change(cx: &Context, keys: &LockKeys, version: u64) -> Result<()> {
    let waiters = &cx.waiters;
    waiters.watch_puts();
    open_watch(cx).await?;
    let subscription = waiters.subscribe(&keys.queue);
    while read_queue(&cx.conn, keys).await?.version() == version {
        subscription.notified(POLL_INTERVAL).await;
    }
    Ok(())
}
