//! Starts acquires. A first attempt is sent in a batch, and needs no task or timer of its own. Any response but a full
//! grant goes to the [driver](super::driver).

use std::cell::RefCell;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use leasehold_core::{BootTime, Claim, ClaimStatus, OnResult, Op, Result, State};

use crate::engine::context::Engine;
use crate::engine::ops::deliver::{self, Granted};
use crate::engine::ops::driver::FirstAttempt;
use crate::engine::ops::{acquire, combined, refusal};
use crate::engine::shared::Status;
use crate::engine::shared::paths::Path;
use crate::engine::shared::queues::{Due, TimedOut};
use crate::engine::shared::waiter::Admitted;

/// Timers stop during suspend. This limits how late after a resume an overdue wait ends.
const MAX_SLEEP: Duration = Duration::from_secs(1);

/// The members of a batch whose result is outstanding.
type Members = RefCell<Vec<Option<Admitted>>>;

pub(crate) fn start(engine: &Rc<Engine>, waiter: Admitted) {
    if let Some(check) = waiter.combined_check().cloned() {
        let owned = engine.clone();
        engine.spawn_tracked(async move {
            if let Some(FirstAttempt { claim, sent, response }) =
                combined::claim(&owned, &waiter, &check).await
            {
                settle(&owned, waiter, &claim, sent, response);
            }
        });
    } else if !waiter.is_set()
        && waiter.options().allows_fresh_claim()
        && !acquire::may_follow_release(engine, &waiter)
    {
        engine.first_attempts.push(waiter);
    } else {
        acquire::start(engine, waiter, None);
    }
}

/// Starts or fails each waiter that leaves a local queue. Never returns.
pub(crate) async fn serve_queues(engine: Rc<Engine>) {
    let queues = &engine.shared.queues;
    loop {
        let now = engine.clock.now();
        let timing = engine.timing();
        let extended = now.after(timing.attempt).after(timing.extra);
        let Due { admitted, timed_out, next } = queues.take_due(now, extended, timing.has_just_resumed(now));
        admitted.into_iter().for_each(|waiter| start(&engine, waiter));
        refusal::report_timeouts(&engine, timed_out);
        let wake_at = next.map(|at| if engine.clock.runs() { at.min(now.after(MAX_SLEEP)) } else { at });
        tokio::select! {
            biased;
            () = queues.due.notified() => {}
            () = sleep_until(&engine, wake_at) => {}
        }
        if let Some(wake_at) = wake_at {
            engine.stops.check(wake_at);
        }
    }
}

async fn sleep_until(engine: &Engine, time: Option<BootTime>) {
    match time {
        Some(time) => engine.clock.sleep_until(time).await,
        None => pending().await,
    }
}

/// Sends one batch of first attempts.
pub(crate) async fn send(engine: Rc<Engine>, batch: Vec<Admitted>) {
    let not_after = engine.not_after();
    let is_closing = engine.closing.is_cancelled();
    let mut members = Vec::with_capacity(batch.len());
    let mut claims = Vec::with_capacity(batch.len());
    for waiter in batch {
        match acquire::new_claim(&engine, waiter.options()) {
            Ok(claim) if !is_closing && waiter.reply.is_waiting() => {
                claims.push(Claim { not_after, ..claim });
                members.push(Some(waiter));
            }
            _ => acquire::start(&engine, waiter, None),
        }
    }
    if claims.is_empty() {
        return;
    }
    let jobs = members.iter().flatten().filter(|waiter| waiter.options().is_job).count();
    let _jobs = (jobs > 0).then(|| engine.ledger_requests.count_claims(jobs));
    let members = Members::new(members);
    let sent = engine.clock.now();
    let on_result = |index: usize, response| {
        let waiter = members.borrow_mut()[index].take();
        if let Some(waiter) = waiter {
            settle(&engine, waiter, &claims[index], sent, response);
        }
    };
    let call = async |on_result: OnResult<'_, ClaimStatus>| {
        engine.with_room_for(claims.len(), engine.store.claim_fresh(&claims, on_result)).await;
    };
    let on_response = |index, response: Result<_>| {
        if jobs > 0 && response.is_ok() {
            engine.ledger_requests.note_response(engine.clock.now());
        }
        on_result(index, Some(response));
    };
    let batch = engine.call_batch(Op::Claim, &claims, |claim| &claim.name, call, on_response);
    let abandoned = poll_fn(|context| {
        let is_wanted =
            members.borrow().iter().flatten().any(|waiter| waiter.reply.poll_over(context).is_pending());
        if is_wanted { Poll::Pending } else { Poll::Ready(()) }
    });
    tokio::select! {
        biased;
        () = batch => return,
        () = time_out(&engine, &members, sent) => {}
        () = abandoned => {}
        () = engine.closing.cancelled() => {}
    }
    (0..claims.len()).for_each(|index| on_result(index, None));
}

fn settle(
    engine: &Rc<Engine>,
    waiter: Admitted,
    claim: &Claim,
    sent: BootTime,
    response: Option<Result<ClaimStatus>>,
) {
    if let Some(Ok(ClaimStatus { state: State::Granted(grant), server_time, .. })) = response
        && let Some(granted) = Granted::at_once(&engine.shared, claim, sent, grant, server_time)
    {
        let granted = Granted { record: acquire::first_record(&waiter), ..granted };
        deliver::offer(engine, &waiter, &[granted], Path::Batched);
        return;
    }
    acquire::start(engine, waiter, Some(FirstAttempt { claim: claim.clone(), sent, response }));
}

/// Fails the members whose wait ends while the store is silent. They stay in the batch, so that their claims are
/// withdrawn after it. Never returns.
async fn time_out(engine: &Rc<Engine>, members: &Members, sent: BootTime) {
    let mut reported = Vec::new();
    loop {
        let now = engine.clock.now();
        let timing = engine.timing();
        let silent_since = timing.resumed_at.map_or(sent, |resumed_at| resumed_at.max(sent));
        let mut timed_out = Vec::new();
        let mut next = None::<BootTime>;
        for waiter in members.borrow().iter().flatten() {
            match waiter
                .deadline()
                .map(|deadline| timing.wait_ends(deadline, silent_since).after(timing.extra))
            {
                Some(end) if end > now => next = Some(next.map_or(end, |next| next.min(end))),
                Some(_) if !reported.contains(&waiter.seq) => {
                    reported.push(waiter.seq);
                    timed_out.push(TimedOut {
                        waiter: Admitted(waiter.0.clone()),
                        ahead: None,
                        status: Status::Unknown,
                    });
                }
                Some(_) | None => {}
            }
        }
        refusal::report_timeouts(engine, timed_out);
        sleep_until(engine, next).await;
    }
}
