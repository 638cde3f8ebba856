//! Acquires a lease for a client. The library begins a job; this module supplies its claim, and outlasts pauses.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use futures_util::future::try_join;
use leasehold::bindings::detached::{self, ClaimId, Detached, SharedId, Validity};
use leasehold::config::exact;
use leasehold::jobs::{
    Begun, Claimant, Conditions, Grant, Halt, Phase, Requested, Runner, SavedAttempt, Sharing, Started,
    Terms, Warning,
};
use leasehold::markers::PeriodSlot;
use leasehold::{Error, Lock, Lost, Owner, Unsupported};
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
        let result = self.claim(request).await;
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

    async fn claim(&self, request: &Request) -> Result<Acquired> {
        let _waiting = request.may_wait().then(|| self.stats.waiting());
        let mut claim = ClientsClaim { leases: self, request, id: None, pause_check: PauseCheck::Due };
        if let Some(id) = request.id {
            Box::pin(claim.look_up(id)).await?;
        }
        if let Some(job) = &request.job {
            return Box::pin(self.begin_job(claim, Requested::new(job.clone()))).await;
        }
        loop {
            let problem = match claim.without_job().await {
                Ok(lease) => return Ok(self.acquired(request, lease, None)),
                Err(problem) => problem,
            };
            if !self.outlasts(request, &problem).await {
                return Err(problem);
            }
            claim.pause_check = PauseCheck::Failed;
        }
    }

    async fn begin_job(&self, mut claim: ClientsClaim<'_>, mut run: Requested) -> Result<Acquired> {
        let request = claim.request;
        let conditions = Conditions {
            may_stay: request.stands_by() || request.awaits_retry,
            sharing: claim.sharing(),
            ..Conditions::new(request.received, request.ttl)
        };
        loop {
            let (skipped, cause) = match run.begin(&self.client, &claim, conditions).await {
                Begun::Skipped(skipped, cause) => (skipped, cause),
                Begun::Started(started, lease) => {
                    let acquired = self.acquired(request, lease, Some(&started));
                    if acquired.handle.at_most().is_some_and(|limit| request.ttl >= limit) {
                        self.expect_limit(&request.name, &acquired.handle, &request.owner).await;
                    }
                    return Ok(acquired);
                }
            };
            let problem = Box::pin(self.problem_of(request, &skipped, &cause)).await;
            if !self.outlasts(request, &problem).await {
                Box::pin(self.record_skip(request, skipped, &cause, &problem)).await;
                return Err(problem);
            }
            claim.pause_check = PauseCheck::Failed;
            run = skipped.again();
        }
    }

    /// Returns whether to try again, after a delay. A request with a wait outlasts a pause, unless it is a standby.
    async fn outlasts(&self, request: &Request, problem: &Problem) -> bool {
        let clock = self.client.clock();
        let deadline = request.received.after(request.wait);
        if problem.0.reason != Some(Refusal::Paused) || request.stands_by() || clock.now() >= deadline {
            return false;
        }
        clock.sleep_until(clock.now().after(pauses::POLL_INTERVAL).min(deadline)).await;
        true
    }

    fn acquired(&self, request: &Request, lease: Detached, run: Option<&Started>) -> Acquired {
        let slot = run.and_then(|run| run.spec().slot());
        let handle = Handle {
            id: lease.id(),
            token: lease.token(),
            job: run.map(|run| Box::new(SavedAttempt::of(run))),
            idempotent: request.idempotent.as_ref().map(|call| call.granted(&request.owner)),
            lock: run.map(|_| lock_digest(&self.client, &request.name)),
        };
        Acquired {
            handle,
            owner: request.owner.clone(),
            validity: lease.validity(),
            lease,
            slot: slot.map(|slot| slot.key().to_owned()),
            period_start: slot.and_then(PeriodSlot::start_micros),
            period_date: slot.and_then(PeriodSlot::start_date),
            attempt: slot.and(run).map(Started::number),
        }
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

    /// Reads the server's cache of pauses, which saves each request a round trip.
    async fn check_pause(&self, request: &Request) -> Result<()> {
        match self.pauses.find(&self.client, request.name.as_str()).await? {
            Some(pause) => Err(self.paused(request, &request.name, &pause)),
            None => Ok(()),
        }
    }
}

/// Builds the error for a lease that could not be handed out.
pub(super) fn not_handed_out(request: &Request, error: Error) -> Problem {
    match request.id {
        Some(_) => error.into(),
        None => Problem::unavailable("the store is too slow: the lease ended before it could be returned"),
    }
}

/// The claim of one request.
struct ClientsClaim<'a> {
    leases: &'a Leases,
    request: &'a Request,
    /// Set if the request has an `Idempotency-Key`.
    id: Option<SharedId>,
    pause_check: PauseCheck,
}

/// What a request knows of the pauses before it claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PauseCheck {
    Due,
    Passed,
    /// It has met a pause, or could not read them.
    Failed,
}

