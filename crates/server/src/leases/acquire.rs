//! The steps of an acquire: check pauses and markers, acquire the lock, and check them again.

use std::sync::Arc;
use std::time::Duration;

use leasehold::bindings::detached::{self, Detached, SharedId, Validity};
use leasehold::config::exact;
use leasehold::jobs::{Attempt, Refusal as JobRefusal, Runner};
use leasehold::markers::PeriodSlot;
use leasehold::{Busy, Error, Owner, Unsupported};
use leasehold_query::pauses;

use super::Leases;
use super::handle::{Handle, lock_digest};
use super::request::Request;
use crate::problem::{Problem, Refusal, Result};

/// A lease for a client. It is renewed until this is dropped.
#[derive(Debug)]
pub(crate) struct Acquired {
    pub(crate) lease: Detached,
    pub(crate) handle: Handle,
    pub(crate) owner: Arc<Owner>,
    pub(crate) validity: Validity,
    /// The slot of a once lease.
    pub(crate) slot: Option<String>,
    /// When its period began, in wall-clock microseconds.
    pub(crate) period_start: Option<u64>,
    /// The date of that in the period's zone.
    pub(crate) period_date: Option<String>,
    /// Its number among the attempts at that slot.
    pub(crate) attempt: Option<u32>,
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
        result.map_err(|problem| problem.with_warning(request.warning()))
    }

    /// Sets `busy` if another holder or a cooldown refuses the request.
    async fn outlast_pauses(&self, request: &Request, busy: &mut Option<Box<Busy>>) -> Result<Acquired> {
        let clock = self.client.clock();
        let deadline = request.received.after(request.wait);
        let _waiting = request.may_wait().then(|| self.stats.waiting());
        let id = match request.id {
            Some(id) => Some(Box::pin(SharedId::find(&self.client, &request.name, id)).await?),
            None => None,
        };
        let may_outlast = || !request.stands_by() && clock.now() < deadline;
        loop {
            match self.attempt(request, id, busy).await {
                Err(problem) if problem.0.reason == Some(Refusal::Paused) && may_outlast() => {
                    clock.sleep_until(clock.now().after(pauses::POLL_INTERVAL).min(deadline)).await;
                }
                Ok(None) => {}
                Ok(Some(acquired)) => return Ok(acquired),
                Err(problem) => return Err(problem),
            }
        }
    }

    /// Returns `None` if the request goes on standing by, or must read the marker that has ended its wait.
    async fn attempt(
        &self,
        request: &Request,
        id: Option<SharedId>,
        busy: &mut Option<Box<Busy>>,
    ) -> Result<Option<Acquired>> {
        // A retry must get its lease even if the lock is paused.
        if id.is_none_or(|id| id.held_for.is_none()) {
            if !request.stands_by() {
                Box::pin(self.check_pause(request)).await?;
            }
            Box::pin(self.check_job(request)).await?;
        }
        let Request { name, lock, owner, job, .. } = request;
        let left = request.received.after(request.wait).since(self.client.clock().now());
        let wait = if request.stands_by() { Duration::ZERO } else { left };
        let checking =
            job.as_ref().filter(|_| !wait.is_zero()).and_then(|job| job.checking_lock(&self.client, lock));
        let lock = checking.as_ref().unwrap_or(lock);
        let acquire = detached::acquire(&self.client, detached::Request { name, lock, owner, wait, id });
        let acquired = match job {
            Some(job) => Box::pin(job.while_waiting(&self.client, acquire)).await,
            None => acquire.await,
        };
        match acquired {
            Ok(lease) => Box::pin(self.finish(request, lease)).await,
            Err(_) if Attempt::has_found_marker(lock) => Ok(None),
            Err(error) if self.stays_after(request, &error) => Ok(None),
            Err(Error::Busy(found)) => {
                if request.idempotent.is_some() {
                    // The wait may have run out behind requests that were only reading the result.
                    Box::pin(self.check_job(request)).await?;
                }
                Err(Box::pin(self.busy_problem(request, busy.insert(found))).await)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn stays_after(&self, request: &Request, error: &Error) -> bool {
        request.stands_by() && request.job.as_ref().is_some_and(|job| job.stays_after(&self.client, error))
    }

    async fn finish(&self, request: &Request, mut lease: Detached) -> Result<Option<Acquired>> {
        if !request.wait.is_zero() && lease.held_for.is_none() {
            self.check_pause(request).await?;
        }
        self.check_not_capped(request, &lease).await?;
        let earlier = request.job.as_ref().zip(lease.held_for).and_then(|(job, age)| job.backdated(age));
        let job = earlier.as_ref().or(request.job.as_deref());
        let handed_out = async {
            if let Some(job) = job
                && !self.start_job(request, job, &lease).await?
            {
                return Ok(None);
            }
            lease.hand_out().await.map(Some).map_err(|error| match request.id {
                Some(_) => error.into(),
                None => {
                    Problem::unavailable("the store is too slow: the lease ended before it could be returned")
                }
            })
        };
        let validity = handed_out.await;
        // A repeat of a request with a key would get the same lease.
        if let Some(job) = job.filter(|_| !matches!(validity, Ok(Some(_))) && request.id.is_none()) {
            self.warn(&request.name, job.withdraw(&self.client, Duration::ZERO).await);
        }
        let Some(validity) = validity? else { return Ok(None) };
        let slot = job.and_then(Attempt::slot);
        let handle = Handle {
            id: lease.id(),
            token: lease.token(),
            job: job.map(|job| Box::new(job.save())),
            idempotent: request.idempotent.clone(),
            lock: job.is_some().then(|| lock_digest(&self.client, &request.name)),
        };
        if handle.at_most().is_some_and(|limit| request.ttl >= limit) {
            self.expect_limit(&request.name, &handle, &request.owner).await;
        }
        Ok(Some(Acquired {
            handle,
            owner: request.owner.clone(),
            lease,
            validity,
            slot: slot.map(|slot| slot.key().to_owned()),
            period_start: slot.and_then(PeriodSlot::start_micros),
            period_date: slot.and_then(PeriodSlot::start_date),
            attempt: slot.and(job).map(Attempt::number),
        }))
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

    /// Checks that the job is not done. A standby waits here, and so does a retry that is not due yet.
    async fn check_job(&self, request: &Request) -> Result<()> {
        let Some(job) = &request.job else { return Ok(()) };
        let refusal = if request.stands_by() || request.awaits_retry {
            job.stand_by(&self.client, request.ttl, request.received).await?
        } else {
            job.check(&self.client).await?
        };
        self.refuse(request, refusal)
    }

    /// Checks the marker again, because the previous holder may have finished the job, and notes the start. Returns
    /// `false` if the request goes on standing by.
    async fn start_job(&self, request: &Request, job: &Attempt, lease: &Detached) -> Result<bool> {
        let runner = Runner { owner: &request.owner, token: lease.token(), retry_for: Duration::ZERO };
        // The id of a request with an idempotency key is granted only once.
        let may_stay = (request.stands_by() || request.awaits_retry) && request.id.is_none();
        let refusal = match job.start(&self.client, runner, || false).await {
            Ok(Some(JobRefusal::Postponed)) if may_stay => return Ok(false),
            Err(error) if may_stay && self.stays_after(request, &error) => return Ok(false),
            started => started?,
        };
        // No server gives out a lease once the job is refused, so releasing is safe.
        if refusal.is_some() && request.id.is_some() {
            drop(detached::release(&self.client, &request.name, lease.id()));
        }
        self.refuse(request, refusal).map(|()| true)
    }
}
