//! Sends the [`Combined`] requests. Each only supplies a first response, from which the usual paths go on.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::sync::Arc;

use leasehold_core::{
    BootTime, Busy, Claim, Combined, Error, LockName, Lost, LostReason, Marker, MarkerOutcome, Op, Release,
    ReleaseMode, Renew, Result, State, UnlessMarked,
};
use tokio::sync::oneshot;

use crate::engine::claim::Record;
use crate::engine::context::Engine;
use crate::engine::context::admission::Urgency;
use crate::engine::context::cleanup::Ending;
use crate::engine::ops::driver::FirstAttempt;
use crate::engine::ops::{acquire, renew};
use crate::engine::options::Validity;
use crate::engine::shared::Shared;
use crate::engine::shared::marker_check::{Finding, MarkerCheck};
use crate::engine::shared::waiter::Admitted;
use crate::engine::state::LeaseInner;

/// Makes a try that checks for a marker. Returns the attempt to go on from, or `None` if the waiter has failed: as busy,
/// if the request has found the marker or was declined.
pub(super) async fn claim(engine: &Engine, waiter: &Admitted, check: &MarkerCheck) -> Option<FirstAttempt> {
    let options = waiter.options();
    let is_simple = options.allows_combined_claim() && !acquire::may_follow_release(engine, waiter);
    let busy = || busy(&options.name);
    let (Some(store), Ok(claim)) =
        (engine.store.combined().filter(|_| is_simple), acquire::new_claim(engine, options))
    else {
        waiter.reply.fail(busy());
        return None;
    };
    let mut attempt = None;
    let request = async {
        let claim = Claim { not_after: engine.not_after(), ..claim };
        let attempt = attempt.insert(FirstAttempt { claim, sent: engine.clock.now(), response: None });
        send_claim(engine, store, attempt, acquire::first_record(waiter), &check.planned).await
    };
    let response = tokio::select! {
        biased;
        () = poll_fn(|context| waiter.reply.poll_over(context)) => Err(None),
        () = engine.closing.cancelled() => Err(None),
        response = engine.in_turn(Urgency::NewWork, request) => response.map_err(Some),
    };
    let error = match (response, attempt) {
        (Ok(UnlessMarked::Granted(status)), Some(attempt)) => {
            if let State::Granted(grant) = &status.state {
                check.report(Finding::Unmarked(grant.token));
            }
            return Some(FirstAttempt { response: Some(Ok(status)), ..attempt });
        }
        (Ok(UnlessMarked::Marked(marker)), _) => {
            check.report(Finding::Marked(marker));
            busy()
        }
        (Ok(_), _) => busy(),
        // Separate requests show which part was refused, and may still find the marker.
        (Err(Some(error)), _) if is_refusal(&error) => busy(),
        (Err(error), Some(attempt)) => return Some(FirstAttempt { response: error.map(Err), ..attempt }),
        (Err(error), None) => error.unwrap_or_else(|| engine.shared.queues.rejection()),
    };
    waiter.reply.fail(error);
    None
}

async fn send_claim(
    engine: &Engine,
    store: &dyn Combined,
    FirstAttempt { claim, sent, .. }: &FirstAttempt,
    record: Record,
    marker: &Marker,
) -> Result<UnlessMarked> {
    let request = match record {
        Record::Fresh => store.claim_unless_marked(claim, marker),
        Record::Missing | Record::Kept => store.claim_ordinary_unless_marked(claim, marker),
    };
    let response = engine.timed(Op::Claim, Some(&claim.name), engine.shared.timeout, request).await;
    if response.is_ok() {
        engine.latency.record(*sent, engine.clock.now());
    }
    report_claim(&engine.shared, &claim.name, *sent, &response);
    response
}

/// Returns the error of an acquire whose request has found the marker, or was declined.
pub(crate) fn busy(name: &LockName) -> Error {
    Error::Busy(Box::new(Busy::unknown(name.clone(), None)))
}

