//! Upgrades and downgrades a held lease, and cancels pending upgrades that the caller has abandoned.

use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use leasehold_core::{
    BootTime, Busy, Claim, ClaimStatus, ConfigError, Error, LockMode, Lost, LostReason, Op, ReleaseMode,
    Result, State, Token, Unsupported, fault,
};
use tokio::sync::{OwnedMutexGuard, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::engine::Engine;
use crate::engine::acquire::REFRESH;
use crate::engine::options;
use crate::engine::release;
use crate::engine::renew;
use crate::engine::retry::Retry;
use crate::engine::state::LeaseInner;
use crate::telemetry::event::Event;

/// How long an upgrade may wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// Try once.
    Try,
    /// Wait for at most this long, or indefinitely if `None`.
    For(Option<Duration>),
}

/// The result of a successful upgrade.
#[derive(Debug)]
pub(crate) struct Upgraded {
    pub(crate) token: Token,
    /// Confirms that the caller received the result. If it is dropped instead, the upgrade is undone.
    pub(crate) received: oneshot::Sender<()>,
}

/// Upgrades a reader to a writer once the other readers have left.
pub(crate) async fn upgrade_lease(
    engine: Rc<Engine>,
    lease: Arc<LeaseInner>,
    wait: Wait,
    reply: oneshot::Sender<Result<Upgraded>>,
) {
    let work = upgrade_tracked(&engine, &lease, wait, reply);
    engine.cleanup.track(work).await;
}

async fn upgrade_tracked(
    engine: &Rc<Engine>,
    lease: &Arc<LeaseInner>,
    wait: Wait,
    mut reply: oneshot::Sender<Result<Upgraded>>,
) {
    let conversion = Conversion::new(engine, lease);
    let limit = if let Wait::For(limit) = wait { limit } else { None };
    let mut upgrade = pin!(conversion.request_upgrade(wait));
    // Stop `upgrade` instead of dropping it: an abandoned request could reach the store after the request
    // that undoes it.
    tokio::select! {
        biased;
        lost = wait_for_end(lease) => drop(reply.send(Err(lost.into()))),
        () = engine.closing.cancelled() => drop(reply.send(Err(release::client_closed()))),
        () = reply.closed() => {}
        () = conversion.wait_ends(limit) => {
            conversion.stop.cancel();
            let waited = limit.unwrap_or_default();
            let report = async { drop(reply.send(Err(conversion.timed_out(waited).await))) };
            join(report, async { conversion.undo(upgrade.await.ok()).await }).await;
            return;
        }
        response = &mut upgrade => return match response {
            Ok(token) => conversion.deliver(token, reply).await,
            Err(error) if wait == Wait::Try => conversion.refuse(error, reply).await,
            Err(error) => {
                drop(reply.send(Err(error)));
                conversion.settle(None).await;
            }
        },
    }
    conversion.stop.cancel();
    conversion.undo(upgrade.await.ok()).await;
}

/// Downgrades a lease by one step. The downgrade takes effect locally at once; `reply` is sent when the store
/// has acknowledged it.
pub(crate) async fn downgrade_lease(
    engine: Rc<Engine>,
    lease: Arc<LeaseInner>,
    reply: oneshot::Sender<Result<()>>,
) {
    let work = async {
        let conversion = Conversion::new(&engine, &lease);
        conversion.begin().await;
        match lease.mode_state().downgraded() {
            // The lease must not be a reader locally while it remains the writer in the store.
            Some(downgraded) if downgraded != lease.mode() && !engine.store.capabilities().reshaping => {
                let unsupported =
                    Unsupported::new("downgrades: release the lock, then acquire it for reading");
                drop(reply.send(Err(unsupported.into())));
            }
            Some(downgraded) => {
                if downgraded != lease.mode() {
                    lease.mode_state().unsettled.store(true, Ordering::SeqCst);
                    conversion.apply_mode(downgraded, None);
                }
                conversion.settle(Some(reply)).await;
            }
            None => {
                let message = format!("{}: {} is neither a reader nor a writer", lease.name, lease.mode());
                let error = ConfigError::new(message).help("release the lease, then acquire fewer permits");
                drop(reply.send(Err(error.into())));
            }
        }
    };
    engine.cleanup.track(work).await;
}

