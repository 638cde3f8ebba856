//! The release path, for every claim: those that were released, dropped, broken, cancelled or left with an unknown
//! outcome. Batches and direct connections only supply the first response.
//!
//! Each release is retried until the store acknowledges it, fails permanently, or has dropped the claim itself. A claim
//! that is tied to a live session never expires, and the session may carry other claims and last for days. A refused
//! login is not permanent, because the password may be being rotated.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Backoff, BootTime, ClaimId, Expiry, LockName, Lost, LostReason, OnResult, Op, Release, ReleaseMode,
    Result, fault,
};
use tokio::sync::oneshot;

use crate::engine::claim::Record;
use crate::engine::context::Engine;
use crate::engine::context::cleanup::{Ending, PendingRelease, Unacknowledged};
use crate::engine::context::wake_batch::Wakeup;
use crate::engine::errors::is_permanent;
use crate::engine::ops::breaks;
use crate::engine::options::JITTER;
use crate::engine::shared::Shared;
use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::RenewalState;
use crate::telemetry::event::Event;

/// The delays between attempts to release a claim.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2)).with_jitter(JITTER);

/// Receives the result of a release: `Error::Lost` if the claim held nothing, or the store's error after the timeout.
pub(crate) type Reply = Option<oneshot::Sender<Result<()>>>;

/// Releases a claim by its id. The store keeps it for at most `ttl`.
pub(crate) fn by_id(
    engine: &Rc<Engine>,
    name: &LockName,
    id: ClaimId,
    ttl: Duration,
    mode: ReleaseMode,
    reply: Reply,
) {
    let pending =
        PendingRelease { mode, reply, ..PendingRelease::new(engine, name, id, ttl, engine.clock.now()) };
    engine.spawn(pending.send(engine.clone()));
}

/// Like [`by_id`], after the caller's own attempt has failed. That failure is not reported and causes no delay.
pub(crate) fn retry_by_id(engine: &Rc<Engine>, name: &LockName, id: ClaimId, ttl: Duration, reply: Reply) {
    let pending = PendingRelease::new(engine, name, id, ttl, engine.clock.now());
    let pending = PendingRelease { may_be_released: true, reply, ..pending };
    engine.spawn(pending.send(engine.clone()));
}

/// Releases a lease in the store.
pub(crate) fn lease(engine: &Rc<Engine>, lease: Arc<LeaseInner>, mode: ReleaseMode, reply: Reply) {
    match engine.watchdog.remove(&lease) {
        Some(renewal) => Ending::new(lease, renewal, &engine.shared).send(engine, mode, None, reply),
        None => send_reply(engine, reply, Err(Lost::new(LostReason::Released).into())),
    }
}

/// Disposes of a lease that no caller has received: passes it to the next local waiter, or releases it.
pub(crate) fn undelivered(engine: &Rc<Engine>, retracted: Arc<LeaseInner>) {
    if retracted.has_shared_id() {
        keep(engine, &retracted);
        return;
    }
    match engine.shared.hand_off(&retracted) {
        Some(Ok(next)) => engine.watchdog.recheck(&[next]),
        Some(Err(unwanted)) => lease(engine, unwanted, ReleaseMode::Open, None),
        None => lease(engine, retracted, ReleaseMode::Open, None),
    }
}

/// Stops renewing a lease without releasing it. It lasts until its TTL expires, unless another process
/// continues it with its ticket.
pub(crate) fn keep(engine: &Rc<Engine>, lease: &LeaseInner) {
    let Some(renewal) = engine.watchdog.remove(lease) else { return };
    lease.end(LostReason::Released);
    if renewal.record != Record::Kept {
        let owned = engine.clone();
        let claim = lease.to_claim(&renewal);
        let tracked = engine.cleanup.track_until_exit();
        // A failure only makes the lease end sooner, and there is no caller to report it to.
        engine.spawn(async move { drop((owned.persist(&claim).await, tracked)) });
    }
    if renewal.occupies_name {
        engine.shared.queues.vacate(&lease.name);
    }
}

fn send_reply(engine: &Engine, reply: Reply, result: Result<()>) {
    if let Some(reply) = reply {
        engine.wakeups.push(Wakeup::Released(reply, result));
    }
}

