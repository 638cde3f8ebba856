//! The steps of an acquire: check pauses and markers, acquire the lock, and check them again.

use std::time::Duration;

use leasehold::bindings::detached::{self, Detached, SharedId, Validity};
use leasehold::config::exact;
use leasehold::jobs::{Attempt, Refusal as JobRefusal, Runner};
use leasehold::{Busy, Error, Unsupported};
use leasehold_query::pauses;

use super::Leases;
use super::handle::Handle;
use super::request::Request;
use crate::problem::{Problem, Refusal, Result};

/// A lease for a client. It is renewed until this is dropped.
#[derive(Debug)]
pub(crate) struct Acquired {
    pub(crate) lease: Detached,
    pub(crate) handle: Handle,
    pub(crate) validity: Validity,
    /// The slot of a once lease.
    pub(crate) slot: Option<String>,
}

impl Leases {
    /// Dropping the future leaves the queue, and releases a grant that has no idempotency key.
    pub(crate) async fn acquire(&self, request: &Request) -> Result<Acquired> {
        let mut busy = None;
        let result = self.outlast_pauses(request, &mut busy).await;
        if let Some(reason) = result.as_ref().err().and_then(|problem| problem.0.reason) {
            Box::pin(self.record_skip(request, reason, busy.as_deref())).await;
        }
        let waited = self.client.clock().now().since(request.received);
        match &result {
            Ok(acquired) => self.stats.acquired(&request.name, acquired.handle.token, &request.owner, waited),
            Err(problem) if problem.0.reason.is_none() => self.stats.not_acquired("failed", waited),
            Err(_) => {
                self.stats.not_acquired(if request.wait.is_zero() { "busy" } else { "timed_out" }, waited)
            }
        }
        result
    }

    /// Sets `busy` if another holder or a cooldown refuses the request.
    async fn outlast_pauses(&self, request: &Request, busy: &mut Option<Box<Busy>>) -> Result<Acquired> {
        let (clock, deadline) = (self.client.clock(), request.received.after(request.wait));
        let _waiting = (!request.wait.is_zero()).then(|| self.stats.waiting());
        let id = match request.id {
            Some(id) => Some(Box::pin(SharedId::find(&self.client, &request.name, id)).await?),
            None => None,
        };
        loop {
            match self.attempt(request, id, busy).await {
                Err(problem) if problem.0.reason == Some(Refusal::Paused) && clock.now() < deadline => {
                    clock.sleep_until(clock.now().after(pauses::POLL_INTERVAL).min(deadline)).await;
                }
                result => return result,
            }
        }
    }

    async fn attempt(
        &self,
        request: &Request,
        id: Option<SharedId>,
        busy: &mut Option<Box<Busy>>,
    ) -> Result<Acquired> {
        // A retry must get its lease even if the lock is paused.
        if id.is_none_or(|id| id.held_for.is_none()) {
            Box::pin(self.check_pause(request)).await?;
            Box::pin(self.check_not_done(request)).await?;
        }
        let Request { name, lock, owner, .. } = request;
        let wait = request.received.after(request.wait).since(self.client.clock().now());
        match detached::acquire(&self.client, detached::Request { name, lock, owner, wait, id }).await {
            Ok(lease) => Box::pin(self.finish(request, lease)).await,
            Err(Error::Busy(found)) => Err(Problem::busy(busy.insert(found), !request.wait.is_zero())),
            Err(error) => Err(error.into()),
        }
    }

    async fn finish(&self, request: &Request, mut lease: Detached) -> Result<Acquired> {
        if !request.wait.is_zero() && lease.held_for.is_none() {
            self.check_pause(request).await?;
        }
        self.check_not_capped(request, &lease).await?;
        let earlier = request.job.as_ref().zip(lease.held_for).and_then(|(job, age)| job.backdated(age));
        let job = earlier.as_ref().or(request.job.as_deref());
        let handed_out = async {
            if let Some(job) = job {
                self.start_job(request, job, &lease).await?;
            }
            lease.hand_out().await.map_err(|error| match request.id {
                Some(_) => error.into(),
                None => {
                    Problem::unavailable("the store is too slow: the lease ended before it could be returned")
                }
            })
        };
        let validity = handed_out.await;
        // A repeat of a request with a key would get the same lease.
        if let Some(job) = job.filter(|_| validity.is_err() && request.id.is_none()) {
            self.warn(&request.name, job.withdraw_marker(&self.client, Duration::ZERO).await);
        }
        let slot = job.and_then(Attempt::slot).map(|slot| slot.key().to_owned());
        let handle =
            Handle { id: lease.id(), token: lease.token(), job: job.map(|job| Box::new(job.save())) };
        Ok(Acquired { handle, lease, validity: validity?, slot })
    }

    /// Refuses a TTL that is longer than the store's longest session.
    async fn check_not_capped(&self, request: &Request, lease: &Detached) -> Result<()> {
        if lease.validity().ttl < request.ttl
            && self.has_sessions()
            && let Some(entry) = detached::find(&self.client, &request.name, lease.id()).await?
            && entry.ttl < request.ttl
        {
            self.ttl_cap.get_or_init(|| entry.ttl);
            self.check_ttl(request.ttl)?;
        }
        Ok(())
    }

    pub(super) fn check_ttl(&self, ttl: Duration) -> Result<()> {
        let range = &self.client.capabilities().ttl;
        let longest = self.ttl_cap.get().copied().unwrap_or(*range.end());
        if (*range.start()..=longest).contains(&ttl) {
            return Ok(());
        }
        let what =
            format!("a ttl of {}: expected {} to {}", exact(ttl), exact(*range.start()), exact(longest));
        Err(Error::from(Unsupported::new(what).help("choose a ttl within that range, and renew the lease"))
            .into())
    }

    async fn check_pause(&self, request: &Request) -> Result<()> {
        let pause = self.pauses.find(&self.client, request.name.as_str()).await?;
        let refusal = |pause| JobRefusal::Paused { name: request.name.clone(), pause, is_done: false };
        self.refuse(request, pause.map(refusal))
    }

    async fn check_not_done(&self, request: &Request) -> Result<()> {
        let Some(job) = &request.job else { return Ok(()) };
        self.refuse(request, job.check(&self.client).await?)
    }

    /// Checks the marker again, because the previous holder may have finished the job, and notes the start.
    async fn start_job(&self, request: &Request, job: &Attempt, lease: &Detached) -> Result<()> {
        let runner = Runner { owner: &request.owner, token: lease.token(), retry_for: Duration::ZERO };
        let refusal = job.start(&self.client, runner, || false).await?;
        // No server gives out a lease once the job is done, so releasing is safe.
        if refusal.is_some() && request.id.is_some() {
            drop(detached::release(&self.client, &request.name, lease.id()));
        }
        self.refuse(request, refusal)
    }
}
