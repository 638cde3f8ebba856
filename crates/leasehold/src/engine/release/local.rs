//! Handles a released or lost lease within the process. If possible, the lease goes to the next local waiter
//! without a round trip; otherwise it is released in the store.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Error, Lost, LostReason, Release, ReleaseMode, Result};
use tokio::sync::oneshot;

use crate::engine::Engine;
use crate::engine::release::{self, ReleaseOutcome};
use crate::engine::renew::RenewalState;
use crate::engine::state::LeaseInner;
use crate::engine::wait_queue::{Stage, WaitQueue};
use crate::engine::wake_batch::Wakeup;
use crate::telemetry::event::Event;

/// Releases a lease in the store.
pub(crate) fn release(
    engine: &Rc<Engine>,
    lease: &Arc<LeaseInner>,
    mode: ReleaseMode,
    reply: Option<oneshot::Sender<Result<()>>>,
) {
    let Some(renewal) = engine.watchdog.remove(lease) else {
        send_reply(engine, reply, Err(Lost::new(LostReason::Released).into()));
        return;
    };
    let lost = lease.reason();
    let held = engine.clock.now().since(lease.since);
    lease.end(LostReason::Released);
    let mode = if lease.is_unused() { mode } else { with_min_cooldown(engine, &renewal, mode) };
    // The holder may have noticed a loss before the watchdog, which no longer tracks this lease. Resume the
    // local queue here.
    let mut queue = renewal.queue;
    if let Some(queue) = &queue {
        // The lock is about to be free, so a short wait must not end as "busy".
        queue.set_responded(false);
    }
    if let Some(queue) = queue.take_if(|_| lost.is_some()) {
        engine.resume_queue(&queue);
    }
    let expires = engine.clock.now().after(renewal.claim.ttl);
    let (owned_engine, lease) = (engine.clone(), lease.clone());
    release::start_with(engine, &renewal.claim, mode, expires, move |outcome| {
        let engine = owned_engine;
        if lost.is_none() && outcome.is_ok() {
            engine.emit(&Event::Released {
                name: lease.name.clone(),
                token: lease.token(),
                held,
                handed_on: false,
            });
        }
        send_reply(&engine, reply, release_result(lost, outcome));
        if let Some(queue) = queue {
            engine.resume_queue(&queue);
        }
    });
}

/// Extends the release's cooldown to cover the rest of the lease's `with_min_cooldown` time.
fn with_min_cooldown(engine: &Engine, renewal: &RenewalState, mode: ReleaseMode) -> ReleaseMode {
    let left = renewal.since.after(renewal.claim.aftermath.at_least).since(engine.clock.now());
    match mode {
        ReleaseMode::Open if !left.is_zero() => {
            ReleaseMode::Closed { lasting: left, note: renewal.tenure.note.clone() }
        }
        ReleaseMode::Closed { lasting: duration, note } => {
            ReleaseMode::Closed { lasting: duration.max(left), note }
        }
        ReleaseMode::Open => ReleaseMode::Open,
    }
}

/// Stops renewing a lease without releasing it. It lasts until its TTL expires, unless another process
/// continues it with its ticket.
pub(crate) fn keep(engine: &Rc<Engine>, lease: &LeaseInner) {
    let Some(renewal) = engine.watchdog.remove(lease) else { return };
    lease.end(LostReason::Released);
    if let Some(queue) = renewal.queue {
        engine.resume_queue(&queue);
    }
}

/// Converts the store's result into the result of the holder's release.
fn release_result(lost: Option<LostReason>, outcome: Result<ReleaseOutcome>) -> Result<()> {
    match (lost, outcome) {
        (Some(reason), _) => Err(Lost::new(reason).into()),
        (None, Err(error)) => Err(error),
        // The lease was valid a moment ago and no earlier attempt can have released it, so something else
        // ended it.
        (None, Ok(ReleaseOutcome { release: Release::NotHeld, repeated: false })) => {
            Err(Lost::new(LostReason::StoreForgot).into())
        }
        (None, Ok(_)) => Ok(()),
    }
}

fn send_reply(engine: &Engine, reply: Option<oneshot::Sender<Result<()>>>, result: Result<(), Error>) {
    if let Some(reply) = reply {
        engine.wakeups.push(Wakeup::Released(reply, result));
    }
}

/// Watches for unclaimed handoffs while the local queue allows them. Passes such a lease to the next waiter,
/// or releases it.
pub(crate) async fn watch_handoffs(engine: Rc<Engine>, queue: Arc<WaitQueue>) {
    while let Some(next) = queue.next_check(engine.clock.now()) {
        engine.clock.sleep_until(next).await;
        let now = engine.clock.now();
        let Some(lease) = queue.reclaim_handoff(now) else { continue };
        match queue.hand_off(&lease, now, |event| engine.emit(event)) {
            Some(_) => engine.watchdog.recheck(&[lease.renewal_id]),
            None => release(&engine, &lease, ReleaseMode::Open, None),
        }
        // The skipped waiter may have timed out, which was not checked while it had the handoff.
        engine.service_queue(&queue);
    }
}

/// Restarts the acquire loop for the local waiters behind a lost lease.
pub(crate) fn lost(engine: &Rc<Engine>, queue: &Arc<WaitQueue>) {
    if queue.stage() == Stage::Held {
        engine.resume_queue(queue);
    }
}
