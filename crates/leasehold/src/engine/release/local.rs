//! Handles a released or lost lease within the process. If possible, the lease goes to the next local waiter
//! without a round trip; otherwise it is released in the store.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Error, Lost, LostReason, Release, ReleaseMode, Result};
use tokio::sync::oneshot;

use crate::engine::Engine;
use crate::engine::release::{self, GivenBack};
use crate::engine::renew::Tenancy;
use crate::engine::state::Hold;
use crate::engine::wait_queue::{Party, Stage};
use crate::engine::wake_batch::Call;
use crate::telemetry::event::Event;

/// Releases a lease in the store.
pub(crate) fn release(
    engine: &Rc<Engine>,
    hold: &Arc<Hold>,
    leave: ReleaseMode,
    reply: Option<oneshot::Sender<Result<()>>>,
) {
    let Some(tenancy) = engine.watchdog.remove(hold) else {
        answer(engine, reply, Err(Lost::new(LostReason::Released).into()));
        return;
    };
    let lost = hold.reason();
    let held = engine.clock.now().since(hold.since);
    hold.end(LostReason::Released);
    let leave = if hold.is_idle() { leave } else { at_least(engine, &tenancy, leave) };
    // The holder may have noticed a loss before the watchdog, which no longer tracks this lease. Resume the
    // local queue here.
    let mut party = tenancy.party;
    if let Some(party) = &party {
        // The lock is about to be free, so a short wait must not end as "busy".
        party.hears(false);
    }
    if let Some(party) = party.take_if(|_| lost.is_some()) {
        engine.go_on(&party);
    }
    let expires = engine.clock.now().after(tenancy.claim.ttl);
    let (told, hold) = (engine.clone(), hold.clone());
    release::give_back_and(engine, &tenancy.claim, leave, expires, move |outcome| {
        let engine = told;
        if lost.is_none() && outcome.is_ok() {
            engine.emit(&Event::Released {
                name: hold.name.clone(),
                token: hold.token(),
                held,
                handed_on: false,
            });
        }
        answer(&engine, reply, judge(lost, outcome));
        if let Some(party) = party {
            engine.go_on(&party);
        }
    });
}

/// Extends the release's cooldown to cover the rest of the lease's `at_least` time.
fn at_least(engine: &Engine, tenancy: &Tenancy, leave: ReleaseMode) -> ReleaseMode {
    let left = tenancy.since.after(tenancy.claim.aftermath.at_least).since(engine.clock.now());
    match leave {
        ReleaseMode::Open if !left.is_zero() => {
            ReleaseMode::Closed { lasting: left, note: tenancy.tenure.note.clone() }
        }
        ReleaseMode::Closed { lasting, note } => ReleaseMode::Closed { lasting: lasting.max(left), note },
        ReleaseMode::Open => ReleaseMode::Open,
    }
}

/// Stops renewing a lease without releasing it. It lasts until its TTL expires, unless another process
/// continues it with its ticket.
pub(crate) fn keep(engine: &Rc<Engine>, hold: &Hold) {
    let Some(tenancy) = engine.watchdog.remove(hold) else { return };
    hold.end(LostReason::Released);
    if let Some(party) = tenancy.party {
        engine.go_on(&party);
    }
}

/// Converts the store's result into the result of the holder's release.
fn judge(lost: Option<LostReason>, outcome: Result<GivenBack>) -> Result<()> {
    match (lost, outcome) {
        (Some(reason), _) => Err(Lost::new(reason).into()),
        (None, Err(error)) => Err(error),
        // The lease was valid a moment ago and no earlier attempt can have released it, so something else
        // ended it.
        (None, Ok(GivenBack { release: Release::NotHeld, repeated: false })) => {
            Err(Lost::new(LostReason::StoreForgot).into())
        }
        (None, Ok(_)) => Ok(()),
    }
}

fn answer(engine: &Engine, reply: Option<oneshot::Sender<Result<()>>>, result: Result<(), Error>) {
    if let Some(reply) = reply {
        engine.bell.ring_soon(Call::Released(reply, result));
    }
}

/// Watches for unclaimed handoffs while the local queue allows them. Passes such a lease to the next waiter,
/// or releases it.
pub(crate) async fn usher(engine: Rc<Engine>, party: Arc<Party>) {
    while let Some(next) = party.next_look(engine.clock.now()) {
        engine.clock.sleep_until(next).await;
        let now = engine.clock.now();
        let Some(hold) = party.take_back(now) else { continue };
        match party.hand_on(&hold, now, |event| engine.emit(event)) {
            Some(_) => engine.watchdog.look_at(&[hold.watch]),
            None => release(&engine, &hold, ReleaseMode::Open, None),
        }
        // The skipped waiter may have timed out, which was not checked while it had the handoff.
        engine.attend(&party);
    }
}

/// Restarts the acquire loop for the local waiters behind a lost lease.
pub(crate) fn lost(engine: &Rc<Engine>, party: &Arc<Party>) {
    if party.stage() == Stage::Held {
        engine.go_on(party);
    }
}
