//! Describes the locks that a command needs, and acquires them.

use std::time::Duration;

use leasehold::bindings::{all_for_job, check_supported, for_job};
use leasehold::config::{StoreDown, Wait};
use leasehold::{Leasehold, Lock, LockAll, LockMode, LockName, Note, Result};
use leasehold_query::reservation;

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
    /// Whether the caller handles an outage itself, so that it must end a wait.
    pub(crate) has_fallback: bool,
}

impl<'a> LockRequest<'a> {
    pub(crate) fn of(plan: &'a Plan) -> Self {
        let Plan { name, also, mode, ttl, grace, fair, note, options, .. } = plan;
        let at_least = options.job.at_least_after_death();
        let has_fallback = plan.store_down != StoreDown::Fail || plan.is_leader;
        Self { name, also, mode: *mode, ttl: *ttl, grace: *grace, fair: *fair, note, at_least, has_fallback }
    }

    /// Builds the locks to acquire.
    pub(crate) fn prepare(&self, client: &Leasehold) -> Result<PreparedLocks> {
        let names = std::iter::once(self.name).chain(self.also).cloned().collect();
        Ok(PreparedLocks { locks: self.locks(client)?, client: client.clone(), names })
    }

    /// Fails if the store does not support the locks' mode, TTL or queueing.
    pub(crate) fn check_supported(&self, client: &Leasehold, no_wait: bool) -> Result<()> {
        check_supported(client, &self.lock(client), no_wait)
    }

    fn locks(&self, client: &Leasehold) -> Result<Locks> {
        if self.also.is_empty() {
            return Ok(Locks::One(self.lock(client).into()));
        }
        let Self { name, also, mode: _, ttl, grace, fair, note, at_least, has_fallback } = self;
        let names = std::iter::once(*name).chain(*also).map(LockName::as_str);
        let mut all = client.lock_all(names).ttl(*ttl).grace(*grace).anchored();
        if client.capabilities().lock_delay {
            all = all.at_least(*at_least);
        }
        if let Some(note) = note.text() {
            all = all.note(note);
        }
        if *fair {
            all = all.fair();
        }
        Ok(Locks::All(all_for_job(all, *has_fallback), (*name).clone().within(client.namespace())?))
    }

    /// Builds the primary lock alone.
    pub(crate) fn lock(&self, client: &Leasehold) -> Lock {
        let Self { name, also: _, mode, ttl, grace, fair, note, at_least, has_fallback } = self;
        let lock = match *mode {
            LockMode::EXCLUSIVE => client.lock(name),
            LockMode::SHARED => client.rwlock(name).read(),
            slots => client.semaphore(name, slots.of()),
        };
        // Anchored: any surviving process of the command keeps the lock, even if `run` and its guard are
        // killed.
        let mut lock = lock.ttl(*ttl).grace(*grace).anchored();
        if client.capabilities().lock_delay {
            lock = lock.at_least(*at_least);
        }
        if let Some(note) = note.text() {
            lock = lock.note(note);
        }
        if *fair {
            lock = lock.fair();
        }
        for_job(lock, *has_fallback)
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
        match &self.locks {
            Locks::One(lock) => lock.attempt().await.map(Leases::from),
            Locks::All(all, name) => Leases::of(all.attempt().await?, name),
        }
    }

    pub(crate) async fn acquire_within(&self, wait: Wait) -> Result<Leases> {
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
