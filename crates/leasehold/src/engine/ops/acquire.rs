//! Runs the [driver](super::driver) for a waiter that its local queue has admitted, and keeps that queue informed.

use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use leasehold_core::{
    Busy, Capabilities, Claim, Error, Marker, Op, QueuePolicy, Queueing, Result, WAITER_TTL, fault,
};

use crate::engine::claim::policy::{Kind, OnBusy, Outage, Outlasts, Policy};
use crate::engine::claim::{REFRESH, Record};
use crate::engine::context::Engine;
use crate::engine::context::admission::Urgency;
use crate::engine::ops::deliver::{self, Granted};
use crate::engine::ops::driver::{Driver, FirstAttempt};
use crate::engine::ops::refusal::{self, Refusal};
use crate::engine::options::{AcquireOptions, Sharing};
use crate::engine::shared::Status;
use crate::engine::shared::marker_check::{Finding, MarkerCheck};
use crate::engine::shared::paths::Path;
use crate::engine::shared::waiter::{Admitted, PerLock, Waiter};
use crate::telemetry::event::Event;

/// Serves a waiter as a task, starting from its first attempt if that was sent.
pub(crate) fn start(engine: &Rc<Engine>, waiter: Admitted, first: Option<FirstAttempt>) {
    let driver = match first {
        Some(first) => Ok(Driver::resume(engine, first, first_record(&waiter), policy(engine, &waiter))),
        None => {
            let claims = waiter.request.locks.iter().map(|options| new_claim(engine, options));
            claims.collect::<Result<_>>().map(|claims| Driver::new(engine, claims, policy(engine, &waiter)))
        }
    };
    match driver {
        Ok(driver) => engine.spawn_tracked(serve(engine.clone(), waiter, Box::new(driver))),
        Err(error) => {
            finish(engine, &waiter);
            waiter.reply.fail(error);
        }
    }
}

/// Returns what the grant of a waiter's first attempt leaves in the store.
pub(super) fn first_record(waiter: &Waiter) -> Record {
    if waiter.options().may_repeat_claim() { Record::Kept } else { Record::Fresh }
}

/// Creates a claim, with spare tokens for the tasks that wait behind it. Fails if the store does not support it.
pub(super) fn new_claim(engine: &Engine, options: &AcquireOptions) -> Result<Claim> {
    let mut claim = engine.shared.claims.new_claim(options)?;
    let capabilities = engine.store.capabilities();
    if options.occupies_name()
        && let Some((tokens, had_handoffs)) = engine.shared.queues.reservation(&options.name)
    {
        claim.tokens = tokens;
        // After local handoffs, this process claims again before other processes hear of the release, and would
        // starve them. Go to the back of the store's queue.
        if had_handoffs && capabilities.queueing == Queueing::OnRequest && !fault!("local_waiters_skip_queue")
        {
            claim.queue_policy = QueuePolicy::Fifo;
        }
    }
    check_supported(&claim, &capabilities, engine.store.limiting_option()).map(|()| claim)
}

/// Fails if the store does not support a claim, naming the URL option that is the cause.
pub(crate) fn check_supported(
    claim: &Claim,
    capabilities: &Capabilities,
    option: Option<&str>,
) -> Result<()> {
    match (capabilities.check(claim), option) {
        // No option limits the range of TTLs.
        (Err(Error::Unsupported(error)), Some(option)) if capabilities.ttl.contains(&claim.ttl) => {
            Err(error.with_option(option).into())
        }
        (checked, _) => checked,
    }
}

fn policy(engine: &Engine, waiter: &Waiter) -> Policy {
    let options = waiter.options();
    let deadline = waiter.deadline();
    let AcquireOptions { is_job, has_fallback, .. } = **options;
    let kind = match options.sharing() {
        Some(Sharing::Held) => Kind::Repeat,
        Some(Sharing::New | Sharing::Listed) => Kind::SharedId,
        None if options.predecessor.is_some() => Kind::Takeover,
        None if waiter.is_set() => Kind::Set,
        None => Kind::Single,
    };
    let is_try = options.policy == QueuePolicy::Now;
    let on_busy = match is_try {
        true if is_job => OnBusy::FailIfHeld,
        false if kind != Kind::Set => OnBusy::Wait,
        _ => OnBusy::Fail,
    };
    let outlasts = match has_fallback || engine.shared.is_timeout_explicit {
        _ if is_try => Outlasts::Nothing,
        false if is_job || deadline.is_some() => Outlasts::Outage,
        true if is_job => Outlasts::FullServer,
        _ => Outlasts::Nothing,
    };
    // A job reads its pauses or its marker just before it claims.
    let has_reached =
        waiter.has_reached.load(Ordering::Relaxed) || is_job && engine.latency.last_response().is_some();
    Policy { kind, on_busy, deadline, outlasts, has_fallback, is_job, has_reached }
}

/// Returns whether this client's own release could refuse the waiter's only attempt.
pub(super) fn may_follow_release(engine: &Engine, waiter: &Waiter) -> bool {
    let options = waiter.options();
    let is_brief = waiter.request.wait.is_some_and(|wait| wait < REFRESH);
    let may_fail = options.policy == QueuePolicy::Now || is_brief;
    waiter.stall_allowance.is_some()
        || is_brief && options.policy == QueuePolicy::Fifo
        || may_fail && waiter.request.locks.iter().any(|lock| engine.cleanup.is_releasing(&lock.name))
}

