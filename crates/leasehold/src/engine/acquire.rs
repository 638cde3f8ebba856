//! The acquire loop: submits a claim, waits for its turn, and repeats until the claim is granted.

pub(super) mod allowance;
pub(crate) mod first;
pub(crate) mod grant;

use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use leasehold_core::{
    BootTime, Busy, Claim, ClaimId, ClaimStatus, Cursor, Error, Grant, Lost, LostReason, Op, QueuePolicy,
    Queueing, ReleaseMode, Renew, Renewal, Result, State, WAITER_TTL, fault,
};
use tokio::sync::oneshot;

use self::allowance::ClaimLatency;
use self::first::SentClaim;
use self::grant::{Destination, Granted};
use crate::engine::Engine;
use crate::engine::options;
use crate::engine::release::{self, ReleaseOutcome};
use crate::engine::renew::{self, Record};
use crate::engine::retry::Retry;
use crate::engine::wait_queue::{Stage, WaitQueue, Waiter};
use crate::telemetry::event::Event;

/// The interval for refreshing a queue entry: three times per waiter TTL, so that the entry survives one lost
/// request.
pub(crate) const REFRESH: Duration = WAITER_TTL.checked_div(3).unwrap();

/// How one claim's part of the acquire loop ended.
enum Ended {
    /// A waiter received the lease.
    Delivered,
    /// The first waiter no longer wants these options. Start over with the new first waiter.
    Restart,
    /// The claim was granted, but no waiter received the lease. Start over once it is released.
    Unwanted,
    /// The claim's id is spent, so retry with a new one. The backoff carries over: this response does not
    /// count as a success.
    Spent(Retry),
    /// A try that was not granted.
    Busy(Box<Busy>),
    /// The store kept failing until the timeout, or failed permanently.
    Failed(Error),
}

/// Acquires the lock for the first waiter in a local queue. Runs until a waiter has the lease or none is left. It
/// starts with the claim of a waiter's [`first`] attempt, if that was sent.
pub(crate) async fn run(engine: Rc<Engine>, queue: Arc<WaitQueue>, first: Option<(Waiter, SentClaim)>) {
    let (mut retry, mut latency) = (Retry::default(), ClaimLatency::default());
    let (mut first, mut sent) = first.unzip();
    while let Some(head) = first.take().or_else(|| queue.head()) {
        match acquire_for(&engine, &queue, (&head, sent.take()), std::mem::take(&mut retry), &mut latency)
            .await
        {
            Ended::Delivered => {
                // A single-waiter queue has no other waiter to serve.
                if queue.single.is_some() {
                    engine.settings.queues.forget(&queue);
                }
                return;
            }
            Ended::Restart | Ended::Unwanted => {}
            Ended::Spent(carried) => retry = carried,
            Ended::Busy(busy) => engine.fail(&queue, &Error::Busy(busy)),
            Ended::Failed(error) => engine.fail(&queue, &error),
        }
    }
    engine.resume_queue(&queue);
}

async fn acquire_for(
    engine: &Rc<Engine>,
    queue: &Arc<WaitQueue>,
    (head, sent): (&Waiter, Option<SentClaim>),
    retry: Retry,
    latency: &mut ClaimLatency,
) -> Ended {
    let submitted = sent.is_some();
    let (claim, response) = match sent {
        Some(SentClaim { claim, response }) => (claim, response),
        None => match new_claim(engine, queue, head) {
            Ok(claim) => (claim, None),
            Err(error) => return Ended::Failed(error),
        },
    };
    let record = submitted.then_some(Record::Fresh);
    let mut attempt =
        Attempt { engine, queue, head, claim, submitted, record, retry, latency, reported_waiting: false };
    let ended = tokio::select! {
        biased;
        () = queue.no_longer_wants(&head.options) => Ended::Restart,
        ended = attempt.run(response) => ended,
    };
    if matches!(ended, Ended::Delivered) {
        return ended;
    }
    let released = attempt.withdraw();
    if let (Ended::Unwanted, Some(released)) = (&ended, released) {
        // Wait for the release. Otherwise the next claim could arrive first, and a try would be blocked by
        // our own claim.
        drop(released.await);
    }
    ended
}

/// Creates the claim for the waiters of a local queue.
fn new_claim(engine: &Engine, queue: &WaitQueue, head: &Waiter) -> Result<Claim> {
    let mut claim = engine.claims.new_claim(&head.options, queue.tokens_to_reserve())?;
    let capabilities = engine.store.capabilities();
    // After local handoffs, this process claims again before other processes hear of the release, and would
    // starve them. Go to the back of the store's queue.
    if claim.tokens > 1
        && queue.had_handoffs()
        && capabilities.queueing == Queueing::OnRequest
        && !fault!("party_barges")
    {
        claim.turn = QueuePolicy::Fifo;
    }
    engine.check(&claim)?;
    Ok(claim)
}

