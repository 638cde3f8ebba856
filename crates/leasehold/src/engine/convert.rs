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
use crate::engine::retry::Patience;
use crate::engine::state::Hold;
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
pub(crate) struct Grown {
    pub(crate) token: Token,
    /// Confirms that the caller received the result. If it is dropped instead, the upgrade is undone.
    pub(crate) taken: oneshot::Sender<()>,
}

/// Upgrades a reader to a writer once the other readers have left.
pub(crate) async fn grow(
    engine: Rc<Engine>,
    hold: Arc<Hold>,
    wait: Wait,
    reply: oneshot::Sender<Result<Grown>>,
) {
    let work = grow_counted(&engine, &hold, wait, reply);
    engine.janitor.sees_to(work).await;
}

async fn grow_counted(
    engine: &Rc<Engine>,
    hold: &Arc<Hold>,
    wait: Wait,
    mut reply: oneshot::Sender<Result<Grown>>,
) {
    let change = Change::of(engine, hold);
    let limit = if let Wait::For(limit) = wait { limit } else { None };
    let mut more = pin!(change.more(wait));
    // Stop `more` instead of dropping it: an abandoned request could reach the store after the request that
    // undoes it.
    tokio::select! {
        biased;
        lost = ended(hold) => drop(reply.send(Err(lost.into()))),
        () = engine.closing.cancelled() => drop(reply.send(Err(release::ended()))),
        () = reply.closed() => {}
        () = change.wait_ends(limit) => {
            change.stop.cancel();
            let tell = async { drop(reply.send(Err(change.timed_out(limit.unwrap_or_default()).await))) };
            join(tell, async { change.undo(more.await.ok()).await }).await;
            return;
        }
        answer = &mut more => return match answer {
            Ok(token) => change.hand_over(token, reply).await,
            Err(error) if wait == Wait::Try => change.refuse(error, reply).await,
            Err(error) => {
                drop(reply.send(Err(error)));
                change.settle(None).await;
            }
        },
    }
    change.stop.cancel();
    change.undo(more.await.ok()).await;
}

/// Downgrades a lease by one step. The downgrade takes effect locally at once; `reply` is sent when the store
/// has acknowledged it.
pub(crate) async fn shrink(engine: Rc<Engine>, hold: Arc<Hold>, reply: oneshot::Sender<Result<()>>) {
    let work = async {
        let change = Change::of(&engine, &hold);
        change.begin().await;
        match hold.shape.less() {
            // The lease must not be a reader locally while it remains the writer in the store.
            Some(less) if less != hold.shape.share() && !engine.store.capabilities().reshaping => {
                let cannot = Unsupported::new("downgrades: release the lock, then acquire it for reading");
                drop(reply.send(Err(cannot.into())));
            }
            Some(less) => {
                if less != hold.shape.share() {
                    hold.shape.unsettled.store(true, Ordering::SeqCst);
                    change.becomes(less, None);
                }
                change.settle(Some(reply)).await;
            }
            None => {
                let message =
                    format!("{}: {} is neither a reader nor a writer", hold.name, hold.shape.share());
                let error = ConfigError::new(message).help("release the lease, then acquire fewer permits");
                drop(reply.send(Err(error.into())));
            }
        }
    };
    engine.janitor.sees_to(work).await;
}

async fn ended(hold: &Hold) -> Lost {
    let mut news = hold.news();
    let reason = news.wait_for(|news| news.reason.is_some()).await.ok().and_then(|news| news.reason);
    Lost::new(reason.unwrap_or(LostReason::Expired))
}

/// One conversion (upgrade or downgrade) of a lease.
struct Change<'a> {
    engine: &'a Rc<Engine>,
    hold: &'a Arc<Hold>,
    /// Excludes other conversions of the same lease.
    turn: RefCell<Option<OwnedMutexGuard<()>>>,
    /// Cancelled when the caller no longer wants the upgrade.
    stop: CancellationToken,
    /// The store's last error, if no request has succeeded since.
    trouble: RefCell<Option<Error>>,
    started: BootTime,
    /// Cancelled once the store has answered or failed the first request.
    attempted: CancellationToken,
}

/// Returns the error for an upgrade that was cancelled.
fn stopped() -> Error {
    Lost::new(LostReason::Released).into()
}

impl<'a> Change<'a> {
    fn of(engine: &'a Rc<Engine>, hold: &'a Arc<Hold>) -> Self {
        let (turn, stop, trouble) = (RefCell::default(), CancellationToken::new(), RefCell::default());
        let (started, attempted) = (engine.clock.now(), CancellationToken::new());
        Self { engine, hold, turn, stop, trouble, started, attempted }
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
        if self.turn.borrow().is_some() {
            return;
        }
        let shape = &self.hold.shape;
        let _waits = Waits::new(&shape.turns().waiting);
        let turn = shape.turns().turn.clone().lock_owned().await;
        self.turn.replace(Some(turn));
    }

