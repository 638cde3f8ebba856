//! The watchdog task. It renews all of a client's leases in batches, and notifies holders when a lease is
//! endangered or lost.

mod timer;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BootTime, Error, Lost, LostReason, Op, ReleaseMode, Renew, Renewal, Result, SuspectedLoss, fault,
};

use self::timer::Timer;
use crate::engine::context::Engine;
use crate::engine::context::watchdog::{BATCH_WINDOW, Key, MAX_BATCH};
use crate::engine::ops::{breaks, release};
use crate::engine::options::{self, Validity};
use crate::engine::shared::inbox;
use crate::engine::state::LeaseInner;
use crate::telemetry::event::Event;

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
    Lost(LostReason),
    /// A release, because its caller has not received it in time.
    Retracted(Arc<LeaseInner>),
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
            () = timer.until(next.into_iter().chain(engine.sleeps.alarm()).min()) => {}
            () = engine.watchdog.changed.notified() => {}
        }
        let mut now = engine.clock.now();
        engine.sleeps.end_due(now);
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
                Due::Lost(reason) => engine.lose(key, reason),
                Due::Retracted(lease) => release::undelivered(&engine, lease),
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
    if entry.lease.offer_ends().is_some_and(|end| now >= end.min(entry.lease.until()))
        && entry.lease.retract()
    {
        return Due::Retracted(entry.lease.clone());
    }
    let until = entry.lease.until();
    if now >= until {
        // A handoff ends the old tenure too, and one may have happened since the entry was updated.
        if entry.lease.has_spare_tokens() && entry.lease.reason() == Some(LostReason::Released) {
            schedule.plan(entry, Some(now));
            return Due::Nothing;
        }
        return Due::Lost(LostReason::Expired);
    }
    if entry.lease.max_hold_end().is_some_and(|end| now >= end) {
        return Due::Lost(LostReason::HeldTooLong);
    }
    if entry.expiring {
        let next = entry.limit(until, now);
        schedule.plan(entry, Some(next));
        return Due::Nothing;
    }
    let granted = entry.renewal.granted;
    let warn_at = until.before(entry.lease.terms.limits.grace.min(granted / 2));
    let failing = entry.renewal.failures > 0;
    if failing && now >= warn_at && entry.lease.endanger() {
        engine.emit_endangered(&entry.lease);
    }
    let mut due = Due::Nothing;
    if !entry.in_flight && entry.renew_at <= now.after(BATCH_WINDOW) && !fault!("renew_on_user_thread") {
        if entry.lease.should_renew(granted / 2) {
            entry.in_flight = true;
            entry.loss_suspected = false;
            let claim = Arc::new(entry.lease.to_claim(&entry.renewal));
            let renewals = entry.renewal.renewals;
            due = Due::Renew(Renew { claim, tenure: entry.lease.tenure(), renewals }, granted);
        } else {
            // A future that holds part of a set and is never polled again must not hold it forever.
            entry.renew_at = now.after((granted / 20).max(BATCH_WINDOW * 2));
        }
    }
    let renew_at = if entry.in_flight { until } else { entry.renew_at };
    let warn_at = if failing && now < warn_at { warn_at } else { until };
    let next = entry.limit(renew_at.min(warn_at).min(until), now);
    // Schedule a check even while a renewal is in flight: the request's timeout stops during suspend, but
    // this timer does not.
    schedule.plan(entry, Some(next));
    due
}

fn release_at_deadline(engine: &Rc<Engine>, lease: Arc<LeaseInner>) {
    // An ended lease is not handed off, but its holder may just have done that.
    drop(lease.check());
    if engine.watchdog.update(&lease, |_| ()).is_none() {
        engine.watchdog.recheck(&[lease]);
        return;
    }
    engine.lose(Key::of(&lease), LostReason::HeldTooLong);
    release::lease(engine, lease, ReleaseMode::Open, None);
}

/// Moves directly acquired leases to the watchdog at intervals, for as long as there are any.
pub(crate) async fn poll_inbox(engine: Rc<Engine>) {
    let mut is_used = true;
    while is_used {
        engine.clock.sleep_until(engine.clock.now().after(inbox::INTERVAL)).await;
        is_used = engine.shared.inbox.end_interval();
        engine.empty_inbox();
    }
}