pub(crate) fn report_claim(
    shared: &Shared,
    name: &LockName,
    sent: BootTime,
    response: &Result<UnlessMarked>,
) {
    // A request that has only read must not bring a sweep nearer.
    let op = if matches!(response, Ok(UnlessMarked::Granted(_)) | Err(_)) { Op::Claim } else { Op::Ledger };
    shared.report_request(op, Some(name), sent, response.as_ref().err());
}

fn is_refusal(error: &Error) -> bool {
    !error.may_be_outage() && !error.outcome_unknown()
}

/// The channels of [`release`].
#[derive(Debug)]
pub(crate) struct MarkedRelease {
    /// It is dropped if no request was sent.
    pub(crate) marked: oneshot::Sender<Result<MarkerOutcome>>,
    /// It closes once the caller has stored the marker by other means, or has given up.
    pub(crate) may_release: oneshot::Receiver<Infallible>,
    pub(crate) released: oneshot::Sender<Result<()>>,
}

/// Ends a lease for its holder, and sends its release together with a marker. If the store does not release it, the claim
/// is renewed until the caller is done with the marker.
pub(crate) fn release(engine: &Rc<Engine>, lease: Arc<LeaseInner>, marker: Marker, channels: MarkedRelease) {
    match engine.watchdog.remove(&lease) {
        Some(renewal) => {
            release_ended(engine, Ending::new(lease, renewal, &engine.shared), marker, None, channels)
        }
        None => drop(channels.released.send(Err(Lost::new(LostReason::Released).into()))),
    }
}

/// Like [`release`], for a lease that has ended. `first` is the response to an attempt on a direct connection.
pub(crate) fn release_ended(
    engine: &Rc<Engine>,
    mut ending: Ending,
    marker: Marker,
    first: Option<Result<(MarkerOutcome, bool)>>,
    channels: MarkedRelease,
) {
    let MarkedRelease { marked, may_release, released } = channels;
    let owned = engine.clone();
    engine.spawn_until_exit(async move {
        let engine = owned;
        let is_settled = ending.renewal.record == Record::Fresh && ending.lost.is_none();
        // Returns whether the store has released it, if that is known.
        let send = async {
            let Some(store) = engine.store.combined().filter(|_| is_settled) else {
                drop(marked);
                drop(may_release.await);
                return Some(false);
            };
            let response = if let Some(response) = first {
                response
            } else {
                send_release(&engine, &marker, store.mark_and_release(&marker, ending.renewal.claim_id)).await
            };
            drop(marked.send(response.clone().map(|(outcome, _)| outcome)));
            match response {
                Ok((_, is_released)) => Some(is_released),
                Err(error) => {
                    drop(may_release.await);
                    (!error.outcome_unknown()).then_some(false)
                }
            }
        };
        let is_released = tokio::select! {
            biased;
            is_released = send => is_released,
            never = keep_renewing(&engine, &ending) => match never {},
        };
        ending.ended_at = engine.clock.now();
        ending.may_be_released = is_released.is_none();
        let first = (is_released == Some(true)).then_some(Ok(Release::Released));
        ending.send(&engine, ReleaseMode::Open, first, Some(released));
    });
}

/// Sends a request that writes this marker and releases a lease.
pub(crate) async fn send_release<T>(
    engine: &Engine,
    marker: &Marker,
    request: impl Future<Output = Result<T>>,
) -> Result<T> {
    let request = engine.call(Op::Release, Some(&marker.name), engine.shared.timeout, request);
    engine.in_turn(Urgency::Result, request).await
}

/// Renews the claim of a lease that has ended, for as long as the store has it.
async fn keep_renewing(engine: &Engine, Ending { lease, renewal, lost, .. }: &Ending) -> Infallible {
    let mut validity = Validity { sent: renewal.sent, ttl: renewal.granted };
    let mut renewals = renewal.renewals;
    while lost.is_none() {
        engine.clock.sleep_until(validity.renew_at()).await;
        let renew = Renew { claim: Arc::new(lease.to_claim(renewal)), tenure: lease.tenure(), renewals };
        match Box::pin(renew::now(engine, &renew)).await {
            Ok(renewed) => validity = renewed,
            Err(Error::Lost(_)) => break,
            Err(_) => validity.sent = engine.clock.now(),
        }
        renewals += 1;
    }
    pending().await
}