impl Ending {
    /// Ends a lease that is no longer renewed.
    pub(crate) fn new(lease: Arc<LeaseInner>, mut renewal: RenewalState, shared: &Shared) -> Self {
        let lost = lease.reason().or(lease.is_gone().then_some(LostReason::StoreForgot));
        let ended_at = shared.clock.now();
        lease.end(lost.unwrap_or(LostReason::Released));
        // The holder may have noticed a loss before the watchdog. Local waiters need not wait for that release.
        if lost.is_some() && std::mem::take(&mut renewal.occupies_name) {
            shared.queues.vacate(&lease.name);
        } else if renewal.occupies_name {
            shared.queues.mark_releasing(&lease);
        }
        Self { lease, renewal, lost, ended_at, may_be_released: false }
    }

    /// Releases the lease in the store. `first` is the response to an attempt on a direct connection.
    pub(crate) fn send(
        self,
        engine: &Rc<Engine>,
        mode: ReleaseMode,
        first: Option<Result<Release>>,
        reply: Reply,
    ) {
        let lease = &self.lease;
        let mode = self.with_min_cooldown(mode);
        let is_settled = self.renewal.record == Record::Fresh && mode == ReleaseMode::Open;
        let pending =
            PendingRelease::new(engine, &lease.name, self.renewal.claim_id, lease.ttl(), self.ended_at);
        let may_be_released = self.may_be_released;
        let pending = PendingRelease { mode, may_be_released, ending: Some(self), reply, ..pending };
        match first {
            Some(response) => pending.resume(engine, response),
            None if is_settled => engine.settled_releases.push(pending),
            None => drop(engine.spawn(pending.send(engine.clone()))),
        }
    }

    /// Extends the release's cooldown to cover the rest of the lease's `at_least` time.
    fn with_min_cooldown(&self, mode: ReleaseMode) -> ReleaseMode {
        let terms = &self.lease.terms;
        let left = self.renewal.since.after(terms.claim.lock_delay.at_least).since(self.ended_at);
        match mode {
            mode if left.is_zero() || self.lease.is_unused() => mode,
            ReleaseMode::Open => ReleaseMode::Closed { lasting: left, note: terms.note.clone() },
            ReleaseMode::Closed { lasting, note } => ReleaseMode::Closed { lasting: lasting.max(left), note },
        }
    }

    /// Reports the end of the release to the observers, and lets the next local waiter proceed.
    pub(crate) fn finish(&self, shared: &Shared, is_acknowledged: bool) {
        let lease = &self.lease;
        if is_acknowledged && self.lost.is_none() && lease.is_received() {
            let name = lease.name.clone();
            let token = lease.token();
            let held = self.ended_at.since(lease.since);
            shared.events.emit(&Event::Released { name, token, held, handed_on: false });
        }
        if self.renewal.occupies_name {
            shared.queues.vacate(&lease.name);
        }
    }
}

fn expires_itself(engine: &Engine) -> bool {
    engine.store.capabilities().expiry == Expiry::PerClaim || fault!("session_release_abandoned")
}

impl PendingRelease {
    /// Starts to track a release that was requested at `since`.
    fn new(engine: &Engine, name: &LockName, id: ClaimId, ttl: Duration, since: BootTime) -> Self {
        let expires = since.after(ttl);
        let claim = Unacknowledged { ttl, expires: expires_itself(engine).then_some(expires) };
        Self {
            name: name.clone(),
            id,
            mode: ReleaseMode::Open,
            expires,
            report_by: Some(since.after(engine.shared.timeout)),
            failures: 0,
            may_be_released: false,
            was_denied: false,
            is_logged_in: false,
            ending: None,
            reply: None,
            _tracked: engine.cleanup.track_release(name, id, claim),
        }
    }

    /// Continues from the response to a first attempt.
    fn resume(mut self, engine: &Rc<Engine>, response: Result<Release>) {
        if !self.on_response(engine, response) {
            engine.spawn(self.send(engine.clone()));
        }
    }