/// Renews all leases at once whenever the store suspects data loss, and warns their holders if the server was replaced.
pub(crate) async fn watch_data_loss(engine: Rc<Engine>) {
    // If the store panics here, stop calling it. Regular renewals still detect lost leases.
    while let Ok(suspicion) =
        engine.guarded(Op::Wait, None, async { Ok(engine.store.suspected_loss().await) }).await
    {
        if fault!("suspected_loss_ignored") {
            continue;
        }
        engine.empty_inbox();
        let warned = engine.watchdog.renew_all_now(engine.clock.now(), suspicion == SuspectedLoss::Replaced);
        warned.iter().for_each(|lease| engine.emit_endangered(lease));
    }
}

/// Sends renewals once. Returns for each the new TTL, or `None` if its lease is lost.
pub(super) async fn send(engine: &Engine, renews: &[Renew]) -> Vec<Result<Option<Duration>>> {
    let mut responses = engine.store.renew(renews).await.into_iter();
    let mut last_server_time = None;
    let result = |renew: &Renew| match responses.next() {
        Some(Ok(Renewal::Kept { ttl, server_time })) => {
            if last_server_time.replace(server_time) != Some(server_time) {
                engine.shared.claims.record_server_time(server_time);
            }
            Ok(Some(ttl))
        }
        Some(Ok(Renewal::Lost)) => Ok(None),
        Some(Err(error)) => Err(engine.review(error)),
        None => Err(engine.no_response(Op::Renew, Some(&renew.claim.name), Duration::ZERO)),
    };
    renews.iter().map(result).collect()
}

/// Renews a lease that the watchdog does not track, with retries for the client's timeout.
pub(crate) async fn now(engine: &Engine, renew: &Renew) -> Result<Validity> {
    let request = || async {
        let sent = engine.clock.now();
        let ttl = send(engine, std::slice::from_ref(renew)).await.pop().transpose()?.flatten();
        Ok(ttl.map(|ttl| Validity { sent, ttl }))
    };
    let renewed = engine.call_with_retries(Op::Renew, Some(&renew.claim.name), request).await?;
    renewed.ok_or_else(|| Lost::new(LostReason::StoreForgot).into())
}

async fn renew(engine: Rc<Engine>, batch: Batch) {
    let Batch { keys, renews, shortest } = batch;
    let sent = engine.clock.now();
    // Use the granted TTL: the store may give much less than was requested.
    let timeout = options::renewal_timeout(shortest, engine.shared.timeout);
    let call = engine.guarded(Op::Renew, None, async { Ok(send(&engine, &renews).await) });
    let mut call = Box::pin(call);
    let mut responses = engine.clock.within(timeout, call.as_mut()).await;
    // A slow store keeps its renewal for as long as that can save the lease. Another would be just as slow.
    let ends = || {
        sent.after(timeout.saturating_add(engine.store.extra_time()).min(options::longest_renewal(shortest)))
    };
    while responses.is_none() && engine.clock.now() < ends() {
        keys.iter().for_each(|key| on_overdue(&engine, *key));
        responses = engine.clock.within(timeout.min(ends().since(engine.clock.now())), call.as_mut()).await;
    }
    drop(call);
    let responses =
        responses.map(|responses| responses.unwrap_or_else(|error| vec![Err(error); renews.len()]));
    // Validity counts from before the request was sent, however late the response is.
    let sent = if fault!("validity_from_reply") { engine.clock.now() } else { sent };
    let mut responses = responses.unwrap_or_default().into_iter();
    for (key, renew) in keys.into_iter().zip(&renews) {
        let name = &renew.claim.name;
        let response =
            responses.next().unwrap_or_else(|| Err(engine.no_response(Op::Renew, Some(name), timeout)));
        engine.shared.report_request(Op::Renew, Some(name), sent, response.as_ref().err());
        match response {
            Ok(Some(ttl)) => on_renewed(&engine, key, Validity { sent, ttl }),
            Ok(None) => on_lost(&engine, key),
            Err(error) => on_failed(&engine, key, error),
        }
    }
    engine.watchdog.next_check().inspect(|check| engine.watchdog.wake_for(*check));
}