async fn wait_for_end(lease: &LeaseInner) -> Lost {
    let mut status = lease.status();
    let reason =
        status.wait_for(|status| status.reason.is_some()).await.ok().and_then(|status| status.reason);
    Lost::new(reason.unwrap_or(LostReason::Expired))
}

/// One conversion (upgrade or downgrade) of a lease.
struct Conversion<'a> {
    engine: &'a Rc<Engine>,
    lease: &'a Arc<LeaseInner>,
    /// Excludes other conversions of the same lease.
    guard: RefCell<Option<OwnedMutexGuard<()>>>,
    /// Cancelled when the caller no longer wants the upgrade.
    stop: CancellationToken,
    /// The store's last error, if no request has succeeded since.
    last_error: RefCell<Option<Error>>,
    started: BootTime,
    /// Cancelled once the store has answered or failed the first request.
    attempted: CancellationToken,
}

/// Returns the error for an upgrade that was cancelled.
fn stopped() -> Error {
    Lost::new(LostReason::Released).into()
}

impl<'a> Conversion<'a> {
    fn new(engine: &'a Rc<Engine>, lease: &'a Arc<LeaseInner>) -> Self {
        let (guard, stop, last_error) = (RefCell::default(), CancellationToken::new(), RefCell::default());
        let (started, attempted) = (engine.clock.now(), CancellationToken::new());
        Self { engine, lease, guard, stop, last_error, started, attempted }
    }

    /// Returns once the wait is over and the first attempt has completed or timed out.
    async fn wait_ends(&self, limit: Option<Duration>) {
        let Some(limit) = limit else { return std::future::pending().await };
        let Engine { clock, latency, .. } = &**self.engine;
        clock.sleep_until(self.started.after(limit)).await;
        tokio::select! {
            () = self.attempted.cancelled() => {}
            () = clock.sleep_until(self.started.after(latency.first_attempt())) => {}
        }
    }

    /// Waits until no other conversion of this lease is in progress.
    async fn begin(&self) {
        if self.guard.borrow().is_some() {
            return;
        }
        let mode_state = self.lease.mode_state();
        let _waiting = WaitGuard::new(&mode_state.waiting);
        let guard = mode_state.guard.clone().lock_owned().await;
        self.guard.replace(Some(guard));
    }

    /// Returns the lease's claim, prepared so that resending it can convert the lease but never create one.
    fn claim(&self) -> Option<Claim> {
        let claim = self.engine.watchdog.next_claim(self.lease)?;
        // The claim succeeds itself, so a store that has lost the lease reports that. An ordinary claim would
        // be granted again or queued, and a lost lease would seem to have been held throughout.
        let predecessor = Some(claim.id);
        Some(Claim { succeeds: predecessor, tokens: 1, seen: self.engine.claims.highest_token(), ..claim })
    }

    async fn send_claim(&self, claim: &mut Claim) -> Result<ClaimStatus> {
        let engine = self.engine;
        renew::persist(engine, self.lease).await?;
        claim.not_after = engine.claims.not_after();
        let request = engine.store.claim(claim);
        let response = engine.call(Op::Claim, Some(&self.lease.name), engine.settings.timeout, request).await;
        if let Ok(status) = &response {
            engine.claims.record_server_time(status.server_time);
        }
        response
    }

