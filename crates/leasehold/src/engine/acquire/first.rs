//! The first attempt of an acquire. It is sent in a batch, and needs no task, timer or local queue of its own.
//!
//! Only a plain grant is handled here. In any other case the waiter moves to the front of a local queue, and the
//! acquire loop continues with its claim.

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;

use leasehold_core::{BootTime, Claim, ClaimStatus, Cursor, OnResult, Op, Result, State, fault};

use super::grant::{self, Destination, Granted};
use crate::engine::early::EarlyClaim;
use crate::engine::renew::Record;
use crate::engine::wait_queue::{TimedOutWaiter, Waiter};
use crate::engine::{Engine, release};

/// A waiter that is in no local queue, because no other task of this client held or wanted its lock.
#[derive(Debug)]
pub(crate) struct LoneWaiter {
    pub(super) waiter: Waiter,
    /// Whether it has yet to be served, timed out or queued.
    pending: bool,
}

impl LoneWaiter {
    pub(crate) fn new(waiter: Waiter) -> Self {
        Self { waiter, pending: true }
    }

    fn is_waiting(&self) -> bool {
        self.pending && self.waiter.reply.is_waiting()
    }
}

impl Drop for LoneWaiter {
    /// Fails the waiter if the engine stops first. It would otherwise wait forever.
    fn drop(&mut self) {
        if self.pending {
            self.waiter.reply.fail(&release::client_closed());
        }
    }
}

/// A fresh claim that has been sent once.
#[derive(Debug)]
pub(crate) struct SentClaim {
    pub(crate) claim: Claim,
    /// When it was sent, and the result. `None` if the request was abandoned.
    pub(crate) response: Option<(BootTime, Result<ClaimStatus>)>,
}

/// The members of a batch whose result is outstanding.
type Members = RefCell<Vec<Option<LoneWaiter>>>;

/// Starts an acquire.
pub(crate) fn start(engine: &Rc<Engine>, lone: LoneWaiter) {
    if lone.waiter.options.allows_fresh_claim() {
        engine.first_attempts.push(lone);
    } else {
        enqueue(engine, lone, None);
    }
}

/// Moves a waiter to the front of its local queue, and starts the acquire loop.
pub(crate) fn enqueue(engine: &Rc<Engine>, mut lone: LoneWaiter, sent: Option<SentClaim>) {
    let queue = engine.settings.queues.queue_of(&lone.waiter);
    if std::mem::take(&mut lone.pending) {
        queue.push_front(lone.waiter.clone());
    }
    if engine.closing.is_cancelled() {
        engine.fail(&queue, &engine.settings.queues.rejection(&engine.store_name));
    }
    engine.service_queue(&queue);
    engine.spawn(super::run(engine.clone(), queue, sent.map(|sent| (lone.waiter.clone(), sent))));
}

/// Sends one batch of first attempts.
pub(crate) async fn send(engine: Rc<Engine>, batch: Vec<LoneWaiter>) {
    engine.settings.early.set_concurrent(batch.len() > 1 || engine.first_attempts.in_flight() > 1);
    let this_task = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
    let (capabilities, not_after) = (engine.store.capabilities(), engine.claims.not_after());
    let (mut members, mut claims) = (Vec::with_capacity(batch.len()), Vec::with_capacity(batch.len()));
    let closing = engine.closing.is_cancelled();
    for lone in batch {
        let Waiter { reply, options, .. } = &lone.waiter;
        // If other tasks have queued in the meantime, the acquire loop reserves tokens for them.
        let alone =
            !closing && reply.wake_on_abandon(&this_task) && !engine.settings.queues.has_queue(options);
        // The acquire loop also reports why a claim cannot be made.
        match alone.then(|| engine.claims.new_claim(options, 1)) {
            Some(Ok(claim)) if capabilities.check(&claim).is_ok() => {
                claims.push(Claim { not_after, ..claim });
                members.push(Some(lone));
            }
            _ => enqueue(&engine, lone, None),
        }
    }
    if !claims.is_empty() {
        let call =
            async |on_result: OnResult<'_, ClaimStatus>| engine.store.claim_fresh(&claims, on_result).await;
        collect(&engine, (members, &claims), engine.clock.now(), Destination::Watchdog(None), call).await;
    }
}

