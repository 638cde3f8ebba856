//! The watchdog task. It renews all of a client's leases in batches, and notifies holders when a lease is
//! endangered or lost.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Error, LostReason, Op, ReleaseMode, Renew, Renewal, fault};

use super::{BATCH_WINDOW, Key};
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
    keys: Vec<Key>,
    renews: Vec<Renew>,
    /// The shortest granted TTL in the batch.
    shortest: Duration,
}

impl Batch {
    fn add(&mut self, key: Key, renew: Renew, granted: Duration) {
        self.shortest = if self.keys.is_empty() { granted } else { self.shortest.min(granted) };
        self.keys.push(key);
        self.renews.push(renew);
    }
}

/// The action that a lease needs now.
enum Due {
    /// A renewal, with the lease's granted TTL.
    Renew(Renew, Duration),
    Lost,
    /// A release, because its deadline has passed.
    Release(Arc<LeaseInner>),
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
        for key in engine.watchdog.due(now) {
            match check_lease(&engine, key, now) {
                Due::Renew(renewal, granted) => {
                    batch.add(key, renewal, granted);
                    if batch.keys.len() == MAX_BATCH {
                        engine.spawn(renew(engine.clone(), std::mem::take(&mut batch)));
                        // Thousands may be due after a pause. Let the store start on this batch before
                        // building the next.
                        tokio::task::yield_now().await;
                        now = engine.clock.now();
                    }
                }
                Due::Lost => lose_entry(&engine, key, LostReason::Expired),
                Due::Release(lease) => release_at_deadline(&engine, lease),
                Due::Nothing => {}
            }
        }
        if !batch.keys.is_empty() {
            engine.spawn(renew(engine.clone(), batch));
        }
    }
}

/// Checks one lease and schedules its next check.
fn check_lease(engine: &Engine, key: Key, now: BootTime) -> Due {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry(key).filter(|(entry, _)| !entry.lost) else {
        return Due::Nothing;
    };
    if entry.lease.is_past_deadline() {
        return Due::Release(entry.lease.clone());
    }
    let until = entry.lease.until();
    if now >= until {
        return Due::Lost;
    }
    if entry.lease.max_hold_end().is_some_and(|end| now >= end) {
        drop(inner);
        lose_entry(engine, key, LostReason::HeldTooLong);
        return Due::Nothing;
    }
    let granted = entry.renewal.granted;
    let warn_at = until.before(entry.lease.terms.limits.grace.min(granted / 2));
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
            let (claim, renewals) = (Arc::new(entry.renewal.to_claim(&entry.lease)), entry.renewal.renewals);
            let granted = if fault!("short_grant_forgotten") { claim.ttl } else { granted };
            due = Due::Renew(Renew { claim, tenure: entry.lease.tenure(), renewals }, granted);
        } else {
            // The lease has not been received yet, or its future is not being polled. Do not renew it: a
            // future that is never polled again must not hold the lock forever.
            entry.renew_at = now.after((granted / 20).max(BATCH_WINDOW * 2));
        }
    }
    let renew_at = if entry.in_flight { until } else { entry.renew_at };
    let warn_at = if failing && now < warn_at { warn_at } else { until };
    let next = entry.limit(renew_at.min(warn_at).min(until));
    // Schedule a check even while a renewal is in flight: the request's timeout stops during suspend, but
    // this timer does not.
    schedule.plan(entry, Some(next));
    due
}

fn release_at_deadline(engine: &Rc<Engine>, lease: Arc<LeaseInner>) {
    // An ended lease is not handed off, but its holder may just have done that.
    drop(lease.check());
    if engine.watchdog.update(&lease, |_| ()).is_none() {
        return engine.watchdog.recheck(&[lease]);
    }
    lose(engine, &lease, LostReason::HeldTooLong);
    local::release(engine, lease, ReleaseMode::Open, None);
}

/// Ends a lease for this reason, and notifies its holder, the observers and its local queue.
pub(crate) fn lose(engine: &Engine, lease: &LeaseInner, reason: LostReason) {
    lose_entry(engine, Key::of(lease), reason);
}