    /// Requests the exclusive mode until it is granted, the request fails or `stop` is cancelled.
    async fn request_upgrade(&self, wait: Wait) -> Result<Token> {
        let (engine, mode_state) = (self.engine, self.lease.mode_state());
        tokio::select! {
            () = self.begin() => {}
            () = self.stop.cancelled() => return Err(stopped()),
        }
        let Some(mut claim) = self.claim() else { return Err(Lost::new(LostReason::Released).into()) };
        match claim.share {
            LockMode::EXCLUSIVE => return Ok(self.lease.token()),
            LockMode::UPGRADEABLE => {}
            mode => {
                let name = &self.lease.name;
                let message = format!("{name}: a lease that is {mode} cannot become the writer");
                let help = "acquire it with `rwlock(name).upgradeable()`: two plain readers that upgrade would \
                     deadlock";
                return Err(ConfigError::new(message).help(help).into());
            }
        }
        if !engine.store.capabilities().reshaping {
            return Err(Unsupported::new("upgrades: release the lock, then acquire it for writing").into());
        }
        claim.share = LockMode::EXCLUSIVE;
        let mut retry = Retry::default();
        while !self.stop.is_cancelled() {
            mode_state.unsettled.store(true, Ordering::SeqCst);
            let response = self.send_claim(&mut claim).await;
            self.attempted.cancel();
            match response {
                Ok(ClaimStatus { state, cursor, server_time: _ }) => {
                    retry.reset();
                    self.last_error.replace(None);
                    match state {
                        State::Granted(grant) => return Ok(grant.token),
                        State::Spent => return Err(self.mark_forgotten().into()),
                        State::Waiting { ahead, .. } if wait == Wait::Try => {
                            let busy = Busy::unknown(self.lease.name.clone(), ahead);
                            return Err(Error::Busy(Box::new(busy)));
                        }
                        State::Waiting { .. } => {
                            let until = engine.clock.now().after(options::jitter(REFRESH));
                            tokio::select! {
                                _ = retry.wait_for_change(engine, &self.lease.name, &cursor, until) => {}
                                () = self.stop.cancelled() => {}
                            }
                        }
                        _ => retry.pause(engine).await,
                    }
                }
                Err(error) => {
                    self.last_error.replace(Some(error.clone()));
                    if retry.should_give_up(engine, &error) {
                        return Err(error);
                    }
                    tokio::select! {
                        () = retry.pause(engine) => {}
                        () = self.stop.cancelled() => {}
                    }
                }
            }
        }
        Err(stopped())
    }

    /// Marks the lease as lost because the store no longer has it.
    fn mark_forgotten(&self) -> Lost {
        renew::lose(self.engine, self.lease, LostReason::StoreForgot);
        Lost::new(self.lease.reason().unwrap_or(LostReason::StoreForgot))
    }

    /// Records the lease's new mode locally.
    fn apply_mode(&self, mode: LockMode, token: Option<Token>) {
        let occupied = self.engine.watchdog.set_mode(self.lease, mode, token);
        if let Some(token) = token {
            self.engine.claims.record_token(token);
        }
        let (name, token) = (self.lease.name.clone(), self.lease.token());
        self.engine.emit(&Event::Reshaped { name, token, share: mode });
        // Local waiters move to the store's queue, where they keep new claims from overtaking them.
        if occupied {
            self.engine.vacate(&self.lease.name);
        }
    }

    /// Returns the upgraded lease to the caller, or undoes the upgrade if the caller has gone.
    async fn deliver(&self, token: Token, reply: oneshot::Sender<Result<Upgraded>>) {
        let mode_state = self.lease.mode_state();
        let before = mode_state.mode();
        if before != LockMode::EXCLUSIVE {
            self.apply_mode(LockMode::EXCLUSIVE, Some(token));
            mode_state.unsettled.store(false, Ordering::SeqCst);
        }
        if let Err(lost) = self.lease.check() {
            // The lease ended before the response arrived.
            drop(reply.send(Err(lost.into())));
            return;
        }
        let (received, receipt) = oneshot::channel();
        let sent_reply = reply.send(Ok(Upgraded { token: self.lease.token(), received })).is_ok();
        let gone = !sent_reply
            || tokio::select! {
                received = receipt => received.is_err(),
                () = self.engine.closing.cancelled() => true,
            };
        if gone && before != LockMode::EXCLUSIVE {
            self.apply_mode(before, None);
            mode_state.unsettled.store(true, Ordering::SeqCst);
            self.settle(None).await;
        }
    }

    /// Reports a failed try after cancelling its pending upgrade, or after the timeout if the store does not
    /// respond.
    async fn refuse(&self, error: Error, reply: oneshot::Sender<Result<Upgraded>>) {
        let retry = self.engine.clock.now().after(self.engine.settings.timeout);
        let mut settled = pin!(self.settle(None));
        let done = tokio::select! {
            () = &mut settled => true,
            () = self.engine.clock.sleep_until(retry) => false,
        };
        drop(reply.send(Err(error)));
        if !done {
            settled.await;
        }
    }

