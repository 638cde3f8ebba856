//! What happens inside the process when a lease is given back or lost: the next task in line gets it without a
//! round trip where it may, else the store does.

use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{Error, Leave, Lost, LostReason, Release, Result};
use tokio::sync::oneshot;

use crate::bell::Call;
use crate::client::Client;
use crate::engine::{Command, Engine};
use crate::event::Event;
use crate::hold::Hold;
use crate::janitor::{self, GivenBack};
use crate::party::{Party, Stage};
use crate::watchdog::Tenancy;

/// Gives a lease back, on whatever thread: on to the next task in line, or else by the client's thread to the store, whose
/// answer is awaited by what this gives.
pub(crate) fn give_back(
    client: &Client,
    hold: &Arc<Hold>,
    leave: Leave,
    awaited: bool,
) -> Result<Option<oneshot::Receiver<Result<()>>>> {
    let clock = client.clock();
    let hand_on = |party: Arc<Party>| party.hand_on(hold, clock.now(), |event| client.announce(event));
    if let Some(next) = hold.party().filter(|_| leave == Leave::Open).and_then(hand_on) {
        if next.is_limited {
            client.send(Command::Look(vec![hold.watch]))?;
        }
        return Ok(None);
    }
    let (reply, answer) = if awaited { Some(oneshot::channel()).unzip() } else { (None, None) };
    client.send(Command::Release { hold: hold.clone(), leave, reply })?;
    Ok(answer)
}

/// Gives a lease back to the store.
pub(crate) fn release(
    engine: &Rc<Engine>,
    hold: &Arc<Hold>,
    leave: Leave,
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
    // The holder may have noticed the loss before the watchdog did, which will not hear of this lease again.
    let mut party = tenancy.party;
    if let Some(party) = party.take_if(|_| lost.is_some()) {
        engine.go_on(&party);
    }
    let expires = engine.clock.now().after(tenancy.claim.ttl);
    let (told, hold) = (engine.clone(), hold.clone());
    janitor::give_back_and(engine, &tenancy.claim, leave, expires, move |outcome| {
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

/// What a release leaves behind of a lease that keeps its name shut for a time from the grant.
fn at_least(engine: &Engine, tenancy: &Tenancy, leave: Leave) -> Leave {
    let left = tenancy.since.after(tenancy.claim.aftermath.at_least).since(engine.clock.now());
    match leave {
        Leave::Open if !left.is_zero() => Leave::Closed { lasting: left, note: tenancy.tenure.note.clone() },
        Leave::Closed { lasting, note } => Leave::Closed { lasting: lasting.max(left), note },
        Leave::Open => Leave::Open,
    }
}

/// Ends the watch over a lease and gives nothing back: it runs to the end of its ttl, or whoever has its ticket
/// goes on with it.
pub(crate) fn keep(engine: &Rc<Engine>, hold: &Hold) {
    let Some(tenancy) = engine.watchdog.remove(hold) else { return };
    hold.end(LostReason::Released);
    if let Some(party) = tenancy.party {
        engine.go_on(&party);
    }
}

/// What the holder is told of his release.
fn judge(lost: Option<LostReason>, outcome: Result<GivenBack>) -> Result<()> {
    match (lost, outcome) {
        (Some(reason), _) => Err(Lost::new(reason).into()),
        (None, Err(error)) => Err(error),
        // It was valid a moment ago, so somebody else ended it, unless the first of several tries did.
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

/// Takes a lease back from a task that does not take what it was handed, and gives it to the next, for as long as the tasks
/// of the party may hand it on.
pub(crate) async fn usher(engine: Rc<Engine>, party: Arc<Party>) {
    while let Some(next) = party.next_look(engine.clock.now()) {
        engine.clock.sleep_until(next).await;
        let now = engine.clock.now();
        let Some(hold) = party.take_back(now) else { continue };
        match party.hand_on(&hold, now, |event| engine.emit(event)) {
            Some(_) => engine.watchdog.look_at(&[hold.watch]),
            None => release(&engine, &hold, Leave::Open, None),
        }
        // His time may be up, which nobody looked at while it was his.
        engine.attend(&party);
    }
}

/// A lease was lost: those who wait behind it in this process go back to the store's line.
pub(crate) fn lost(engine: &Rc<Engine>, party: &Arc<Party>) {
    if party.stage() == Stage::Held {
        engine.go_on(party);
    }
}
