//! The watchdog task. It renews all of a client's leases in batches, and notifies holders when a lease is
//! endangered or lost.

use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{BootTime, Error, LostReason, Op, Renew, Renewal, fault};

use super::{TOGETHER, Tenancy};
use crate::engine::Engine;
use crate::engine::options;
use crate::engine::release::local;
use crate::engine::renew::timer::Timer;
use crate::engine::state::Hold;
use crate::telemetry::event::Event;

/// The maximum number of renewals per request, so that one request does not block the store for long.
const MOST_AT_ONCE: usize = 100;

/// The leases that one request renews.
#[derive(Default)]
struct Batch {
    ids: Vec<u64>,
    renews: Vec<Renew>,
    /// The shortest granted TTL in the batch.
    shortest: Duration,
}

impl Batch {
    fn add(&mut self, id: u64, renew: Renew, granted: Duration) {
        self.shortest = if self.ids.is_empty() { granted } else { self.shortest.min(granted) };
        self.ids.push(id);
        self.renews.push(renew);
    }
}

/// The action that a lease needs now.
enum Due {
    /// A renewal, with the lease's granted TTL.
    Renew(Renew, Duration),
    Lost,
    Nothing,
}

/// Runs the watchdog until the engine shuts down.
pub(crate) async fn watch(engine: Rc<Engine>) {
    let timer = Timer::new(engine.clock.clone());
    loop {
        let next = engine.watchdog.next_look();
        engine.watchdog.alarm.set(next);
        tokio::select! {
            () = timer.until(next) => {}
            () = engine.watchdog.moved.notified() => {}
        }
        let mut now = engine.clock.now();
        let mut batch = Batch::default();
        for id in engine.watchdog.due(now) {
            match look(&engine, id, now) {
                Due::Renew(renewal, granted) => {
                    batch.add(id, renewal, granted);
                    if batch.ids.len() == MOST_AT_ONCE {
                        engine.spawn(renew(engine.clone(), std::mem::take(&mut batch)));
                        // Thousands may be due after a pause. Let the store start on this batch before
                        // building the next.
                        tokio::task::yield_now().await;
                        now = engine.clock.now();
                    }
                }
                Due::Lost => lose(&engine, id, LostReason::Expired),
                Due::Nothing => {}
            }
        }
        if !batch.ids.is_empty() {
            engine.spawn(renew(engine.clone(), batch));
        }
    }
}

/// Returns when the lease reaches its maximum hold time, if it has one.
pub(super) fn too_long(hold: &Hold, tenancy: &Tenancy) -> Option<BootTime> {
    Some(hold.begun()?.after(tenancy.limits.max_hold?))
}

/// Checks one lease and schedules its next check.
fn look(engine: &Engine, id: u64, now: BootTime) -> Due {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, looks)) = inner.entry_and_looks(id).filter(|(entry, _)| !entry.over) else {
        return Due::Nothing;
    };
    let until = entry.hold.until();
    if now >= until {
        return Due::Lost;
    }
    let too_long = too_long(&entry.hold, &entry.tenancy);
    if too_long.is_some_and(|end| now >= end) {
        drop(inner);
        lose(engine, id, LostReason::HeldTooLong);
        return Due::Nothing;
    }
    let granted = entry.tenancy.granted;
    let danger = until.before(entry.tenancy.limits.grace.min(granted / 2));
    let failing = entry.tenancy.failures > 0;
    if failing && now >= danger && entry.hold.endanger() {
        let hold = &entry.hold;
        engine.emit(&Event::Endangered {
            name: hold.name.clone(),
            token: hold.token(),
            remaining: until.since(now),
        });
    }
    let mut due = Due::Nothing;
    if !entry.in_flight && entry.renew_at <= now.after(TOGETHER) && !fault!("renew_on_user_thread") {
        if entry.hold.is_wanted(granted / 2) {
            (entry.in_flight, entry.doubted) = (true, false);
            let Tenancy { claim, tenure, renewals, .. } = &entry.tenancy;
            let renew = Renew { claim: claim.clone(), tenure: tenure.clone(), renewals: *renewals };
            due = Due::Renew(renew, if fault!("short_grant_forgotten") { claim.ttl } else { granted });
        } else {
            // The lease has not been received yet, or its future is not being polled. Do not renew it: a
            // future that is never polled again must not hold the lock forever.
            entry.renew_at = now.after((granted / 20).max(TOGETHER * 2));
        }
    }
    let renew_at = if entry.in_flight { until } else { entry.renew_at };
    let danger = if failing && now < danger { danger } else { until };
    let next = renew_at.min(danger).min(too_long.unwrap_or(until));
    // Schedule a check even while a renewal is in flight: the request's timeout stops during suspend, but
    // this timer does not.
    looks.plan(id, entry, Some(next));
    due
}