/// Ends a lease that the store no longer has.
pub(super) fn on_lost(engine: &Rc<Engine>, key: Key) {
    let found = engine.watchdog.inner.borrow_mut().entry(key).map(|(entry, _)| {
        entry.stop_handoffs(&engine.shared.queues);
        (entry.lease.clone(), entry.renewal.transferring)
    });
    match found {
        Some((_, true)) => engine.lose(key, LostReason::Superseded),
        Some((lease, false)) => {
            lease.mark_gone();
            let owned = engine.clone();
            engine.spawn(async move {
                let reason = breaks::loss_reason(&owned, &lease).await;
                // The holder may have noticed the loss and released the lease meanwhile.
                if owned.watchdog.update(&lease, |_| ()).is_none() {
                    owned.emit_for(
                        &lease,
                        &Event::Lost { name: lease.name.clone(), token: lease.token(), reason },
                    );
                }
                owned.lose(key, reason);
            });
        }
        None => {}
    }
}

fn on_renewed(engine: &Engine, key: Key, validity: Validity) {
    let Validity { sent, ttl } = validity;
    let now = engine.clock.now();
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry(key) else { return };
    entry.in_flight = false;
    let lease = entry.lease.clone();
    let left = entry.lease.valid_until().since(now);
    let extended = entry.extend(&engine.shared.queues, validity.until(), ttl);
    if !extended.valid && entry.lease.is_past_deadline() {
        schedule.plan(entry, Some(now));
        return;
    }
    if !extended.valid {
        // The lease expired before the response arrived, and the holder may have acted on that.
        drop(inner);
        engine.lose(key, LostReason::Expired);
        return;
    }
    let state = &mut entry.renewal;
    state.failures = 0;
    state.granted = ttl;
    state.sent = sent;
    state.renewals = state.renewals.wrapping_add(1);
    entry.renew_at = if entry.loss_suspected { now } else { validity.renew_at() };
    schedule.plan(entry, Some(entry.limit(entry.renew_at, now)));
    drop(inner);
    engine.watchdog.reply_to_ensure(key, &Ok(()));
    extended.send();
    lease.reports().inspect(|reports| {
        reports.send_modify(|report| {
            report.validity = validity;
            report.error = None;
        })
    });
    if engine.shared.events.is_observed() {
        let remaining = lease.remaining();
        engine.emit_for(
            &lease,
            &Event::Renewed { name: lease.name.clone(), token: lease.token(), left, remaining },
        );
    }
}

/// Counts a renewal that is still in flight as failing, so that its holder is warned in time.
fn on_overdue(engine: &Engine, key: Key) {
    let now = engine.clock.now();
    if let Some((entry, schedule)) = engine.watchdog.inner.borrow_mut().entry(key) {
        entry.renewal.failures = entry.renewal.failures.max(1);
        schedule.plan(entry, Some(now));
    }
    engine.watchdog.wake_for(now);
}

fn on_failed(engine: &Engine, key: Key, error: Error) {
    let now = engine.clock.now();
    let mut inner = engine.watchdog.inner.borrow_mut();
    let Some((entry, schedule)) = inner.entry(key) else { return };
    entry.in_flight = false;
    let state = &mut entry.renewal;
    engine.shared.queues.with_handoff(&entry.lease, |handoff| handoff.failing = true);
    entry.renew_at = now.after(options::retry_after(state.granted, state.failures));
    state.failures = state.failures.saturating_add(1);
    let lease = entry.lease.clone();
    let silent = now.since(state.sent);
    // Check again immediately: the lease may already be endangered.
    schedule.plan(entry, Some(now));
    drop(inner);
    engine.watchdog.reply_to_ensure(key, &Err(error.clone()));
    lease.reports().inspect(|reports| reports.send_modify(|report| report.error = Some(error.clone())));
    let remaining = lease.remaining();
    let name = lease.name.clone();
    let token = lease.token();
    engine.emit_for(&lease, &Event::RenewalFailed { name, token, error, silent, remaining });
}