fn lose_entry(engine: &Engine, key: Key, reason: LostReason) {
    let (lease, occupied) = {
        let mut inner = engine.watchdog.inner.borrow_mut();
        let Some((entry, schedule)) = inner.entry(key) else { return };
        schedule.plan(entry, None);
        entry.lost = true;
        entry.stop_handoffs();
        (entry.lease.clone(), std::mem::take(&mut entry.renewal.occupies_name))
    };
    let lost = lease.end(reason);
    // Reply only after `end`, so that a caller that gets this error cannot still find the lease valid.
    engine.watchdog.reply_to_ensure(key, &Err(leasehold_core::Lost::new(reason).into()));
    engine.emit(&Event::Lost { name: lease.name.clone(), token: lease.token(), reason: lost.reason });
    if let Some(engine) = engine.this.upgrade().filter(|_| occupied) {
        engine.vacate(&lease.name);
    }
}

async fn renew(engine: Rc<Engine>, batch: Batch) {
    let Batch { keys, renews, shortest } = batch;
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
    for (key, renew) in keys.into_iter().zip(&renews) {
        let name = &renew.claim.name;
        let response =
            responses.next().unwrap_or_else(|| Err(engine.no_response(Op::Renew, Some(name), timeout)));
        engine.report_request(Op::Renew, Some(name), sent, response.as_ref().err());
        match response {
            Ok(Renewal::Kept { ttl, server_time }) => {
                if last_server_time.replace(server_time) != Some(server_time) {
                    engine.claims.record_server_time(server_time);
                }
                on_renewed(&engine, key, sent, ttl);
            }
            Ok(Renewal::Lost) => on_lost(&engine, key),
            Err(error) => on_failed(&engine, key, error),
        }
    }
    engine.watchdog.next_check().inspect(|check| engine.watchdog.wake_for(*check));
}

/// Handles a renewal that reports that the store no longer has the lease.
fn on_lost(engine: &Engine, key: Key) {
    let transferring =
        engine.watchdog.inner.borrow_mut().entry(key).is_some_and(|(entry, _)| entry.renewal.transferring);
    lose_entry(engine, key, if transferring { LostReason::Superseded } else { LostReason::StoreForgot });
}

fn on_renewed(engine: &Engine, key: Key, sent: BootTime, ttl: Duration) {
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry(key) else { return };
    entry.in_flight = false;
    let until = options::valid_until(sent, ttl);
    let observed = engine.settings.is_observed().then(|| (entry.lease.clone(), entry.lease.remaining()));
    let extended = entry.extend(until, ttl);
    if !extended.valid && entry.lease.is_past_deadline() {
        return schedule.plan(entry, Some(engine.clock.now()));
    }
    if !extended.valid {
        // The lease expired before the response arrived, and the holder may have acted on that.
        drop(inner);
        return lose_entry(engine, key, LostReason::Expired);
    }
    let state = &mut entry.renewal;
    (state.failures, state.granted, state.sent) = (0, ttl, sent);
    state.renewals = state.renewals.wrapping_add(1);
    entry.renew_at =
        if entry.loss_suspected { engine.clock.now() } else { sent.after(options::renew_after(ttl)) };
    schedule.plan(entry, Some(entry.next_check()));
    drop(inner);
    engine.watchdog.reply_to_ensure(key, &Ok(()));
    extended.send();
    if let Some((lease, left)) = observed {
        let remaining = lease.remaining();
        engine.emit(&Event::Renewed { name: lease.name.clone(), token: lease.token(), left, remaining });
    }
}

fn on_failed(engine: &Engine, key: Key, error: Error) {
    let now = engine.clock.now();
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry(key) else { return };
    entry.in_flight = false;
    let state = &mut entry.renewal;
    if let Some(queue) = entry.lease.queue() {
        queue.with_handoff(key.renewal_id, |handoff| handoff.failing = true);
    }
    entry.renew_at = now.after(options::retry_after(state.granted, state.failures));
    state.failures = state.failures.saturating_add(1);
    let (lease, silent) = (entry.lease.clone(), now.since(state.sent));
    // Check again immediately: the lease may already be endangered.
    schedule.plan(entry, Some(now));
    drop(inner);
    engine.watchdog.reply_to_ensure(key, &Err(error.clone()));
    let remaining = lease.remaining();
    let (name, token) = (lease.name.clone(), lease.token());
    engine.emit(&Event::RenewalFailed { name, token, error, silent, remaining });
}