    /// Returns the lease's claim, prepared so that resending it can convert the lease but never create one.
    fn claim(&self) -> Option<Claim> {
        let claim = self.engine.watchdog.restate(self.hold)?;
        // The claim succeeds itself, so a store that has lost the lease reports that. An ordinary claim would
        // be granted again or queued, and a lost lease would seem to have been held throughout.
        let succeeds = Some(claim.id);
        Some(Claim { succeeds, tokens: 1, seen: self.engine.seen.get(), ..claim })
    }

    async fn ask(&self, claim: &mut Claim) -> Result<ClaimStatus> {
        let engine = self.engine;
        claim.not_after = engine.not_after();
        let ask = engine.store.claim(claim);
        let answer = engine.call(Op::Claim, Some(&self.hold.name), engine.settings.timeout, ask).await;
        if let Ok(standing) = &answer {
            engine.tick(standing.server_time);
        }
        answer
    }

    /// Requests the exclusive share until it is granted, the request fails or `stop` is cancelled.
    async fn more(&self, wait: Wait) -> Result<Token> {
        let (engine, shape) = (self.engine, &self.hold.shape);
        tokio::select! {
            () = self.begin() => {}
            () = self.stop.cancelled() => return Err(stopped()),
        }
        let Some(mut claim) = self.claim() else { return Err(Lost::new(LostReason::Released).into()) };
        match claim.share {
            LockMode::EXCLUSIVE => return Ok(self.hold.token()),
            LockMode::UPGRADEABLE => {}
            share => {
                let name = &self.hold.name;
                let message = format!("{name}: a lease that is {share} cannot become the writer");
                let help = "acquire it with `rwlock(name).upgradeable()`: two plain readers that upgrade would \
                     deadlock";
                return Err(ConfigError::new(message).help(help).into());
            }
        }
        if !engine.store.capabilities().reshaping {
            return Err(Unsupported::new("upgrades: release the lock, then acquire it for writing").into());
        }
        claim.share = LockMode::EXCLUSIVE;
        let mut patience = Patience::default();
        while !self.stop.is_cancelled() {
            shape.unsettled.store(true, Ordering::SeqCst);
            let answer = self.ask(&mut claim).await;
            self.attempted.cancel();
            match answer {
                Ok(ClaimStatus { state, cursor, server_time: _ }) => {
                    patience.restore();
                    self.trouble.replace(None);
                    match state {
                        State::Granted(grant) => return Ok(grant.token),
                        State::Spent => return Err(self.forgotten().into()),
                        State::Waiting { ahead, .. } if wait == Wait::Try => {
                            let busy = Busy::unknown(self.hold.name.clone(), ahead);
                            return Err(Error::Busy(Box::new(busy)));
                        }
                        State::Waiting { .. } => {
                            let until = engine.clock.now().after(options::jitter(REFRESH));
                            tokio::select! {
                                _ = patience.listen(engine, &self.hold.name, &cursor, until) => {}
                                () = self.stop.cancelled() => {}
                            }
                        }
                        _ => patience.pause(engine).await,
                    }
                }
                Err(error) => {
                    self.trouble.replace(Some(error.clone()));
                    if patience.ends(engine, &error) {
                        return Err(error);
                    }
                    tokio::select! {
                        () = patience.pause(engine) => {}
                        () = self.stop.cancelled() => {}
                    }
                }
            }
        }
        Err(stopped())
    }

    /// Marks the lease as lost because the store no longer has it.
    fn forgotten(&self) -> Lost {
        renew::lose(self.engine, self.hold.watch, LostReason::StoreForgot);
        Lost::new(self.hold.reason().unwrap_or(LostReason::StoreForgot))
    }

    /// Records the lease's new share locally.
    fn becomes(&self, share: LockMode, token: Option<Token>) {
        let party = self.engine.watchdog.reshape(self.hold, share, token);
        if let Some(token) = token {
            self.engine.saw(token);
        }
        let (name, token) = (self.hold.name.clone(), self.hold.token());
        self.engine.emit(&Event::Reshaped { name, token, share });
        // Local waiters move to the store's queue, where they keep new claims from overtaking them.
        if let Some(party) = party {
            self.engine.go_on(&party);
        }
    }

