//! Tries the lock operations for `doctor`. It sends its own claims, because the acquire loop would let two waiters of one
//! client share a claim, and would hide failed renewals and notifications.

use std::time::Duration;

use leasehold_core::{
    Claim, ClaimId, ClaimStatus, Error, LockDelay, LockMode, LockName, Note, Op, QueuePolicy, Queueing,
    ReleaseMode, Renew, Renewal, Result, State, StoreError, StoreErrorKind, Token,
};

use crate::engine::Engine;
use crate::engine::acquire::REFRESH;
use crate::engine::options::AcquireOptions;
use crate::engine::retry::{self, Retry};

/// Claims on one unused lock.
pub(crate) struct Trial<'a> {
    engine: &'a Engine,
    options: AcquireOptions,
    /// The claims that the store may have.
    submitted: Vec<ClaimId>,
}

impl<'a> Trial<'a> {
    pub(crate) fn new(engine: &'a Engine, name: LockName, ttl: Duration, note: Note) -> Self {
        let has_queue = engine.store.capabilities().queueing != Queueing::Never;
        let options = AcquireOptions {
            name,
            mode: LockMode::EXCLUSIVE,
            policy: if has_queue { QueuePolicy::Fifo } else { QueuePolicy::Any },
            ttl,
            grace: Duration::ZERO,
            max_hold: None,
            anchored: false,
            lock_delay: LockDelay::NONE,
            note,
            predecessor: None,
        };
        Self { engine, options, submitted: Vec::new() }
    }

    /// Acquires the lock and renews it.
    pub(crate) async fn renew(&mut self) -> Result<()> {
        let (engine, mut claim) = (self.engine, self.new_claim(LockMode::EXCLUSIVE)?);
        let token = self.acquire(&mut claim).await?;
        let batch = [Renew::first(&claim, token)];
        let renew = || async {
            let response = engine.store.renew(&batch).await.pop();
            response.unwrap_or_else(|| Err(self.error(Op::Renew, "the store returned no result")))
        };
        match retry::request(engine, Op::Renew, Some(&claim.name), renew).await? {
            Renewal::Kept { .. } => Ok(()),
            Renewal::Lost => Err(self.error(Op::Renew, "the store lost a lease that it had just granted")),
        }
    }

    /// Waits behind a holder, and acquires the lock when that is released. The inner error means that the waiter was
    /// not woken, and got the lock by asking again.
    pub(crate) async fn wait(&mut self) -> Result<Result<()>> {
        let (engine, timeout) = (self.engine, self.engine.settings.timeout);
        let (mut holder, mut waiter) =
            (self.new_claim(LockMode::EXCLUSIVE)?, self.new_claim(LockMode::EXCLUSIVE)?);
        self.acquire(&mut holder).await?;
        let ClaimStatus { state, cursor, server_time: _ } = self.submit(&mut waiter).await?;
        if matches!(state, State::Granted(_)) {
            return Err(self.error(Op::Claim, "the store granted a lock that was already held"));
        }
        let woken = engine.store.changed(&waiter.name, &cursor);
        let (woken, released) =
            tokio::join!(engine.call(Op::Wait, Some(&waiter.name), timeout, woken), self.release(holder.id));
        released?;
        self.submitted.retain(|id| *id != holder.id);
        self.acquire(&mut waiter).await?;
        Ok(woken)
    }

    /// Holds the lock with two shared claims at once.
    pub(crate) async fn share(&mut self) -> Result<()> {
        for _ in 0..2 {
            self.acquire(&mut self.new_claim(LockMode::SHARED)?).await?;
        }
        Ok(())
    }

    /// Releases all claims.
    pub(crate) async fn clean_up(&mut self) -> Result<()> {
        let mut result = Ok(());
        while let Some(id) = self.submitted.pop() {
            result = result.and(self.release(id).await);
        }
        result
    }

    fn new_claim(&self, mode: LockMode) -> Result<Claim> {
        self.engine.claims.new_claim(&AcquireOptions { mode, ..self.options.clone() }, 1)
    }

    /// Sends a claim until it is granted, for at most the client's timeout.
    async fn acquire(&mut self, claim: &mut Claim) -> Result<Token> {
        let (engine, mut retry) = (self.engine, Retry::default());
        loop {
            let ClaimStatus { state, cursor, server_time: _ } = self.submit(claim).await?;
            if let State::Granted(grant) = state {
                return Ok(grant.token);
            }
            let error = self.error(Op::Claim, "the store did not grant a lock that was available");
            if retry.should_give_up(engine, &error) {
                return Err(error);
            }
            retry.wait_for_change(engine, &claim.name, &cursor, engine.clock.now().after(REFRESH)).await;
        }
    }

    /// Sends a claim. If its id is spent, the claim gets a new one for the next time.
    async fn submit(&mut self, claim: &mut Claim) -> Result<ClaimStatus> {
        let (engine, sent) = (self.engine, &*claim);
        if !self.submitted.contains(&sent.id) {
            self.submitted.push(sent.id);
        }
        let status = retry::request(engine, Op::Claim, Some(&sent.name), || engine.store.claim(sent)).await?;
        if status.state == State::Spent {
            claim.id = ClaimId::random()?;
        }
        Ok(status)
    }

    async fn release(&self, id: ClaimId) -> Result<()> {
        let (engine, name) = (self.engine, &self.options.name);
        let release = || engine.store.release(name, id, ReleaseMode::Open);
        retry::request(engine, Op::Release, Some(name), release).await.map(drop)
    }

    fn error(&self, op: Op, message: &str) -> Error {
        let error = StoreError::new(StoreErrorKind::Unavailable, op, &self.engine.store_name);
        let help = "check for a proxy between this host and the store, and for the server's eviction policy";
        error.about(&self.options.name).saying(message).help(help).into()
    }
}
