//! Upgrades and downgrades a held lease, and cancels pending upgrades that the caller has abandoned.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use leasehold_core::{
    Busy, Claim, ConfigError, Error, LockMode, Lost, LostReason, QueuePolicy, ReleaseMode, Result, Token,
    Unsupported, fault,
};
use tokio::sync::{OwnedMutexGuard, oneshot, watch};

use crate::engine::claim::Record;
use crate::engine::claim::policy::{Kind, OnBusy, Outlasts, Policy};
use crate::engine::context::Engine;
use crate::engine::context::watchdog::Key;
use crate::engine::errors;
use crate::engine::ops::driver::Driver;
use crate::engine::ops::refusal::{self, Refusal};
use crate::engine::ops::{release, renew};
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

/// Confirms that the caller has received an upgrade. If it is dropped instead, the upgrade is undone.
pub(crate) type Receipt = oneshot::Sender<()>;

/// Upgrades a reader to a writer once the other readers have left.
pub(crate) async fn upgrade(
    engine: Rc<Engine>,
    lease: Arc<LeaseInner>,
    wait: Wait,
    mut reply: oneshot::Sender<Result<Receipt>>,
) {
    let (on_busy, limit) = match wait {
        Wait::Try => (OnBusy::Fail, None),
        Wait::For(limit) => (OnBusy::Wait, limit),
    };
    let outlasts = if limit.is_some() && !engine.shared.is_timeout_explicit {
        Outlasts::Outage
    } else {
        Outlasts::Nothing
    };
    let deadline = limit.map(|limit| engine.clock.now().after(limit));
    // Another lease of the same scope may be waiting to upgrade.
    let queued = async {
        let Some(limit) = limit else { return std::future::pending().await };
        engine.sleep_until(engine.clock.now().after(limit.max(engine.latency.first_attempt()))).await;
        Error::TimedOut { waited: limit, busy: Box::new(Busy::unknown(lease.name.clone(), None)) }
    };
    let mut conversion = tokio::select! {
        biased;
        conversion = Conversion::begin(&engine, &lease) => conversion,
        error = queued => {
            drop(reply.send(Err(error)));
            return;
        }
    };
    let result = tokio::select! {
        biased;
        lost = wait_for_end(&lease) => Err(Refusal::Error(lost.into())),
        () = engine.closing.cancelled() => Err(Refusal::Error(errors::client_closed())),
        () = reply.closed() => Err(Refusal::Error(errors::client_closed())),
        result = conversion.upgrade(Policy { deadline, outlasts, ..Policy::new(Kind::Conversion, on_busy) }) => result,
    };
    let refusal = match result {
        Ok(token) => {
            conversion.deliver(token, reply).await;
            return;
        }
        Err(refusal) => refusal,
    };
    conversion.is_cancelled = reply.is_closed();
    let (settled, is_settled) = oneshot::channel();
    let report = async {
        let mut snapshot = match refusal.lock() {
            // A failed try leaves no pending upgrade when it returns.
            Some(_) if wait == Wait::Try => is_settled.await.ok().and(None),
            Some(name) => refusal::look_up(&engine, name).await,
            None => None,
        };
        let id = engine.watchdog.claim_of(&lease).map(|claim| claim.id);
        snapshot.iter_mut().for_each(|snapshot| snapshot.holders.retain(|holder| Some(holder.id) != id));
        drop(reply.send(Err(refusal.into_error(limit, snapshot.as_ref(), &engine.shared.owner))));
    };
    join(report, conversion.settle(Some(settled))).await;
}

/// Downgrades a lease by one step. The downgrade takes effect locally at once; `reply` is sent when the store
/// has acknowledged it.
pub(crate) async fn downgrade(
    engine: Rc<Engine>,
    lease: Arc<LeaseInner>,
    reply: oneshot::Sender<Result<()>>,
) {
    let conversion = Conversion::begin(&engine, &lease).await;
    let error = match lease.mode_state().downgraded() {
        // The lease must not be a reader locally while it remains the writer in the store.
        Some(downgraded) if downgraded != lease.mode() && !engine.store.capabilities().conversion => {
            Unsupported::new("downgrades: release the lock, then acquire it for reading").into()
        }
        Some(downgraded) => {
            if downgraded != lease.mode() {
                conversion.set_unsettled(true);
                conversion.apply_mode(downgraded, None);
            }
            conversion.settle(Some(reply)).await;
            return;
        }
        None => {
            let message = format!("{}: {} is neither a reader nor a writer", lease.name, lease.mode());
            ConfigError::new(message).help("release the lease, then acquire fewer permits").into()
        }
    };
    drop(reply.send(Err(error)));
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
    /// Whether the caller has dropped an upgrade. If the store has granted it, the lease keeps its token.
    is_cancelled: bool,
    /// Excludes other conversions of the same lease.
    _guard: OwnedMutexGuard<()>,
}

impl<'a> Conversion<'a> {
    /// Waits until no other conversion of this lease is in progress.
    async fn begin(engine: &'a Rc<Engine>, lease: &'a Arc<LeaseInner>) -> Self {
        let mode_state = lease.mode_state();
        let _waiting = WaitGuard::new(&mode_state.waiting);
        Self { engine, lease, is_cancelled: false, _guard: mode_state.guard.clone().lock_owned().await }
    }

    fn set_unsettled(&self, is_unsettled: bool) {
        self.lease.mode_state().unsettled.store(is_unsettled, Ordering::SeqCst);
    }

