//! Leases that no process keeps: they are acquired, renewed and released by id, through any client, and nothing renews
//! them in the background. Each has a claim of its own, so they bypass the local queue.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, ClaimStatus, Error, Lost, LostReason, Op, QueuePolicy, ReleaseMode, Renew,
    Renewal, Result, State, Token, WAITER_TTL,
};
use tokio::sync::oneshot;

use crate::engine::acquire::REFRESH;
use crate::engine::acquire::allowance::ClaimLatency;
use crate::engine::retry::Retry;
use crate::engine::{Engine, options, release, renew};

/// The time for which the store has confirmed a lease.
#[derive(Debug, Clone, Copy)]
pub struct Validity {
    /// When the request was sent.
    pub sent: BootTime,
    /// The TTL that the store gave, counted from then.
    pub ttl: Duration,
}

impl Validity {
    /// Returns when the lease must be considered lost, unless it is renewed.
    #[must_use]
    pub fn until(&self) -> BootTime {
        options::valid_until(self.sent, self.ttl)
    }

    /// Returns when to renew the lease.
    #[must_use]
    pub fn renew_at(&self) -> BootTime {
        self.sent.after(options::renew_after(self.ttl))
    }
}

/// A granted claim.
#[derive(Debug, Clone)]
pub struct Detached {
    pub(crate) claim: Arc<Claim>,
    /// The fencing token.
    pub token: Token,
    /// After a wait, this may be much shorter than the requested TTL until the lease is renewed.
    pub validity: Validity,
    /// Whether the lock was busy at first.
    pub has_waited: bool,
}

impl Detached {
    /// Returns the secret with which the lease is renewed and released.
    #[must_use]
    pub fn id(&self) -> ClaimId {
        self.claim.id
    }
}

/// Sends a claim until it is granted or `wait` has passed. A claim that `reply` does not receive is released, unless
/// its id `is_shared`: another client may be sending it too, and may hold it by then.
pub(crate) async fn acquire(
    engine: Rc<Engine>,
    claim: Claim,
    (wait, is_shared): (Duration, bool),
    mut reply: oneshot::Sender<Result<Detached>>,
) {
    let mut attempt = Attempt { engine: &engine, claim, is_shared, submitted: false };
    let work = async {
        let result = tokio::select! {
            biased;
            () = reply.closed() => Err(release::client_closed()),
            () = engine.closing.cancelled() => Err(release::client_closed()),
            result = attempt.run(wait) => result,
        };
        let is_granted = result.is_ok();
        let is_delivered = reply.send(result).is_ok() && is_granted;
        if attempt.submitted && !is_delivered && !is_shared {
            let expires = engine.clock.now().after(attempt.claim.ttl.max(WAITER_TTL));
            drop(release::start(&engine, &attempt.claim, ReleaseMode::Open, expires));
        }
    };
    engine.cleanup.track(work).await;
}

struct Attempt<'a> {
    engine: &'a Engine,
    claim: Claim,
    is_shared: bool,
    /// Whether the store may have the claim.
    submitted: bool,
}

impl Attempt<'_> {
    async fn run(&mut self, wait: Duration) -> Result<Detached> {
        let Engine { clock, claims, settings, .. } = self.engine;
        let (deadline, mut has_waited) = (clock.now().after(wait), false);
        let (mut retry, mut latency) = (Retry::default(), ClaimLatency::default());
        loop {
            let (sent, was_submitted) = (clock.now(), std::mem::replace(&mut self.submitted, true));
            let ClaimStatus { state, cursor, server_time } = match self.send(latency.allowance()).await {
                Ok(status) => status,
                Err(error) => {
                    self.submitted = was_submitted || error.outcome_unknown();
                    if retry.should_give_up(self.engine, &error) {
                        return Err(error);
                    }
                    retry.pause(self.engine).await;
                    continue;
                }
            };
            claims.record_server_time(server_time);
            latency.record(clock.now().since(sent));
            let ahead = match state {
                State::Granted(grant) => {
                    claims.record_token(grant.token);
                    let (claim, validity) = (Arc::new(self.claim.clone()), Validity { sent, ttl: grant.ttl });
                    return Ok(Detached { claim, token: grant.token, validity, has_waited });
                }
                State::Spent if self.is_shared => return Err(Lost::new(LostReason::Released).into()),
                State::Spent => {
                    (self.claim.id, self.submitted) = (ClaimId::random()?, false);
                    // A quorum's split vote says only that another client also requested the lock.
                    if sent < deadline.after(settings.timeout) {
                        retry.pause(self.engine).await;
                        continue;
                    }
                    None
                }
                State::Waiting { ahead, .. } => ahead,
                _ => None,
            };
            if self.claim.turn == QueuePolicy::Now || sent >= deadline {
                self.submitted &= self.claim.turn != QueuePolicy::Now;
                let busy = Box::new(self.engine.busy(&self.claim.name, ahead).await);
                return Err(if wait.is_zero() {
                    Error::Busy(busy)
                } else {
                    Error::TimedOut { waited: wait, busy }
                });
            }
            has_waited = true;
            retry.reset();
            let until = sent.after(options::jitter(REFRESH)).min(deadline);
            retry.wait_for_change(self.engine, &self.claim.name, &cursor, until).await;
        }
    }

    async fn send(&mut self, allowance: Option<Duration>) -> Result<ClaimStatus> {
        let Self { engine, claim, .. } = self;
        claim.not_after = engine.claims.not_after();
        let request = match allowance.filter(|_| claim.turn != QueuePolicy::Now) {
            Some(allowance) => engine.store.claim_with_allowance(claim, allowance),
            None => engine.store.claim(claim),
        };
        engine.call(Op::Claim, Some(&claim.name), engine.settings.timeout, request).await
    }
}

/// Renews a lease, with retries for the client's timeout.
pub(crate) async fn renew(engine: &Engine, request: &Renew) -> Result<Validity> {
    match renew::with_retries(engine, request).await? {
        (sent, Renewal::Kept { ttl, server_time }) => {
            engine.claims.record_server_time(server_time);
            Ok(Validity { sent, ttl })
        }
        (_, Renewal::Lost) => Err(Lost::new(LostReason::StoreForgot).into()),
    }
}
