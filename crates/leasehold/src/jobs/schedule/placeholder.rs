//! The short lease with which a scheduler keeps a job's lock for the process that it is about to start.
//!
//! It is never renewed and starts no cooldown, so a scheduler or a process that dies or hangs delays the others by its TTL
//! at most. No work runs under it: the process succeeds it with a lease of its own, and then decides like any run.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, Entry, Error, LockName, Note, Owner, ReleaseMode, Result, Token};
use serde::{Deserialize, Serialize};

use crate::client::Leasehold;
use crate::engine::options::{AcquireOptions, DetachedOptions};
use crate::history::PLACEHOLDER_PROGRAM;
use crate::jobs::facts::lock;
use crate::lease::Lease;
use crate::lease::acquire::Acquire;
use crate::primitives::mutex::Lock;

/// A lease that keeps a job's lock until a try takes it over. Dropping it releases the lease in the background, and the try
/// then claims the lock itself.
#[derive(Debug)]
pub(super) struct Placeholder {
    client: Leasehold,
    /// Without its namespace.
    name: LockName,
    /// `None` once it is known to have ended.
    id: Option<ClaimId>,
    expires: BootTime,
    pub(super) reference: Reference,
}

/// What a try needs to find its placeholder. It has no secret, because the try reads the claim's id from the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reference {
    holder: String,
    token: u64,
}

impl Placeholder {
    /// Tries the lock once.
    pub(super) async fn claim(client: &Leasehold, name: &LockName, ttl: Duration) -> Result<Self> {
        // The scheduler is an ancestor of all its commands. With its pid, they would take this for an enclosing run's lease.
        let owner =
            Arc::new(Owner { pid: 0, program: PLACEHOLDER_PROGRAM.to_owned(), ..client.owner().clone() });
        let holder = owner.id();
        let options = AcquireOptions {
            anchored: true,
            is_job: true,
            detached: Some(Box::new(DetachedOptions { owner, id: None, may_repeat_claim: false })),
            ..AcquireOptions::new(name.within(client.namespace())?, ttl, Note::NONE)
        };
        let lease = Acquire::new(client.client.clone(), options.into(), None, false).one().await?;
        let ticket = lease.ticket().await?;
        lease.keep();
        Ok(Self {
            client: client.clone(),
            name: name.clone(),
            id: Some(ticket.claim.id),
            expires: client.clock().now().after(ttl),
            reference: Reference { holder, token: ticket.token().get() },
        })
    }

    /// Releases the lease after its try has ended. If that has taken it over, this costs at most a read.
    pub(super) async fn finish(mut self) {
        let left = self.time_left();
        if left.is_zero() {
            return;
        }
        let found = self.client.clock().within(left, self.reference.find(&self.client, &self.name)).await;
        if matches!(found, Some(Ok(None))) {
            self.id = None;
        }
    }

    fn time_left(&self) -> Duration {
        self.expires.since(self.client.clock().now())
    }
}

impl Drop for Placeholder {
    fn drop(&mut self) {
        let left = self.time_left();
        if let Some(id) = self.id.filter(|_| !left.is_zero())
            && let Ok(name) = self.name.within(self.client.namespace())
        {
            // It is sent at once. If it fails, the lease expires.
            drop(self.client.client.release_by_id(name, id, left, ReleaseMode::Open));
        }
    }
}

impl Reference {
    async fn find(&self, client: &Leasehold, name: &LockName) -> Result<Option<ClaimId>> {
        let is_own =
            |entry: &&Entry| entry.token == Token::new(self.token) && entry.owner.id() == self.holder;
        Ok(lock::snapshot(client, name).await?.holders.iter().find(is_own).map(|entry| entry.id))
    }

    /// Replaces the placeholder with a lease that has the options of `lock`. Returns `None` if it has ended, or is in
    /// another store.
    pub(super) async fn take_over(
        &self,
        client: &Leasehold,
        name: &LockName,
        lock: &Lock,
    ) -> Result<Option<Lease>> {
        let Some(id) = self.find(client, name).await? else { return Ok(None) };
        let options = AcquireOptions { predecessor: Some(id), ..lock.options(true)? };
        match Acquire::new(client.client.clone(), options.into(), None, false).one().await {
            Err(Error::Lost(_)) => Ok(None),
            taken => taken.map(Some),
        }
    }
}