/// The acquire loop's state for one claim.
struct Attempt<'a> {
    engine: &'a Rc<Engine>,
    queue: &'a Arc<WaitQueue>,
    head: &'a Waiter,
    claim: Claim,
    /// Whether the store may have the claim: it was sent, and the store has not reported it gone.
    submitted: bool,
    /// Whether the store remembers the claim's id. `None` until the claim is sent.
    record: Option<Record>,
    retry: Retry,
    latency: &'a mut ClaimLatency,
    reported_waiting: bool,
}

impl Attempt<'_> {
    /// Sends the claim until it is granted or fails. Starts with the response to an earlier request, if there is one.
    async fn run(&mut self, mut first: Option<(BootTime, Result<ClaimStatus>)>) -> Ended {
        self.queue.set_responded(false);
        loop {
            let was_submitted = std::mem::replace(&mut self.submitted, true) && first.is_none();
            let (sent, response) = match first.take() {
                Some(answered) => answered,
                None => (self.engine.clock.now(), self.send().await),
            };
            if response.as_ref().is_ok_and(|status| !matches!(status.state, State::Granted(_))) {
                self.record = Some(Record::Kept);
            }
            match response {
                // A store without a queue has no position to lose, so retry with a new id. This leaves the
                // backoff unchanged.
                Ok(ClaimStatus { state: State::Spent, .. }) if self.store_has_no_queue() => {
                    self.submitted = false;
                    match ClaimId::random() {
                        Ok(id) => self.claim.id = id,
                        Err(error) => return Ended::Failed(error),
                    }
                }
                Ok(ClaimStatus { state, cursor, server_time }) => {
                    self.engine.claims.record_server_time(server_time);
                    self.latency.record(self.engine.clock.now().since(sent));
                    if state != State::Spent {
                        self.retry.reset();
                        self.queue.set_last_error(None);
                    }
                    // A short wait times out once this is set, so set it only when the lock is really busy.
                    if matches!(state, State::Waiting { .. } | State::Closed(_)) {
                        self.queue.set_responded(true);
                    }
                    let sent = if fault!("validity_from_reply") { self.engine.clock.now() } else { sent };
                    // Boxed, so that the slow paths do not enlarge the future of every acquire.
                    let ended = match state {
                        State::Granted(grant) if self.is_usable(sent, grant) => {
                            Some(self.granted(sent, grant, 0))
                        }
                        State::Granted(grant) => Box::pin(self.confirm(grant)).await,
                        state => Box::pin(self.not_granted(state, &cursor, sent)).await,
                    };
                    if let Some(ended) = ended {
                        return ended;
                    }
                }
                Err(error) => {
                    // A request that was certainly not executed left nothing to release.
                    if !error.outcome_unknown() {
                        self.submitted = was_submitted;
                        self.record = self.record.filter(|_| was_submitted);
                    }
                    if let Some(ended) = Box::pin(self.failed(error)).await {
                        return ended;
                    }
                }
            }
        }
    }

    /// Sends the claim once.
    async fn send(&mut self) -> Result<ClaimStatus> {
        self.claim.not_after = self.engine.claims.not_after();
        let Self { engine, head, claim, record, .. } = self;
        let (store, claim) = (&engine.store, &*claim);
        let allowance = self.latency.allowance().filter(|_| claim.turn != QueuePolicy::Now);
        let request = async {
            match record {
                None if allowance.is_none() && head.options.allows_fresh_claim() => {
                    *record = Some(Record::Fresh);
                    let result = OnceLock::new();
                    store
                        .claim_fresh(std::slice::from_ref(claim), &|_, status| drop(result.set(status)))
                        .await;
                    let missing = || Err(engine.no_response(Op::Claim, Some(&claim.name), Duration::ZERO));
                    return result.into_inner().unwrap_or_else(missing);
                }
                Some(Record::Fresh | Record::Missing) => store.persist(claim).await?,
                None | Some(Record::Kept) => {}
            }
            *record = Some(Record::Kept);
            match allowance {
                Some(allowance) => store.claim_with_allowance(claim, allowance).await,
                None => store.claim(claim).await,
            }
        };
        engine.call(Op::Claim, Some(&claim.name), engine.settings.timeout, request).await
    }

    /// Returns whether a grant can go straight to its waiter: it has the full TTL, or ample time for its
    /// first renewal.
    fn is_usable(&self, sent: BootTime, grant: Grant) -> bool {
        let left = options::valid_until(sent, grant.ttl).since(self.engine.clock.now());
        grant.ttl >= self.claim.ttl || self.latency.leaves_margin(left)
    }

    /// Renews a short grant before its waiter gets it. A successful renewal proves that the grant still held, even if
    /// its time had run out by this host's clock. Returns `None` if the claim must be sent again.
    async fn confirm(&mut self, grant: Grant) -> Option<Ended> {
        let (engine, sent) = (self.engine, self.engine.clock.now());
        match renew::once(engine, &Renew::first(&self.claim, grant.token)).await {
            Ok(Renewal::Kept { ttl, server_time }) => {
                engine.claims.record_server_time(server_time);
                Some(self.granted(sent, Grant { ttl, ..grant }, 1))
            }
            // It expired first: queue again under a new id.
            Ok(Renewal::Lost) => Some(Ended::Unwanted),
            Err(error) => self.failed(error).await,
        }
    }

    fn store_has_no_queue(&self) -> bool {
        self.claim.succeeds.is_none() && self.engine.store.capabilities().queueing == Queueing::Never
    }

    /// Handles a response that is not a grant. Returns `None` when the claim should be sent again.
    async fn not_granted(&mut self, state: State, cursor: &Cursor, sent: BootTime) -> Option<Ended> {
        match state {
            State::Spent => {
                self.submitted = false;
                // The lease to take over is no longer held, and never will be again.
                let gone = || Ended::Failed(Lost::new(LostReason::StoreForgot).into());
                let spent = Ended::Spent(std::mem::take(&mut self.retry));
                Some(self.claim.succeeds.map_or(spent, |_| gone()))
            }
            State::Waiting { ahead, .. } if self.claim.turn == QueuePolicy::Now => {
                self.submitted = fault!("try_leaves_place");
                Some(Ended::Busy(Box::new(self.busy(ahead).await)))
            }
            State::Closed(cooldown) if self.claim.turn == QueuePolicy::Now => {
                self.submitted = false;
                let mut busy = self.busy(None).await;
                busy.closed = busy.closed.or(Some(cooldown));
                Some(Ended::Busy(Box::new(busy)))
            }
            State::Waiting { ahead, .. } => {
                self.report_waiting(ahead);
                self.wait(cursor, sent).await;
                None
            }
            State::Closed(_) => {
                self.report_waiting(None);
                self.wait(cursor, sent).await;
                None
            }
            // This loop proposes no token. If the store refuses anyway, or returns an unknown state, back off
            // as for a failure.
            _ => {
                self.retry.pause(self.engine).await;
                None
            }
        }
    }

    fn report_waiting(&mut self, ahead: Option<u32>) {
        self.queue.set_ahead(ahead);
        if !std::mem::replace(&mut self.reported_waiting, true) {
            self.engine.emit(&Event::Waiting { name: self.claim.name.clone(), ahead });
        }
    }

    async fn busy(&self, ahead: Option<u32>) -> Busy {
        if self.head.identify_holder {
            self.engine.busy(&self.claim.name, ahead).await
        } else {
            Busy::unknown(self.claim.name.clone(), ahead)
        }
    }

    /// Waits until it may be this claim's turn, or its queue entry needs a refresh. The entry is refreshed
    /// only while the waiter's future is polled, because an unpolled future would not take the lease.
    async fn wait(&mut self, cursor: &Cursor, sent: BootTime) {
        let clock = &self.engine.clock;
        // The entry's lifetime may have started as soon as the claim was sent.
        let refresh = sent.after(options::jitter(REFRESH));
        if self.retry.wait_for_change(self.engine, &self.claim.name, cursor, refresh).await {
            // Check the current first waiter: the original one may have left while others still wait under
            // its claim.
            while self
                .queue
                .first_compatible(&self.head.options)
                .is_some_and(|first| !first.reply.is_polled())
            {
                clock.sleep_until(clock.now().after(REFRESH)).await;
            }
        }
    }

    /// Backs off after a failed request, or gives up on a timeout or a permanent error. The retry uses the
    /// same id, because the claim may have been granted.
    async fn failed(&mut self, error: Error) -> Option<Ended> {
        self.queue.set_last_error(Some(error.clone()));
        if self.retry.should_give_up(self.engine, &error) {
            return Some(Ended::Failed(error));
        }
        if fault!("retry_with_new_id") {
            self.claim.id = ClaimId::random().unwrap_or(self.claim.id);
        }
        self.retry.pause(self.engine).await;
        None
    }

    fn granted(&mut self, sent: BootTime, grant: Grant, renewals: u32) -> Ended {
        let Self { engine, queue, claim, .. } = &*self;
        let granted = Granted { claim, grant, sent, renewals, record: self.record.unwrap_or(Record::Kept) };
        if !granted.is_valid(&engine.claims, &engine.clock) {
            // The grant expired before its response arrived. Release it and retry with a new id.
            return Ended::Unwanted;
        }
        queue.set_responded(true);
        while let Some(waiter) = queue.first_compatible(&self.head.options) {
            queue.leave(waiter.seq);
            queue.set_stage(Stage::Held);
            let destination = Destination::Watchdog(queue.single.is_none().then_some(queue));
            if grant::deliver(engine, &waiter, &granted, destination) {
                return Ended::Delivered;
            }
        }
        self.queue.set_stage(Stage::Acquiring);
        Ended::Unwanted
    }

    /// Releases the claim if the store may have it. The receiver gets the result.
    fn withdraw(&self) -> Option<oneshot::Receiver<Result<ReleaseOutcome>>> {
        if !self.submitted || fault!("no_release_on_drop") {
            return None;
        }
        let expires = self.engine.clock.now().after(self.claim.ttl.max(WAITER_TTL));
        Some(release::start(self.engine, &self.claim, ReleaseMode::Open, expires))
    }
}