/// Ends a lease for this reason, and notifies its holder, the observers and its local queue.
pub(crate) fn lose(engine: &Engine, id: u64, reason: LostReason) {
    let (hold, party, ensuring) = {
        let mut inner = engine.watchdog.inner.borrow_mut();
        inner.schedule(id, None);
        let Some(entry) = inner.entries.get_mut(&id) else { return };
        entry.over = true;
        // Detach the local queue and resume it below, so that a later release does not resume it again.
        let party = entry.settle();
        (entry.hold.clone(), party, std::mem::take(&mut entry.ensuring))
    };
    let stands = hold.end(reason);
    // Reply only after `end`, so that a caller that gets this error cannot still find the lease valid.
    for reply in ensuring {
        super::answer(reply, Err(leasehold_core::Lost::new(reason).into()));
    }
    engine.emit(&Event::Lost { name: hold.name.clone(), token: hold.token(), reason: stands.reason });
    if let Some((engine, party)) = engine.me.upgrade().zip(party) {
        local::lost(&engine, &party);
    }
}

async fn renew(engine: Rc<Engine>, batch: Batch) {
    let Batch { ids, renews, shortest } = batch;
    let sent = engine.clock.now();
    // Use the granted TTL: a grant after waiting is much shorter than the requested one.
    let deadline = options::renewal_deadline(shortest, engine.settings.timeout);
    let call = engine.guarded(Op::Renew, None, async { Ok(engine.store.renew(&renews).await) });
    let answers = engine.clock.within(deadline, call).await;
    let answers = answers.map(|answers| answers.unwrap_or_else(|error| vec![Err(error); renews.len()]));
    // Validity counts from before the request was sent, however late the response is.
    let sent = if fault!("validity_from_reply") { engine.clock.now() } else { sent };
    let mut answers = answers.unwrap_or_default().into_iter();
    let mut told = None;
    for (id, renew) in ids.into_iter().zip(&renews) {
        let name = &renew.claim.name;
        let answer = answers.next().unwrap_or_else(|| Err(engine.no_answer(Op::Renew, Some(name), deadline)));
        engine.asked(Op::Renew, Some(name), sent, answer.as_ref().err());
        match answer {
            Ok(Renewal::Kept { ttl, server_time }) => {
                if told.replace(server_time) != Some(server_time) {
                    engine.tick(server_time);
                }
                kept(&engine, id, sent, ttl);
            }
            Ok(Renewal::Lost) => gone(&engine, id),
            Err(error) => failed(&engine, id, error),
        }
    }
    engine.watchdog.hurry();
}

/// Handles a renewal that reports that the store no longer has the lease.
fn gone(engine: &Engine, id: u64) {
    let given = engine.watchdog.inner.borrow().entries.get(&id).is_some_and(|entry| entry.tenancy.given);
    lose(engine, id, if given { LostReason::Superseded } else { LostReason::StoreForgot });
}

fn kept(engine: &Engine, id: u64, sent: BootTime, ttl: Duration) {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, looks)) = inner.entry_and_looks(id) else { return };
    entry.in_flight = false;
    let until = options::valid_until(sent, ttl);
    let told = engine.is_followed().then(|| (entry.hold.clone(), entry.hold.remaining()));
    let extended = entry.extend(until, ttl);
    if !extended.holds {
        // The lease expired before the response arrived, and the holder may have acted on that.
        drop(inner);
        return lose(engine, id, LostReason::Expired);
    }
    let tenancy = &mut entry.tenancy;
    (tenancy.failures, tenancy.granted, tenancy.sent, tenancy.until) = (0, ttl, sent, until);
    tenancy.renewals = tenancy.renewals.wrapping_add(1);
    entry.renew_at = if entry.doubted { engine.clock.now() } else { sent.after(options::renew_after(ttl)) };
    for reply in entry.ensuring.drain(..) {
        super::answer(reply, Ok(()));
    }
    let next = too_long(&entry.hold, &entry.tenancy).map_or(entry.renew_at, |end| end.min(entry.renew_at));
    looks.plan(id, entry, Some(next));
    drop(inner);
    extended.tell();
    if let Some((hold, left)) = told {
        let remaining = hold.remaining();
        engine.emit(&Event::Renewed { name: hold.name.clone(), token: hold.token(), left, remaining });
    }
}

fn failed(engine: &Engine, id: u64, error: Error) {
    let now = engine.clock.now();
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, looks)) = inner.entry_and_looks(id) else { return };
    entry.in_flight = false;
    let tenancy = &mut entry.tenancy;
    if let Some(party) = tenancy.runners() {
        party.with_baton(id, |baton| baton.failing = true);
    }
    entry.renew_at = now.after(options::retry_after(tenancy.granted, tenancy.failures));
    tenancy.failures = tenancy.failures.saturating_add(1);
    for reply in entry.ensuring.drain(..) {
        super::answer(reply, Err(error.clone()));
    }
    let (hold, silent) = (entry.hold.clone(), now.since(tenancy.sent));
    // Check again immediately: the lease may already be endangered.
    looks.plan(id, entry, Some(now));
    drop(inner);
    let remaining = hold.remaining();
    let (name, token) = (hold.name.clone(), hold.token());
    engine.emit(&Event::RenewalFailed { name, token, error, silent, remaining });
}