async fn serve(engine: Rc<Engine>, mut waiter: Admitted, mut driver: Box<Driver>) {
    loop {
        let result = tokio::select! {
            biased;
            () = poll_fn(|context| waiter.reply.poll_over(context)) => None,
            () = engine.closing.cancelled() => Some(Err(Refusal::Error(engine.shared.queues.rejection()))),
            result = drive(&engine, &waiter, &mut driver) => result,
        };
        engine.blocked.borrow_mut().remove(&waiter.seq);
        let refusal = match result {
            Some(Ok(grants)) => {
                deliver::offer(&engine, &waiter, &grants, Path::Queued);
                return;
            }
            Some(Err(refusal)) => Some(refusal),
            None => None,
        };
        // The next waiter inherits the claim. Otherwise a client with short waits would never reach the front.
        let successor =
            (!waiter.is_set()).then(|| engine.shared.queues.take_successor(waiter.options())).flatten();
        if successor.is_none() {
            finish(&engine, &waiter);
        }
        if let Some(refusal) = refusal {
            refusal::report(&engine, waiter, refusal);
        }
        let Some(successor) = successor else { return };
        driver.pass_to(policy(&engine, &successor), successor.requested_at, &successor.options().note);
        waiter = successor;
    }
}

fn finish(engine: &Engine, waiter: &Waiter) {
    waiter.request.locks.iter().for_each(|options| engine.shared.queues.finish(options, waiter.seq, false));
}

/// Runs the driver. Returns `None` if the waiter's future is no longer polled, and so would not take the lease.
async fn drive(
    engine: &Engine,
    waiter: &Admitted,
    driver: &mut Driver,
) -> Option<Result<PerLock<Granted>, Refusal>> {
    if may_follow_release(engine, waiter) {
        Box::pin(driver.wait_for_releases()).await;
    }
    let mut probe_at = engine.clock.now().after(REFRESH / 2);
    loop {
        if let Some(outage) = driver.outage() {
            report_outage(engine, waiter, outage);
        } else if let Some((busy, _)) = driver.waiting() {
            report_waiting(engine, waiter, busy.ahead);
            let now = engine.clock.now();
            if now >= probe_at {
                probe_at = now.after(REFRESH / 2);
                waiter.reply.probe(now, waiter.max_stall(WAITER_TTL - REFRESH / 2)).then_some(())?;
            }
        }
        if let Some(check) = waiter.request.marker_check.as_ref().filter(|_| driver.is_woken())
            && Box::pin(share_marker(engine, waiter, check)).await.is_some()
        {
            return Some(Err(Refusal::Error(marked_error(waiter))));
        }
        if let Some(result) = driver.step().await {
            if let (Err(Refusal::Busy(busy)), false) = (&result, waiter.is_set()) {
                engine.shared.queues.report(waiter.options(), waiter.seq, Status::Blocked(busy.ahead));
            }
            return Some(result);
        }
    }
}

/// Reads the marker that would make a waiter's claim needless. If it exists, ends the wait of each task behind that looks
/// for it too. A failed read proves nothing, and the claim goes ahead.
async fn share_marker(engine: &Engine, waiter: &Waiter, check: &MarkerCheck) -> Option<()> {
    let Marker { kind, name, key, .. } = &check.planned;
    let sent = engine.clock.now();
    let read = engine.store.ledger()?.markers_with_key(*kind, name, key);
    let read = engine.call(Op::Ledger, Some(name), engine.latency.lookup(), read);
    // It goes before new work, because the lock may be waiting for this claim.
    let marker = engine.in_turn(Urgency::Ordinary, read).await.ok()?.into_iter().next()?;
    let is_served = |other: &Waiter| {
        other.requested_at <= sent
            && other.request.marker_check.as_ref().is_some_and(|it| it.looks_for(&marker))
    };
    for other in engine.shared.queues.take_if(waiter.options(), is_served) {
        other.request.marker_check.iter().for_each(|it| it.report(Finding::Marked(Box::new(marker.clone()))));
        other.reply.fail(marked_error(&other));
    }
    check.report(Finding::Marked(Box::new(marker)));
    Some(())
}

/// Returns the error that ends a wait whose marker was found.
fn marked_error(waiter: &Waiter) -> Error {
    let busy = Box::new(Busy::unknown(waiter.options().name.clone(), None));
    Error::TimedOut { waited: waiter.request.wait.unwrap_or_default(), busy }
}

fn report_waiting(engine: &Engine, waiter: &Admitted, ahead: Option<u32>) {
    let queues = &engine.shared.queues;
    queues.report(waiter.options(), waiter.seq, Status::Blocked(ahead));
    if engine.blocked.borrow_mut().insert(waiter.seq, waiter.0.clone()).is_none() {
        waiter.mark_reached();
        queues.waiter_added.notify_one();
        engine.emit(&Event::Waiting { name: waiter.options().name.clone(), ahead });
    }
}

/// Fails the tasks behind a waiter that would have given up by now, had they sent its requests.
fn report_outage(engine: &Engine, waiter: &Waiter, outage: &Outage) {
    // Any other error concerns the waiter's own options.
    if !matches!(outage.error, Error::Store(_)) {
        return;
    }
    let queues = &engine.shared.queues;
    let now = engine.clock.now();
    let gives_up = |other: &Waiter| {
        policy(engine, other).gives_up_at(outage, engine.shared.timeout).is_some_and(|at| at <= now)
    };
    for options in &waiter.request.locks {
        queues.take_if(options, gives_up).iter().for_each(|other| other.reply.fail(outage.error.clone()));
        queues.report(options, waiter.seq, Status::Failing(Box::new(outage.error.clone())));
    }
}
