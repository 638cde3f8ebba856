//! Closes a client: finishes its releases and reports the locks that may remain. Leases that are still held
//! are no longer renewed, so their holders are warned, and notified when they expire.

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::select;
use leasehold_core::store_support::may_remain;
use leasehold_core::{LostReason, Op, Result, fault};
use tokio::sync::mpsc::UnboundedReceiver;

use super::command::Command;
use crate::engine::context::Engine;
use crate::engine::context::watchdog::Key;
use crate::engine::errors;
use crate::engine::ops::{release, sweep};
use crate::engine::state::LeaseInner;

/// The minimum time for cleanup, whatever the timeout, so that releases still reach a slow server.
const MIN_CLEANUP: Duration = Duration::from_secs(1);
/// The extra time for closing connections.
const DISCONNECT: Duration = Duration::from_millis(250);

/// Fails every wait, refuses new ones, and releases the leases that no caller has received. Renewals go on.
pub(crate) async fn stop_acquiring(engine: &Rc<Engine>) {
    engine.refuse_waiters(errors::client_closed());
    // First attempts now go to their drivers, which withdraw them.
    engine.first_attempts.idle().await;
    // No handoff can happen any more, so this also takes those that a caller has retracted too late for its command.
    for lease in engine.watchdog.unfinished() {
        if lease.retract() || !lease.is_received() {
            release::undelivered(engine, lease);
        }
    }
}

/// Waits for the store to acknowledge the pending releases, for up to the client's timeout.
pub(crate) async fn flush(engine: &Engine) {
    engine.clock.within(engine.shared.timeout.max(MIN_CLEANUP), engine.cleanup.idle()).await;
}

/// Stops renewing a lease that can still be released, and warns its holder.
pub(crate) fn let_expire(engine: &Engine, lease: &LeaseInner) {
    if engine.watchdog.let_expire(lease) && lease.endanger() {
        engine.emit_endangered(lease);
    }
}

/// Makes a lease count as expired now. The store keeps it until it is released, or its TTL ends.
pub(crate) fn expire_now(engine: &Engine, lease: &LeaseInner) {
    engine.lose(Key::of(lease), LostReason::Expired);
}

/// Goes on executing commands while background work needs them, such as a run that is being recorded. Returns what is left
/// of `timeout`.
pub(super) async fn finish_background_work(
    engine: &Rc<Engine>,
    commands: &mut UnboundedReceiver<Command>,
    timeout: Duration,
) -> Duration {
    if !engine.cleanup.expects_commands() {
        return timeout;
    }
    let clock = &engine.clock;
    let began = clock.now();
    let finish = pin!(async {
        stop_acquiring(engine).await;
        engine.cleanup.commands_done().await;
    });
    let serve = pin!(async {
        while let Some(command) = commands.recv().await {
            command.execute(engine);
        }
    });
    clock.within(timeout.max(MIN_CLEANUP), select(finish, serve)).await;
    timeout.saturating_sub(clock.now().since(began))
}

/// Withdraws all waiters, waits up to `timeout` for releases to be acknowledged, and closes the store.
pub(crate) async fn close(engine: &Rc<Engine>, timeout: Duration) -> Result<()> {
    let clock = &engine.clock;
    let timeout = timeout.max(MIN_CLEANUP);
    let deadline = clock.now().after(timeout);
    let drain = async {
        stop_acquiring(engine).await;
        engine.cleanup.idle().await;
    };
    let left = match clock.within(timeout, drain).await {
        Some(()) => {
            sweep::finish(engine).await;
            // A quorum finishes its releases on slow nodes while it closes.
            deadline.since(clock.now()).max(MIN_CLEANUP)
        }
        None => Duration::ZERO,
    };
    let left = left.saturating_add(DISCONNECT);
    let closed = clock.within(left, engine.guarded(Op::Close, None, engine.store.close())).await;
    let leftovers = engine.cleanup.leftovers(clock.now());
    if !leftovers.is_empty() {
        return Err(may_remain(&engine.store_name, &leftovers));
    }
    closed.unwrap_or_else(|| Err(engine.no_response(Op::Close, None, left)))
}

/// Marks the leases that are still held as endangered, and reports each as lost when it expires.
pub(crate) async fn expire_remaining(engine: &Rc<Engine>) {
    if fault!("close_reports_no_loss") {
        return;
    }
    let mut ends = BTreeMap::new();
    for lease in engine.watchdog.leases(|_| true).await {
        if lease.endanger() {
            engine.emit_endangered(&lease);
        }
        ends.insert((lease.valid_until(), lease.id), lease);
    }
    while let Some(((end, id), lease)) = ends.pop_first() {
        // A lease that has already ended is not waited for.
        engine.clock.sleep_until(end.min(lease.valid_until())).await;
        if engine.clock.now() < lease.valid_until() {
            // A renewal that was in flight has extended it.
            ends.insert((lease.valid_until(), id), lease);
        } else if lease.reason().is_none() {
            engine.lose(Key::of(&lease), LostReason::Expired);
        }
    }
}