    /// Resends the lease's claim with this mode until it is granted, and returns its token. Earlier requests have lower
    /// sequence numbers, so they have no effect if they still arrive.
    async fn request(&self, lock_mode: LockMode, policy: Policy) -> Result<Token, Refusal> {
        let Self { engine, lease, .. } = *self;
        let Some((claim, record)) = engine.watchdog.next_claim(lease) else {
            return Err(Refusal::Error(Lost::new(LostReason::Released).into()));
        };
        // The claim succeeds itself, so a store that has lost the lease reports that. An ordinary claim would
        // be granted again or queued, and a lost lease would seem to have been held throughout.
        let succeeds = Some(claim.id);
        let seen = engine.shared.claims.highest_token();
        // A lease that was taken with a try must still queue its upgrade, or new readers would overtake it.
        let must_queue = policy.on_busy == OnBusy::Wait && claim.queue_policy == QueuePolicy::Now;
        let queue_policy = if must_queue { QueuePolicy::Any } else { claim.queue_policy };
        let mut driver = Driver::new(
            engine,
            [Claim { lock_mode, queue_policy, succeeds, tokens: 1, seen, ..claim.clone() }].into(),
            policy,
        );
        if record != Record::Kept {
            driver.persist_first(claim);
        }
        match driver.run().await {
            Ok(grants) => {
                engine.watchdog.update(lease, |renewal| renewal.record = Record::Kept);
                Ok(grants[0].grant.token)
            }
            Err(Refusal::Error(Error::Lost(_))) => Err(Refusal::Error(self.lose().await)),
            Err(refusal) => Err(refusal),
        }
    }

    async fn upgrade(&self, policy: Policy) -> Result<Token, Refusal> {
        Err(Refusal::Error(match self.lease.mode() {
            LockMode::EXCLUSIVE => return Ok(self.lease.token()),
            LockMode::UPGRADEABLE if self.engine.store.capabilities().conversion => {
                self.set_unsettled(true);
                return self.request(LockMode::EXCLUSIVE, policy).await;
            }
            LockMode::UPGRADEABLE => {
                Unsupported::new("upgrades: release the lock, then acquire it for writing").into()
            }
            mode => {
                let message = format!("{}: a lease that is {mode} cannot become the writer", self.lease.name);
                let help = "acquire it with `rwlock(name).upgradeable()`: two plain readers that upgrade would \
                     deadlock";
                ConfigError::new(message).help(help).into()
            }
        }))
    }

    /// Ends the lease, because the store no longer has it.
    async fn lose(&self) -> Error {
        renew::on_lost(self.engine, Key::of(self.lease));
        wait_for_end(self.lease).await.into()
    }

    /// Records the lease's new mode locally.
    fn apply_mode(&self, mode: LockMode, token: Option<Token>) {
        let occupied = self.engine.watchdog.set_mode(self.lease, mode, token);
        let name = self.lease.name.clone();
        let token = self.lease.token();
        self.engine.emit(&Event::Converted { name, token, lock_mode: mode });
        // Local waiters move to the store's queue, where they keep new claims from overtaking them.
        if occupied {
            self.engine.shared.queues.vacate(&self.lease.name);
        }
    }

    /// Returns the upgraded lease to the caller, or undoes the upgrade if the caller has gone.
    async fn deliver(&self, token: Token, reply: oneshot::Sender<Result<Receipt>>) {
        let before = self.lease.mode();
        if before != LockMode::EXCLUSIVE {
            self.apply_mode(LockMode::EXCLUSIVE, Some(token));
            self.set_unsettled(false);
        }
        let (receipt, received) = oneshot::channel();
        drop(reply.send(Ok(receipt)));
        let is_received = tokio::select! {
            biased;
            received = received => received.is_ok(),
            () = self.engine.closing.cancelled() => false,
        };
        if !is_received && before != LockMode::EXCLUSIVE {
            self.apply_mode(before, None);
            self.set_unsettled(true);
            self.settle(None).await;
        }
    }

    /// Resends the held mode until the store acknowledges it or the lease ends. An abandoned pending upgrade
    /// would otherwise block new claims for the rest of the lease. `reply` gets the first result.
    async fn settle(&self, mut reply: Option<oneshot::Sender<Result<()>>>) {
        let mut waiting = self.lease.mode_state().waiting.subscribe();
        loop {
            // Yield to a waiting conversion, which sends its own mode and settles it.
            let superseded = async {
                if let Some(reply) = &mut reply {
                    reply.closed().await;
                }
                drop(waiting.wait_for(|waiting| *waiting > 0).await);
            };
            let result = tokio::select! {
                biased;
                lost = wait_for_end(self.lease) => Err(lost.into()),
                result = self.resend() => result,
                () = superseded => return,
            };
            let may_retry = matches!(&result, Err(error @ Error::Store(_)) if !errors::is_permanent(error));
            // The caller may have stopped waiting.
            drop(reply.take().map(|reply| reply.send(result)));
            if !may_retry {
                return;
            }
        }
    }

    async fn resend(&self) -> Result<()> {
        let Self { engine, lease, .. } = *self;
        if !lease.mode_state().unsettled.load(Ordering::SeqCst) || fault!("cancelled_upgrade_stays_queued") {
            return Ok(());
        }
        match self.request(lease.mode(), Policy::new(Kind::Conversion, OnBusy::Fail)).await {
            Ok(token) if self.is_cancelled && token > lease.token() => {
                self.apply_mode(lease.mode(), Some(token))
            }
            Ok(_) => {}
            Err(Refusal::Busy(_)) => {
                if let Some(claim) = engine.watchdog.claim_of(lease) {
                    release::by_id(engine, &claim.name, claim.id, claim.ttl, ReleaseMode::Open, None);
                }
                return Err(self.lose().await);
            }
            Err(Refusal::Unanswered(_, error) | Refusal::Error(error)) => return Err(error),
        }
        self.set_unsettled(false);
        Ok(())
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