    /// Sends the release by itself, and retries it. Neither a delay nor a retry outlasts the caller's timeout.
    async fn send(mut self, engine: Rc<Engine>) {
        let clock = &engine.clock;
        loop {
            let mut timeout = engine.shared.timeout;
            if let Some(retries) = self.failures.checked_sub(1) {
                let next = clock.now().after(BACKOFF.delay(retries));
                Box::pin(clock.sleep_until(self.report_by.map_or(next, |by| by.min(next)))).await;
                self.is_logged_in = self.was_denied
                    && Box::pin(engine.is_logged_in(&self.name, self.time_left(&engine))).await;
                timeout = self.time_left(&engine);
            }
            let request = engine.store.release(&self.name, self.id, self.mode.clone());
            let cut_off = clock.now().after(timeout);
            let mut response = engine.call(Op::Release, Some(&self.name), timeout, request).await;
            if response.is_err() && timeout < engine.shared.timeout && clock.now() >= cut_off {
                // Report how long the caller has waited, not how much was left for the last attempt.
                response = Err(engine.no_response(Op::Release, Some(&self.name), engine.shared.timeout));
            }
            if self.on_response(&engine, response) {
                return;
            }
        }
    }

    /// Returns the timeout for a request after the first.
    fn time_left(&self, engine: &Engine) -> Duration {
        let left = |by: BootTime| by.since(engine.clock.now()).max(engine.latency.lookup());
        self.report_by.map_or(engine.shared.timeout, left)
    }

    /// Handles the response to one attempt. Returns `false` if another is needed.
    fn on_response(&mut self, engine: &Rc<Engine>, response: Result<Release>) -> bool {
        let error = match response {
            Ok(release) => {
                engine.cleanup.acknowledged(&self.name, self.id);
                self.report(engine, Ok(release == Release::Released || self.may_be_released));
                return true;
            }
            Err(error) => error,
        };
        if self.failures == 0 {
            engine.emit(&Event::ReleaseFailed { name: self.name.clone(), error: error.clone() });
        }
        self.failures = self.failures.saturating_add(1);
        self.may_be_released = true;
        self.was_denied = !self.is_logged_in && engine.may_be_refused_login(&error);
        let is_permanent = is_permanent(&error) && !self.was_denied;
        let now = engine.clock.now();
        // The TTL may be shorter than the timeout. In that case, report the store's error at expiry.
        if is_permanent || self.report_by.is_some_and(|by| now >= by.min(self.expires)) {
            self.report(engine, Err(error));
        }
        let gives_up = is_permanent || now >= self.expires && expires_itself(engine);
        if gives_up {
            engine.cleanup.gave_up(&self.name, self.id, now);
        }
        gives_up
    }

    /// Reports whether the claim was held, unless a result has been reported.
    fn report(&mut self, engine: &Rc<Engine>, was_held: Result<bool>) {
        self.report_by = None;
        let ending = self.ending.take().inspect(|ending| ending.finish(&engine.shared, was_held.is_ok()));
        let reply @ Some(_) = self.reply.take() else { return };
        let lost = |reason| Err(Lost::new(reason).into());
        match (ending, was_held) {
            (Some(Ending { lost: Some(reason), .. }), _) => send_reply(engine, reply, lost(reason)),
            // The lease was valid a moment ago, so something else has ended it.
            (Some(Ending { lease, .. }), Ok(false)) => {
                let owned = engine.clone();
                engine.spawn_tracked(async move {
                    send_reply(&owned, reply, lost(breaks::loss_reason(&owned, &lease).await));
                });
            }
            (None, Ok(false)) => send_reply(engine, reply, lost(LostReason::StoreForgot)),
            (_, result) => send_reply(engine, reply, result.map(drop)),
        }
    }
}

/// Sends one batch of releases that need no tombstone. Each one that fails is retried by itself.
pub(crate) async fn send_settled(engine: Rc<Engine>, batch: Vec<PendingRelease>) {
    let leases: Vec<_> = batch.iter().map(|pending| (pending.name.clone(), pending.id)).collect();
    let mut batch: Vec<_> = batch.into_iter().map(Some).collect();
    let on_result = |index: usize, response| {
        if let Some(pending) = batch[index].take() {
            pending.resume(&engine, response);
        }
    };
    let call =
        async |on_result: OnResult<'_, Release>| engine.store.release_settled(&leases, on_result).await;
    engine.call_batch(Op::Release, &leases, |(name, _)| name, call, on_result).await;
}