impl ClientsClaim<'_> {
    /// Reads what earlier requests with this id have left, and the pauses in the same round trip. A shared claim cannot be
    /// sent together with that check, because it could not be given back.
    async fn look_up(&mut self, id: ClaimId) -> Result<()> {
        let Self { leases, request, .. } = *self;
        let check = async { Ok(leases.check_pause(request).await) };
        let (found, checked) = try_join(SharedId::find(&leases.client, &request.name, id), check).await?;
        self.id = Some(found);
        self.pause_check = if checked.is_ok() { PauseCheck::Passed } else { PauseCheck::Failed };
        Ok(())
    }

    fn sharing(&self) -> Sharing {
        match self.id {
            None => Sharing::Own,
            Some(id) if id.held_for.is_none() => Sharing::Shared,
            Some(_) => Sharing::Granted,
        }
    }

    /// Acquires a plain lock.
    async fn without_job(&self) -> Result<Detached> {
        // A retry must get its lease even if the lock is paused.
        if self.sharing() != Sharing::Granted {
            Box::pin(self.check_pause()).await?;
        }
        let mut lease = self.acquire(&self.request.lock).await.map_err(|halt| match halt {
            Halt::Error(Error::Busy(busy)) => Problem::busy(&busy, !self.request.wait.is_zero()),
            Halt::Error(error) => error.into(),
            Halt::Stop(problem) => problem,
        })?;
        Box::pin(lease.hand_out()).await.map_err(|error| not_handed_out(self.request, error))?;
        Ok(lease)
    }

    async fn acquire(&self, lock: &Lock) -> Result<Detached, Halt<Problem>> {
        let Self { leases, request, id, pause_check: _ } = *self;
        let Request { name, owner, .. } = request;
        let left = request.received.after(request.wait).since(leases.client.clock().now());
        let wait = if request.stands_by() { Duration::ZERO } else { left };
        let lease =
            detached::acquire(&leases.client, detached::Request { name, lock, owner, wait, id }).await?;
        if !request.wait.is_zero() && lease.held_for.is_none() {
            Box::pin(leases.check_pause(request)).await.map_err(Halt::Stop)?;
        }
        Box::pin(leases.check_not_capped(request, &lease)).await.map_err(Halt::Stop)?;
        Ok(lease)
    }

    /// Makes the check that precedes a claim, unless it has passed already.
    async fn check_pause(&self) -> Result<()> {
        match self.pause_check {
            PauseCheck::Passed => Ok(()),
            PauseCheck::Due | PauseCheck::Failed => self.leases.check_pause(self.request).await,
        }
    }

    /// Reads the pauses in the same round trip as `requests`. A pause outranks their result, which is then dropped.
    async fn unless_paused<T>(
        &self,
        requests: impl Future<Output = leasehold::Result<T>>,
    ) -> Result<T, Halt<Problem>> {
        let check = self.check_pause().map_err(Halt::Stop);
        let ((), result) = Box::pin(try_join(check, requests.map_err(Halt::Error))).await?;
        Ok(result)
    }
}

impl Claimant for ClientsClaim<'_> {
    type Lease = Detached;
    type Stop = Problem;

    async fn take_lease(&self, terms: &Terms<'_>) -> Result<Detached, Halt<Problem>> {
        self.acquire(&terms.apply_to(self.request.lock.clone())).await
    }

    async fn claim_at_once(&self, terms: &Terms<'_>) -> Result<Option<Detached>, Halt<Problem>> {
        // A request that waits for the end of a pause would take and release the lock each time that it looks.
        if self.pause_check == PauseCheck::Failed {
            return Ok(None);
        }
        let lock = terms.apply_to(self.request.lock.clone());
        self.unless_paused(detached::claim_at_once(&lock, &self.request.owner, self.id)).await
    }

    /// The client repeats its own request, so no write is retried.
    fn grant(&self, lease: &Detached) -> Grant {
        let runner =
            Runner { owner: self.request.owner.clone(), token: lease.token(), retry_for: Duration::ZERO };
        Grant { runner, held_for: lease.held_for }
    }

    fn check(&self, lease: &Detached) -> Result<(), Lost> {
        lease.check()
    }

    async fn hand_over(&self, lease: &mut Detached) -> leasehold::Result<()> {
        lease.hand_out().await.map(drop)
    }

    /// The response waits for no release. Dropping a lease releases it, unless a repeat of the request may still get it.
    async fn give_back(&self, lease: Detached, error: Option<&Error>) {
        // No server gives out a lease once the job is refused, so releasing is safe.
        if self.id.is_some() && error.is_none() {
            drop(detached::release(&self.leases.client, &self.request.name, lease.id()));
        }
    }

    fn abandon(&self, lease: Detached) -> Box<dyn Send> {
        Box::new(lease)
    }

    fn warn(&self, warning: Warning) {
        self.leases.warn(&self.request.name, Some(warning));
    }

    /// A repeat of the request has the same claim, which is granted only once.
    fn can_claim_again(&self) -> bool {
        false
    }

    async fn supervise<T>(
        &self,
        phase: Phase,
        requests: impl Future<Output = leasehold::Result<T>>,
    ) -> Result<T, Halt<Problem>> {
        // A standby reads the pauses itself.
        if phase == Phase::Watch && !self.request.stands_by() {
            return self.unless_paused(requests).await;
        }
        Ok(requests.await?)
    }
}
