//! The watchdog task. It renews all of a client's leases in batches, and notifies holders when a lease is
//! endangered or lost.

use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{BootTime, Error, LostReason, Op, Renew, Renewal, fault};

use super::{BATCH_WINDOW, RenewalState};
use crate::engine::Engine;
use crate::engine::options;
use crate::engine::release::local;
use crate::engine::renew::timer::Timer;
use crate::engine::state::LeaseInner;
use crate::telemetry::event::Event;

/// The maximum number of renewals per request, so that one request does not block the store for long.
const MAX_BATCH: usize = 100;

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
pub(crate) async fn run(engine: Rc<Engine>) {
    let timer = Timer::new(engine.clock.clone());
    loop {
        let next = engine.watchdog.next_check();
        engine.watchdog.alarm.set(next);
        tokio::select! {
            () = timer.until(next) => {}
            () = engine.watchdog.changed.notified() => {}
        }
        let mut now = engine.clock.now();
        let mut batch = Batch::default();
        for id in engine.watchdog.due(now) {
            match check_lease(&engine, id, now) {
                Due::Renew(renewal, granted) => {
                    batch.add(id, renewal, granted);
                    if batch.ids.len() == MAX_BATCH {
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
pub(super) fn max_hold_end(lease: &LeaseInner, state: &RenewalState) -> Option<BootTime> {
    Some(lease.begun()?.after(state.limits.max_hold?))
}

/// Checks one lease and schedules its next check.
fn check_lease(engine: &Engine, id: u64, now: BootTime) -> Due {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry_and_schedule(id).filter(|(entry, _)| !entry.lost) else {
        return Due::Nothing;
    };
    let until = entry.lease.until();
    if now >= until {
        return Due::Lost;
    }
    let max_hold_end = max_hold_end(&entry.lease, &entry.renewal);
    if max_hold_end.is_some_and(|end| now >= end) {
        drop(inner);
        lose(engine, id, LostReason::HeldTooLong);
        return Due::Nothing;
    }
    let granted = entry.renewal.granted;
    let warn_at = until.before(entry.renewal.limits.grace.min(granted / 2));
    let failing = entry.renewal.failures > 0;
    if failing && now >= warn_at && entry.lease.endanger() {
        let lease = &entry.lease;
        engine.emit(&Event::Endangered {
            name: lease.name.clone(),
            token: lease.token(),
            remaining: until.since(now),
        });
    }
    let mut due = Due::Nothing;
    if !entry.in_flight && entry.renew_at <= now.after(BATCH_WINDOW) && !fault!("renew_on_user_thread") {
        if entry.lease.should_renew(granted / 2) {
            (entry.in_flight, entry.loss_suspected) = (true, false);
            let RenewalState { claim, tenure, renewals, .. } = &entry.renewal;
            let renew = Renew { claim: claim.clone(), tenure: tenure.clone(), renewals: *renewals };
            due = Due::Renew(renew, if fault!("short_grant_forgotten") { claim.ttl } else { granted });
        } else {
            // The lease has not been received yet, or its future is not being polled. Do not renew it: a
            // future that is never polled again must not hold the lock forever.
            entry.renew_at = now.after((granted / 20).max(BATCH_WINDOW * 2));
        }
    }
    let renew_at = if entry.in_flight { until } else { entry.renew_at };
    let warn_at = if failing && now < warn_at { warn_at } else { until };
    let next = renew_at.min(warn_at).min(max_hold_end.unwrap_or(until));
    // Schedule a check even while a renewal is in flight: the request's timeout stops during suspend, but
    // this timer does not.
    schedule.plan(id, entry, Some(next));
    due
}

/// Ends a lease for this reason, and notifies its holder, the observers and its local queue.
pub(crate) fn lose(engine: &Engine, id: u64, reason: LostReason) {
    let (lease, queue, ensuring) = {
        let mut inner = engine.watchdog.inner.borrow_mut();
        inner.schedule(id, None);
        let Some(entry) = inner.entries.get_mut(&id) else { return };
        entry.lost = true;
        // Detach the local queue and resume it below, so that a later release does not resume it again.
        let queue = entry.stop_handoffs();
        (entry.lease.clone(), queue, std::mem::take(&mut entry.ensuring))
    };
    let lost = lease.end(reason);
    // Reply only after `end`, so that a caller that gets this error cannot still find the lease valid.
    for reply in ensuring {
        super::send_reply(reply, Err(leasehold_core::Lost::new(reason).into()));
    }
    engine.emit(&Event::Lost { name: lease.name.clone(), token: lease.token(), reason: lost.reason });
    if let Some((engine, queue)) = engine.this.upgrade().zip(queue) {
        local::lost(&engine, &queue);
    }
}

async fn renew(engine: Rc<Engine>, batch: Batch) {
    let Batch { ids, renews, shortest } = batch;
    let sent = engine.clock.now();
    // Use the granted TTL: a grant after waiting is much shorter than the requested one.
    let timeout = options::renewal_timeout(shortest, engine.settings.timeout);
    let call = engine.guarded(Op::Renew, None, async { Ok(engine.store.renew(&renews).await) });
    let responses = engine.clock.within(timeout, call).await;
    let responses =
        responses.map(|responses| responses.unwrap_or_else(|error| vec![Err(error); renews.len()]));
    // Validity counts from before the request was sent, however late the response is.
    let sent = if fault!("validity_from_reply") { engine.clock.now() } else { sent };
    let mut responses = responses.unwrap_or_default().into_iter();
    let mut last_server_time = None;
    for (id, renew) in ids.into_iter().zip(&renews) {
        let name = &renew.claim.name;
        let response =
            responses.next().unwrap_or_else(|| Err(engine.no_response(Op::Renew, Some(name), timeout)));
        engine.report_request(Op::Renew, Some(name), sent, response.as_ref().err());
        match response {
            Ok(Renewal::Kept { ttl, server_time }) => {
                if last_server_time.replace(server_time) != Some(server_time) {
                    engine.record_server_time(server_time);
                }
                on_renewed(&engine, id, sent, ttl);
            }
            Ok(Renewal::Lost) => on_lost(&engine, id),
            Err(error) => on_failed(&engine, id, error),
        }
    }
    engine.watchdog.wake_if_due_earlier();
}

/// Handles a renewal that reports that the store no longer has the lease.
fn on_lost(engine: &Engine, id: u64) {
    let transferring =
        engine.watchdog.inner.borrow().entries.get(&id).is_some_and(|entry| entry.renewal.transferring);
    lose(engine, id, if transferring { LostReason::Superseded } else { LostReason::StoreForgot });
}

fn on_renewed(engine: &Engine, id: u64, sent: BootTime, ttl: Duration) {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry_and_schedule(id) else { return };
    entry.in_flight = false;
    let until = options::valid_until(sent, ttl);
    let observed = engine.is_observed().then(|| (entry.lease.clone(), entry.lease.remaining()));
    let extended = entry.extend(until, ttl);
    if !extended.valid {
        // The lease expired before the response arrived, and the holder may have acted on that.
        drop(inner);
        return lose(engine, id, LostReason::Expired);
    }
    let state = &mut entry.renewal;
    (state.failures, state.granted, state.sent, state.until) = (0, ttl, sent, until);
    state.renewals = state.renewals.wrapping_add(1);
    entry.renew_at =
        if entry.loss_suspected { engine.clock.now() } else { sent.after(options::renew_after(ttl)) };
    for reply in entry.ensuring.drain(..) {
        super::send_reply(reply, Ok(()));
    }
    let next =
        max_hold_end(&entry.lease, &entry.renewal).map_or(entry.renew_at, |end| end.min(entry.renew_at));
    schedule.plan(id, entry, Some(next));
    drop(inner);
    extended.send();
    if let Some((lease, left)) = observed {
        let remaining = lease.remaining();
        engine.emit(&Event::Renewed { name: lease.name.clone(), token: lease.token(), left, remaining });
    }
}

fn on_failed(engine: &Engine, id: u64, error: Error) {
    let now = engine.clock.now();
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry_and_schedule(id) else { return };
    entry.in_flight = false;
    let state = &mut entry.renewal;
    if let Some(queue) = state.handoff_queue() {
        queue.with_handoff(id, |handoff| handoff.failing = true);
    }
    entry.renew_at = now.after(options::retry_after(state.granted, state.failures));
    state.failures = state.failures.saturating_add(1);
    for reply in entry.ensuring.drain(..) {
        super::send_reply(reply, Err(error.clone()));
    }
    let (lease, silent) = (entry.lease.clone(), now.since(state.sent));
    // Check again immediately: the lease may already be endangered.
    schedule.plan(id, entry, Some(now));
    drop(inner);
    let remaining = lease.remaining();
    let (name, token) = (lease.name.clone(), lease.token());
    engine.emit(&Event::RenewalFailed { name, token, error, silent, remaining });
}
