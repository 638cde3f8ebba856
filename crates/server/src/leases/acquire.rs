//! The steps of an acquire: wait for a turn, check pauses and markers, claim the lock, and extend a short grant.

use std::time::Duration;

use leasehold::bindings::detached::{self, ClaimId, Detached, Validity};
use leasehold::config::exact;
use leasehold::{BootTime, Entry, Error, Unsupported};
use leasehold_query::format::{host_of, humanize};
use leasehold_query::{ledger, pauses};

use super::Leases;
use super::handle::Handle;
use super::request::Request;
use crate::problem::{Problem, Refusal, Result};

/// A lease with its full TTL.
#[derive(Debug)]
pub(crate) struct Acquired {
    pub(crate) handle: Handle,
    pub(crate) validity: Validity,
    /// The slot of a once lease.
    pub(crate) slot: Option<String>,
}

/// Releases a grant unless it reaches its client.
struct Undelivered<'a> {
    leases: &'a Leases,
    request: &'a Request,
    id: Option<ClaimId>,
}

impl Drop for Undelivered<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            drop(detached::release(&self.leases.client, &self.request.name, id));
        }
    }
}

impl Leases {
    /// Dropping the future leaves the queue, and releases a grant that has no idempotency key.
    pub(crate) async fn acquire(&self, request: &Request) -> Result<Acquired> {
        let mut result = self.wait_for_turn(request).await;
        // On etcd a claim can look spent while another server extends its grant. The lease is listed then.
        if let (Some(id), true) = (request.id, result.as_ref().is_err_and(Problem::is_lost)) {
            match Box::pin(detached::find(&self.client, &request.name, id)).await {
                Ok(Some(entry)) => result = Box::pin(self.repeat(request, &entry)).await,
                Ok(None) => {}
                Err(error) => result = Err(error.into()),
            }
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

    async fn wait_for_turn(&self, request: &Request) -> Result<Acquired> {
        let clock = self.client.clock();
        let mut is_queued = false;
        // A retry must get its lease even if the lock is paused, and must not wait behind those that wait for it.
        if let Some(id) = request.id {
            let snapshot = Box::pin(self.client.inspect(&request.name)).await?;
            if let Some(entry) = snapshot.holders.iter().find(|holder| holder.id == id) {
                return Box::pin(self.repeat(request, entry)).await;
            }
            is_queued = snapshot.waiters.iter().any(|waiter| waiter.id == id);
        }
        let deadline = request.received.after(request.wait);
        let mut place =
            (!request.wait.is_zero()).then(|| (self.gates.join(request.name.as_str()), self.stats.waiting()));
        // A request whose turn does not come still makes one attempt, which finds the holder.
        if let Some((place, _)) = place.as_mut().filter(|_| !is_queued) {
            clock.within(request.wait, place.enter(request.is_fair)).await;
        }
        loop {
            match Box::pin(self.attempt(request, deadline)).await {
                Err(problem) if problem.0.reason == Some(Refusal::Paused) && clock.now() < deadline => {
                    clock.sleep_until(clock.now().after(pauses::POLL_INTERVAL).min(deadline)).await;
                }
                // A short grant ended before it could be extended.
                Err(problem) if problem.is_lost() && request.id.is_none() => {
                    if clock.now() >= deadline {
                        return Err(Problem::unavailable(
                            "the store is too slow: the grant expired before it was confirmed",
                        ));
                    }
                }
                result => return result,
            }
        }
    }

    async fn attempt(&self, request: &Request, deadline: BootTime) -> Result<Acquired> {
        self.check_pause(request).await?;
        self.check_not_done(request).await?;
        let lease = self.claim(request, deadline.since(self.client.clock().now())).await?;
        let mut undelivered =
            Undelivered { leases: self, request, id: request.id.is_none().then(|| lease.id()) };
        if lease.has_waited {
            self.check_pause(request).await?;
        }
        let validity = self.extend_if_short(request, &lease).await?;
        let acquired = self.finish(request, &lease, validity).await?;
        undelivered.id = None;
        Ok(acquired)
    }

    /// Returns the lease that an earlier request with the same key has acquired.
    async fn repeat(&self, request: &Request, entry: &Entry) -> Result<Acquired> {
        let lease = self.claim(request, Duration::ZERO).await?;
        // The earlier request may have ended between a short grant and its extension.
        let is_unconfirmed = entry.renewals == 0 && entry.age.saturating_add(entry.left) < entry.ttl / 2;
        let validity =
            if is_unconfirmed { self.extend_if_short(request, &lease).await? } else { lease.validity };
        let mut acquired = self.finish(request, &lease, validity).await?;
        if let Some(job) = &mut acquired.handle.once {
            acquired.slot = Some(job.backdate(entry.age)?.key().to_owned());
        }
        Ok(acquired)
    }

    async fn claim(&self, request: &Request, wait: Duration) -> Result<Detached> {
        let claim = detached::acquire(&self.client, (&request.lock, request.owner.clone()), wait, request.id);
        claim.await.map_err(|error| match error {
            Error::Busy(busy) => Problem::busy(&busy, !request.wait.is_zero()),
            error => error.into(),
        })
    }

    async fn finish(&self, request: &Request, lease: &Detached, validity: Validity) -> Result<Acquired> {
        // The previous holder may have finished the job. No server gives out a lease then, so releasing is safe.
        self.check_not_done(request).await.inspect_err(|problem| {
            if problem.0.reason.is_some() && request.id.is_some() {
                drop(detached::release(&self.client, &request.name, lease.id()));
            }
        })?;
        let (once, slot) =
            request.once.as_ref().map(|(job, slot)| (job.clone(), slot.key().to_owned())).unzip();
        Ok(Acquired { handle: Handle { id: lease.id(), token: lease.token, once }, validity, slot })
    }

    async fn extend_if_short(&self, request: &Request, lease: &Detached) -> Result<Validity> {
        if lease.validity.ttl >= request.ttl && self.client.clock().now() < lease.validity.renew_at() {
            return Ok(lease.validity);
        }
        let validity = detached::extend(&self.client, lease).await?;
        if validity.ttl < request.ttl
            && self.has_sessions()
            && let Some(entry) = detached::find(&self.client, &request.name, lease.id()).await?
            && entry.ttl < request.ttl
        {
            self.ttl_cap.get_or_init(|| entry.ttl);
            self.check_ttl(request.ttl)?;
        }
        Ok(validity)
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