/// Awaits the reply to a claim that its caller has written. If that had no effect, sends the claim the usual way.
pub(crate) async fn finish_early(engine: Rc<Engine>, (lone, early): (LoneWaiter, EarlyClaim)) {
    let EarlyClaim { claim, sent, reply } = early;
    poll_fn(|context| Poll::Ready(lone.waiter.reply.wake_on_abandon(context.waker()))).await;
    let claims = [claim];
    let call = async |on_result: OnResult<'_, ClaimStatus>| match reply.await {
        Some(result) => {
            let status = |(grant, at)| ClaimStatus {
                state: State::Granted(grant),
                cursor: Cursor::default(),
                server_time: Some(at),
            };
            on_result(0, result.map(status));
        }
        None => engine.store.claim_fresh(&claims, on_result).await,
    };
    collect(&engine, (vec![Some(lone)], &claims), sent, Destination::Inbox, call).await;
}

/// Makes the call for these waiters' claims, and handles its results, their timeouts and their cancellation.
async fn collect(
    engine: &Rc<Engine>,
    (members, claims): (Vec<Option<LoneWaiter>>, &[Claim]),
    sent: BootTime,
    destination: Destination<'_>,
    call: impl AsyncFnOnce(OnResult<'_, ClaimStatus>),
) {
    let members = Members::new(members);
    let on_result = |index: usize, result| {
        let lone = members.borrow_mut()[index].take();
        if let Some(lone) = lone {
            settle(engine, (lone, &claims[index]), sent, destination, result);
        }
    };
    let call = engine.call_batch(Op::Claim, (claims, |claim| &claim.name), call, on_result);
    let abandoned = poll_fn(|_| {
        if members.borrow().iter().flatten().any(LoneWaiter::is_waiting) {
            Poll::Pending
        } else {
            Poll::Ready(())
        }
    });
    tokio::select! {
        biased;
        () = call => return,
        () = time_out(engine, &members) => {}
        () = abandoned => {}
        () = engine.closing.cancelled() => {}
    }
    for (lone, claim) in members.take().into_iter().zip(claims) {
        if let Some(lone) = lone {
            enqueue(engine, lone, Some(SentClaim { claim: claim.clone(), response: None }));
        }
    }
}

/// Handles the result of one first attempt.
fn settle(
    engine: &Rc<Engine>,
    (mut lone, claim): (LoneWaiter, &Claim),
    sent: BootTime,
    destination: Destination<'_>,
    result: Result<ClaimStatus>,
) {
    let sent = if fault!("validity_from_reply") { engine.clock.now() } else { sent };
    if let Ok(ClaimStatus { state: State::Granted(grant), server_time, .. }) = result {
        let granted = Granted { claim, grant, sent, renewals: 0, record: Record::Fresh };
        if lone.pending && grant.ttl >= claim.ttl && granted.is_valid(&engine.claims, &engine.clock) {
            engine.claims.record_server_time(server_time);
            engine.settings.queues.mark_held(&lone.waiter.options);
            if grant::deliver(engine, &lone.waiter, &granted, destination) {
                lone.pending = false;
                return;
            }
        }
    }
    enqueue(engine, lone, Some(SentClaim { claim: claim.clone(), response: Some((sent, result)) }));
}

/// Times out the members whose wait ends while the store is silent. Never returns.
async fn time_out(engine: &Rc<Engine>, members: &Members) {
    loop {
        let (now, first_attempt) = (engine.clock.now(), engine.first_attempt());
        let mut next = None::<BootTime>;
        for lone in members.borrow_mut().iter_mut().flatten().filter(|lone| lone.pending) {
            match lone.waiter.deadline(first_attempt) {
                Some(deadline) if deadline <= now => {
                    lone.pending = false;
                    engine.time_out(TimedOutWaiter::unanswered(lone.waiter.clone()));
                }
                Some(deadline) => next = Some(next.map_or(deadline, |next| next.min(deadline))),
                None => {}
            }
        }
        match next {
            Some(next) => engine.clock.sleep_until(next).await,
            None => pending().await,
        }
    }
}