    /// Restores the previous mode. The store may have `granted` the upgrade in the meantime.
    async fn undo(&self, granted: Option<Token>) {
        if let Some(token) = granted.filter(|_| self.lease.mode() != LockMode::EXCLUSIVE) {
            // Keep the new token that the store issued.
            self.apply_mode(self.lease.mode(), Some(token));
        }
        self.settle(None).await;
    }

    /// Resends the held mode until the store acknowledges it or the lease ends. An abandoned pending upgrade
    /// would otherwise block new claims for the rest of the lease.
    async fn settle(&self, mut reply: Option<oneshot::Sender<Result<()>>>) {
        let (engine, mode_state) = (self.engine, self.lease.mode_state());
        let mut retry = Retry::default();
        let mut send_reply = |result| {
            if let Some(reply) = reply.take() {
                // The caller may have stopped waiting.
                drop(reply.send(result));
            }
        };
        self.begin_if_unsettled().await;
        while mode_state.unsettled.load(Ordering::SeqCst) && !fault!("dropped_upgrade_waits_on") {
            let claim = self.claim().filter(|_| self.lease.check().is_ok());
            let Some(mut claim) = claim else {
                let lost = self.lease.check().err().unwrap_or(Lost::new(LostReason::Released));
                return send_reply(Err(lost.into()));
            };
            let retry_at = match self.send_claim(&mut claim).await.map(|status| status.state) {
                Ok(State::Granted(_)) => {
                    // Earlier unanswered requests have lower sequence numbers, so they have no effect if they
                    // still arrive.
                    mode_state.unsettled.store(false, Ordering::SeqCst);
                    return send_reply(Ok(()));
                }
                Ok(state) => {
                    if state != State::Spent {
                        let expires = engine.clock.now().after(claim.ttl);
                        drop(release::start(engine, &claim, ReleaseMode::Open, expires));
                    }
                    return send_reply(Err(self.mark_forgotten().into()));
                }
                Err(error) => {
                    let permanent = !(error.is_retryable() || error.outcome_unknown());
                    if retry.should_give_up(engine, &error) {
                        send_reply(Err(error));
                    }
                    if permanent {
                        return;
                    }
                    engine.clock.now().after(retry.next_delay())
                }
            };
            // Yield to a waiting conversion, which sends its own mode and settles it.
            let mut waiting = mode_state.waiting.subscribe();
            tokio::select! {
                () = engine.clock.sleep_until(retry_at) => {}
                _ = waiting.wait_for(|waiting| *waiting > 0) => return,
                _ = wait_for_end(self.lease) => {}
            }
        }
        send_reply(Ok(()));
    }

    async fn begin_if_unsettled(&self) {
        if self.lease.mode_state().unsettled.load(Ordering::SeqCst) {
            self.begin().await;
        }
    }

    /// Returns the error for an upgrade that timed out, naming a holder other than this lease.
    async fn timed_out(&self, waited: Duration) -> Error {
        let last_error = self.last_error.borrow().clone();
        if let Some(last_error) = last_error {
            return last_error;
        }
        let (engine, name) = (self.engine, &self.lease.name);
        if !self.attempted.is_cancelled() {
            return engine.no_response(Op::Claim, Some(name), engine.clock.now().since(self.started));
        }
        let id = engine.watchdog.claim_of(self.lease).map(|claim| claim.id);
        let inspected =
            engine.call(Op::Inspect, Some(name), engine.latency.lookup(), engine.store.inspect(name)).await;
        let busy = match inspected {
            Ok(mut snapshot) => {
                snapshot.holders.retain(|holder| Some(holder.id) != id);
                Busy::from_snapshot(&snapshot, None, &engine.settings.owner)
            }
            Err(_) => Busy::unknown(name.clone(), None),
        };
        Error::TimedOut { waited, busy: Box::new(busy) }
    }
}

/// Counts one waiting conversion until it is dropped.
struct WaitGuard<'a>(&'a watch::Sender<u32>);

impl<'a> WaitGuard<'a> {
    fn new(waiting: &'a watch::Sender<u32>) -> Self {
        waiting.send_modify(|waiting| *waiting += 1);
        Self(waiting)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}
