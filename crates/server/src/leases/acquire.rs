//! The steps of an acquire: check pauses and markers, acquire the lock, and check them again.

use std::time::Duration;

use leasehold::bindings::detached::{self, Detached, SharedId, Validity};
use leasehold::config::exact;
use leasehold::{Error, Unsupported};
use leasehold_query::format::{host_of, humanize};
use leasehold_query::{ledger, pauses};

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
        let result = self.outlast_pauses(request).await;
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

    async fn outlast_pauses(&self, request: &Request) -> Result<Acquired> {
        let (clock, deadline) = (self.client.clock(), request.received.after(request.wait));
        let _waiting = (!request.wait.is_zero()).then(|| self.stats.waiting());
        let id = match request.id {
            Some(id) => Some(Box::pin(SharedId::find(&self.client, &request.name, id)).await?),
            None => None,
        };
        loop {
            match self.attempt(request, id).await {
                Err(problem) if problem.0.reason == Some(Refusal::Paused) && clock.now() < deadline => {
                    clock.sleep_until(clock.now().after(pauses::POLL_INTERVAL).min(deadline)).await;
                }
                result => return result,
            }
        }
    }

    async fn attempt(&self, request: &Request, id: Option<SharedId>) -> Result<Acquired> {
        // A retry must get its lease even if the lock is paused.
        if id.is_none_or(|id| id.held_for.is_none()) {
            Box::pin(self.check_pause(request)).await?;
            Box::pin(self.check_not_done(request)).await?;
        }
        let Request { name, lock, owner, .. } = request;
        let wait = request.received.after(request.wait).since(self.client.clock().now());
        match detached::acquire(&self.client, detached::Request { name, lock, owner, wait, id }).await {
            Ok(lease) => Box::pin(self.finish(request, lease)).await,
            Err(Error::Busy(busy)) => Err(Problem::busy(&busy, !request.wait.is_zero())),
            Err(error) => Err(error.into()),
        }
    }

    async fn finish(&self, request: &Request, mut lease: Detached) -> Result<Acquired> {
        if !request.wait.is_zero() && lease.held_for.is_none() {
            self.check_pause(request).await?;
        }
        self.check_not_capped(request, &lease).await?;
        // The previous holder may have finished the job. No server gives out a lease then, so releasing is safe.
        self.check_not_done(request).await.inspect_err(|problem| {
            if problem.0.reason.is_some() && request.id.is_some() {
                drop(detached::release(&self.client, &request.name, lease.id()));
            }
        })?;
        let (mut once, mut slot) =
            request.once.as_ref().map(|(job, slot)| (job.clone(), slot.key().to_owned())).unzip();
        if let (Some(job), Some(held_for)) = (&mut once, lease.held_for) {
            slot = Some(job.backdate(held_for)?.key().to_owned());
        }
        let validity = lease.hand_out().await.map_err(|error| match request.id {
            Some(_) => error.into(),
            None => {
                Problem::unavailable("the store is too slow: the lease ended before it could be returned")
            }
        })?;
        Ok(Acquired { handle: Handle { id: lease.id(), token: lease.token(), once }, lease, validity, slot })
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
        let cached = self.pauses(pauses::MAX_CACHE_AGE).await?;
        if ledger::longest_pause(&cached, request.name.as_str()).is_none() {
            return Ok(());
        }
        // The pause may just have been resumed.
        let all = self.pauses(Duration::ZERO).await?;
        let Some(pause) = ledger::longest_pause(&all, request.name.as_str()) else { return Ok(()) };
        let detail = format!("{} is {}", request.name, pauses::describe(pause, self.client.clock()));
        Err(Problem::refused(Refusal::Paused, !request.wait.is_zero(), detail))
    }

    async fn check_not_done(&self, request: &Request) -> Result<()> {
        let Some((_, slot)) = &request.once else { return Ok(()) };
        let Some(done) = ledger::read_state(&self.client, &request.name, Some(slot), false).await?.done
        else {
            return Ok(());
        };
        let (by, ago) = (host_of(&done.by), humanize(done.age));
        Err(Problem::refused(
            Refusal::Done,
            false,
            format!("{} is done for {}, by {by} {ago} ago", request.name, slot.key()),
        ))
    }
}
