//! Tries the lock operations for `doctor`. It runs the driver itself, because a local queue would let two waiters of
//! one client share a claim, and would hide failed renewals and notifications.

use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{
    ClaimId, Error, LockMode, LockName, Note, Op, QueuePolicy, Queueing, ReleaseMode, Renew, Result,
    StoreError, StoreErrorKind,
};
use tokio::sync::oneshot;

use crate::engine::claim::policy::{Kind, OnBusy, Policy};
use crate::engine::context::Engine;
use crate::engine::errors;
use crate::engine::ops::deliver::Granted;
use crate::engine::ops::driver::Driver;
use crate::engine::ops::refusal::Refusal;
use crate::engine::ops::{release, renew};
use crate::engine::options::AcquireOptions;
use crate::engine::shared::waiter::PerLock;

/// Claims on one unused lock.
pub(crate) struct Trial<'a> {
    engine: &'a Rc<Engine>,
    options: AcquireOptions,
    held: Vec<ClaimId>,
}

impl<'a> Trial<'a> {
    pub(crate) fn new(engine: &'a Rc<Engine>, name: LockName, ttl: Duration, note: Note) -> Self {
        let has_queue = engine.store.capabilities().queueing != Queueing::Never;
        let policy = if has_queue { QueuePolicy::Fifo } else { QueuePolicy::Any };
        Self {
            engine,
            options: AcquireOptions { policy, ..AcquireOptions::new(name, ttl, note) },
            held: Vec::new(),
        }
    }

    /// Acquires the lock and renews it.
    pub(crate) async fn renew(&mut self) -> Result<()> {
        let Granted { claim, grant, .. } = self.hold(self.driver(LockMode::EXCLUSIVE)?.run().await)?;
        match renew::now(self.engine, &Renew::first(&claim, grant.token)).await {
            Err(Error::Lost(_)) => {
                Err(self.error(Op::Renew, "the store lost a lease that it had just granted"))
            }
            renewed => renewed.map(drop),
        }
    }

    /// Waits behind a holder, and acquires the lock when that is released. The inner error means that the waiter was
    /// not woken, and got the lock by asking again.
    pub(crate) async fn wait(&mut self) -> Result<Result<()>> {
        self.hold(self.driver(LockMode::EXCLUSIVE)?.run().await)?;
        let engine = self.engine;
        let name = self.options.name.clone();
        let mut waiter = self.driver(LockMode::EXCLUSIVE)?;
        let cursor = loop {
            if let Some(result) = waiter.step().await {
                self.hold(result)?;
                return Err(self.error(Op::Claim, "the store granted a lock that was already held"));
            }
            if let Some((_, cursor)) = waiter.waiting() {
                break cursor.clone();
            }
        };
        let woken =
            engine.call(Op::Wait, Some(&name), engine.shared.timeout, engine.store.changed(&name, &cursor));
        let (woken, released) = tokio::join!(woken, self.clean_up());
        released?;
        waiter.pass_to(self.policy(), engine.clock.now(), &self.options.note);
        self.hold(waiter.run().await)?;
        Ok(woken)
    }

    /// Holds the lock with two shared claims at once.
    pub(crate) async fn share(&mut self) -> Result<()> {
        for _ in 0..2 {
            self.hold(self.driver(LockMode::SHARED)?.run().await)?;
        }
        Ok(())
    }

    /// Releases all claims.
    pub(crate) async fn clean_up(&mut self) -> Result<()> {
        let mut result = Ok(());
        while let Some(id) = self.held.pop() {
            let (reply, response) = oneshot::channel();
            release::by_id(
                self.engine,
                &self.options.name,
                id,
                self.options.ttl,
                ReleaseMode::Open,
                Some(reply),
            );
            result = result.and(response.await.map_err(|_| errors::client_closed())?);
        }
        // A driver that has failed withdraws its claim in the background.
        self.engine
            .clock
            .within(self.engine.latency.lookup(), self.engine.cleanup.released(&self.options.name))
            .await;
        result
    }

    /// Waits for at most the client's timeout, or longer on a slow link.
    fn policy(&self) -> Policy {
        let deadline = Some(
            self.engine.clock.now().after(self.engine.shared.timeout).after(self.engine.store.extra_time()),
        );
        Policy { deadline, ..Policy::new(Kind::Single, OnBusy::Wait) }
    }

    fn driver(&self, mode: LockMode) -> Result<Driver> {
        let claim = self.engine.shared.claims.new_claim(&AcquireOptions { mode, ..self.options.clone() })?;
        Ok(Driver::new(self.engine, [claim].into(), self.policy()))
    }

    fn hold(&mut self, result: Result<PerLock<Granted>, Refusal>) -> Result<Granted> {
        match result {
            Ok(mut grants) => {
                self.held.push(grants[0].claim.id);
                Ok(grants.remove(0))
            }
            Err(Refusal::Busy(_)) => {
                Err(self.error(Op::Claim, "the store did not grant a lock that was available"))
            }
            Err(Refusal::Unanswered(_, error) | Refusal::Error(error)) => Err(error),
        }
    }

    fn error(&self, op: Op, message: &str) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.engine.store_name);
        let help = "check for a proxy between this host and the store, and for the server's eviction policy";
        error.about(&self.options.name).with_message(message).help(help).into()
    }
}