    /// Returns the upgraded lease to the caller, or undoes the upgrade if the caller has gone.
    async fn hand_over(&self, token: Token, reply: oneshot::Sender<Result<Grown>>) {
        let shape = &self.hold.shape;
        let before = shape.share();
        if before != LockMode::EXCLUSIVE {
            self.becomes(LockMode::EXCLUSIVE, Some(token));
            shape.unsettled.store(false, Ordering::SeqCst);
        }
        if let Err(lost) = self.hold.check() {
            // The lease ended before the response arrived.
            drop(reply.send(Err(lost.into())));
            return;
        }
        let (taken, was_taken) = oneshot::channel();
        let answered = reply.send(Ok(Grown { token: self.hold.token(), taken })).is_ok();
        let gone = !answered
            || tokio::select! {
                taken = was_taken => taken.is_err(),
                () = self.engine.closing.cancelled() => true,
            };
        if gone && before != LockMode::EXCLUSIVE {
            self.becomes(before, None);
            shape.unsettled.store(true, Ordering::SeqCst);
            self.settle(None).await;
        }
    }

    /// Reports a failed try after cancelling its pending upgrade, or after the timeout if the store does not
    /// respond.
    async fn refuse(&self, error: Error, reply: oneshot::Sender<Result<Grown>>) {
        let patience = self.engine.clock.now().after(self.engine.settings.timeout);
        let mut settled = pin!(self.settle(None));
        let done = tokio::select! {
            () = &mut settled => true,
            () = self.engine.clock.sleep_until(patience) => false,
        };
        drop(reply.send(Err(error)));
        if !done {
            settled.await;
        }
    }

    /// Restores the previous share. The store may have `granted` the upgrade in the meantime.
    async fn undo(&self, granted: Option<Token>) {
        if let Some(token) = granted.filter(|_| self.hold.shape.share() != LockMode::EXCLUSIVE) {
            // Keep the new token that the store issued.
            self.becomes(self.hold.shape.share(), Some(token));
        }
        self.settle(None).await;
    }

    /// Resends the held share until the store acknowledges it or the lease ends. An abandoned pending upgrade
    /// would otherwise block new claims for the rest of the lease.
    async fn settle(&self, mut reply: Option<oneshot::Sender<Result<()>>>) {
        let (engine, shape) = (self.engine, &self.hold.shape);
        let mut patience = Patience::default();
        let mut answer = |result| {
            if let Some(reply) = reply.take() {
                // The caller may have stopped waiting.
                drop(reply.send(result));
            }
        };
        self.begin_if_unsettled().await;
        while shape.unsettled.load(Ordering::SeqCst) && !fault!("dropped_upgrade_waits_on") {
            let claim = self.claim().filter(|_| self.hold.check().is_ok());
            let Some(mut claim) = claim else {
                let lost = self.hold.check().err().unwrap_or(Lost::new(LostReason::Released));
                return answer(Err(lost.into()));
            };
            let again = match self.ask(&mut claim).await.map(|standing| standing.state) {
                Ok(State::Granted(_)) => {
                    // Earlier unanswered requests have lower sequence numbers, so they have no effect if they
                    // still arrive.
                    shape.unsettled.store(false, Ordering::SeqCst);
                    return answer(Ok(()));
                }
                Ok(state) => {
                    if state != State::Spent {
                        let expires = engine.clock.now().after(claim.ttl);
                        drop(release::give_back(engine, &claim, ReleaseMode::Open, expires));
                    }
                    return answer(Err(self.forgotten().into()));
                }
                Err(error) => {
                    let hopeless = !(error.is_retryable() || error.outcome_unknown());
                    if patience.ends(engine, &error) {
                        answer(Err(error));
                    }
                    if hopeless {
                        return;
                    }
                    engine.clock.now().after(patience.next())
                }
            };
            // Yield to a waiting conversion, which sends its own share and settles it.
            let mut waiting = shape.turns().waiting.subscribe();
            tokio::select! {
                () = engine.clock.sleep_until(again) => {}
                _ = waiting.wait_for(|waiting| *waiting > 0) => return,
                _ = ended(self.hold) => {}
            }
        }
        answer(Ok(()));
    }

    async fn begin_if_unsettled(&self) {
        if self.hold.shape.unsettled.load(Ordering::SeqCst) {
            self.begin().await;
        }
    }

    /// Returns the error for an upgrade that timed out, naming a holder other than this lease.
    async fn timed_out(&self, waited: Duration) -> Error {
        let trouble = self.trouble.borrow().clone();
        if let Some(trouble) = trouble {
            return trouble;
        }
        let (engine, name) = (self.engine, &self.hold.name);
        if !self.attempted.is_cancelled() {
            return engine.no_answer(Op::Claim, Some(name), engine.clock.now().since(self.started));
        }
        let id = engine.watchdog.claim(self.hold).map(|claim| claim.id);
        let looked =
            engine.call(Op::Inspect, Some(name), engine.latency.lookup(), engine.store.inspect(name)).await;
        let busy = match looked {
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
struct Waits<'a>(&'a watch::Sender<u32>);

impl<'a> Waits<'a> {
    fn new(waiting: &'a watch::Sender<u32>) -> Self {
        waiting.send_modify(|waiting| *waiting += 1);
        Self(waiting)
    }
}

impl Drop for Waits<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}
