//! Describes the locks that a command needs, and acquires them under their full TTL.

use std::time::Duration;

use leasehold::config::{OnFail, Wait};
use leasehold::{Leasehold, Lock, LockAll, LockMode, LockName, Note, Result};
use leasehold_query::reservation;

use super::remaining;
use crate::context::leases::Leases;
use crate::runner::plan::Plan;

/// The parameters of a lease request.
pub(crate) struct LockRequest<'a> {
    pub(crate) name: &'a LockName,
    pub(crate) also: &'a [LockName],
    pub(crate) mode: LockMode,
    pub(crate) ttl: Duration,
    pub(crate) grace: Duration,
    pub(crate) fair: bool,
    pub(crate) note: &'a Note,
    /// The cooldown that applies if the run is killed. A run that ends normally sets its cooldown on release.
    pub(crate) at_least: Duration,
}

impl<'a> LockRequest<'a> {
    pub(crate) fn of(plan: &'a Plan) -> Self {
        let Plan { name, also, mode, ttl, grace, fair, note, options, .. } = plan;
        let at_least = if options.on_fail == OnFail::Hold { options.at_least } else { Duration::ZERO };
        Self { name, also, mode: *mode, ttl: *ttl, grace: *grace, fair: *fair, note, at_least }
    }

    /// Builds the locks to acquire.
    pub(crate) fn prepare(&self, client: &Leasehold) -> Result<PreparedLocks> {
        let names = std::iter::once(self.name).chain(self.also).cloned().collect();
        Ok(PreparedLocks { locks: self.locks(client)?, client: client.clone(), names })
    }

    fn locks(&self, client: &Leasehold) -> Result<Locks> {
        if self.also.is_empty() {
            return Ok(Locks::One(self.lock(client).into()));
        }
        let Self { name, also, mode: _, ttl, grace, fair, note, at_least } = self;
        let names = std::iter::once(*name).chain(*also).map(LockName::as_str);
        let mut all = client.lock_all(names).ttl(*ttl).grace(*grace).anchored();
        if client.capabilities().aftermath {
            all = all.at_least(*at_least);
        }
        if let Some(note) = note.text() {
            all = all.note(note);
        }
        if *fair {
            all = all.fair();
        }
        Ok(Locks::All(all, (*name).clone().within(client.namespace())?))
    }

    fn lock(&self, client: &Leasehold) -> Lock {
        let Self { name, also: _, mode, ttl, grace, fair, note, at_least } = self;
        let lock = match *mode {
            LockMode::EXCLUSIVE => client.lock(name),
            LockMode::SHARED => client.rwlock(name).read(),
            slots => client.semaphore(name, slots.of()),
        };
        // Anchored: any surviving process of the command keeps the lock, even if `run` and its guard are
        // killed.
        let mut lock = lock.ttl(*ttl).grace(*grace).anchored();
        if client.capabilities().aftermath {
            lock = lock.at_least(*at_least);
        }
        if let Some(note) = note.text() {
            lock = lock.note(note);
        }
        if *fair {
            lock = lock.fair();
        }
        lock
    }
}

/// One lock, or several that are acquired all or nothing.
enum Locks {
    One(Box<Lock>),
    /// Includes the full name of the run's primary lock.
    All(LockAll, LockName),
}

/// The locks of one command, ready to be acquired.
pub(crate) struct PreparedLocks {
    locks: Locks,
    client: Leasehold,
    /// The names as typed.
    names: Vec<LockName>,
}

impl PreparedLocks {
    /// Tries once, without waiting.
    pub(crate) async fn attempt(&self) -> Result<Leases> {
        let granted = match &self.locks {
            Locks::One(lock) => lock.attempt().await?.into(),
            Locks::All(all, name) => Leases::of(all.attempt().await?, name)?,
        };
        granted.with_full_ttl().await
    }

    /// Waits up to `wait`. A grant that cannot be renewed to the full TTL is released, and the wait
    /// continues.
    pub(crate) async fn acquire_within(&self, wait: Wait) -> Result<Leases> {
        let clock = self.client.clock();
        let start = clock.now();
        let mut left = wait;
        loop {
            match self.queue(left).await?.with_full_ttl().await {
                Err(error) if error.is_retryable() && left != Wait::For(Duration::ZERO) => {}
                result => return result,
            }
            left = remaining(wait, clock.now().since(start));
        }
    }

    async fn queue(&self, wait: Wait) -> Result<Leases> {
        match (&self.locks, wait) {
            (Locks::One(lock), Wait::For(timeout)) => lock.acquire_within(timeout).await.map(Leases::from),
            (Locks::One(lock), Wait::Forever) => lock.acquire().await.map(Leases::from),
            (Locks::All(all, name), Wait::For(timeout)) => Leases::of(
                reservation::announce(&self.client, &self.names, all.acquire_within(timeout)).await?,
                name,
            ),
            (Locks::All(all, name), Wait::Forever) => {
                Leases::of(reservation::announce(&self.client, &self.names, all.acquire()).await?, name)
            }
        }
    }
}
