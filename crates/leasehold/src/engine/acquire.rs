//! The acquire loop: submits a claim, waits for its turn, and repeats until the claim is granted.

mod allowance;

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    BootTime, Busy, Claim, ClaimId, ClaimStatus, Cursor, Error, Grant, Lost, LostReason, Op, QueuePolicy,
    Queueing, ReleaseMode, Renew, Renewal, Result, State, WAITER_TTL, fault,
};
use tokio::sync::oneshot;

use self::allowance::Latency;
use crate::engine::Engine;
use crate::engine::options::{self, Terms};
use crate::engine::release::local;
use crate::engine::release::{self, GivenBack};
use crate::engine::renew::Tenancy;
use crate::engine::retry::Patience;
use crate::engine::wait_queue::{Party, Stage, Waiter};
use crate::engine::wake_batch::Call;
use crate::telemetry::event::Event;

/// The interval for refreshing a queue entry: three times per waiter TTL, so that the entry survives one lost
/// request.
pub(crate) const REFRESH: Duration = WAITER_TTL.checked_div(3).unwrap();

/// How one claim's part of the acquire loop ended.
enum Ended {
    /// A waiter received the lease.
    Given,
    /// The first waiter no longer wants these terms. Start over with the new first waiter.
    Again,
    /// The claim was granted, but no waiter received the lease. Start over once it is released.
    Unwanted,
    /// The claim's id is spent, so retry with a new one. The backoff carries over: this response does not
    /// count as a success.
    Spent(Patience),
    /// A try that was not granted.
    Busy(Box<Busy>),
    /// The store kept failing until the timeout, or failed permanently.
    Failed(Error),
}

/// Acquires the lock for the first waiter in a local queue. Runs until a waiter has the lease or none is
/// left.
pub(crate) async fn pursue(engine: Rc<Engine>, party: Arc<Party>) {
    let (mut patience, mut latency) = (Patience::default(), Latency::default());
    while let Some(head) = party.head() {
        match pursue_for(&engine, &party, &head, std::mem::take(&mut patience), &mut latency).await {
            Ended::Given => {
                // A single-waiter queue has no other waiter to serve.
                if party.alone.is_some() {
                    engine.settings.lines.forget(&party);
                }
                return;
            }
            Ended::Again | Ended::Unwanted => {}
            Ended::Spent(kept) => patience = kept,
            Ended::Busy(busy) => engine.fail(&party, &Error::Busy(busy)),
            Ended::Failed(error) => engine.fail(&party, &error),
        }
    }
    engine.go_on(&party);
}

async fn pursue_for(
    engine: &Rc<Engine>,
    party: &Arc<Party>,
    head: &Waiter,
    patience: Patience,
    latency: &mut Latency,
) -> Ended {
    let mut claim = match new_claim(engine, &head.terms, party.run()) {
        Ok(claim) => claim,
        Err(error) => return Ended::Failed(error),
    };
    let capabilities = engine.store.capabilities();
    // After local handoffs, this process claims again before other processes hear of the release, and would
    // starve them. Go to the back of the store's queue.
    if claim.tokens > 1
        && party.had_a_run()
        && capabilities.queueing == Queueing::OnRequest
        && !fault!("party_barges")
    {
        claim.turn = QueuePolicy::Fifo;
    }
    if let Err(error) = capabilities.check(&claim) {
        return Ended::Failed(error);
    }
    let mut chase = Chase { engine, party, head, claim, stated: false, patience, latency, told: false };
    let ended = tokio::select! {
        ended = chase.run() => ended,
        () = party.turned_away_from(&head.terms) => Ended::Again,
    };
    if matches!(ended, Ended::Given) {
        return ended;
    }
    let given_back = chase.withdraw();
    if let (Ended::Unwanted, Some(given_back)) = (&ended, given_back) {
        // Wait for the release. Otherwise the next claim could arrive first, and a try would be blocked by
        // our own claim.
        drop(given_back.await);
    }
    ended
}

/// Creates a claim with a new id.
pub(crate) fn new_claim(engine: &Engine, terms: &Terms, tokens: u32) -> Result<Claim> {
    Ok(Claim {
        name: terms.name.clone(),
        id: ClaimId::random()?,
        owner: engine.settings.owner.clone(),
        share: terms.share,
        reshape: 0,
        turn: terms.turn,
        ttl: terms.ttl,
        note: terms.note.clone(),
        anchored: terms.anchored,
        aftermath: terms.aftermath,
        succeeds: terms.succeeds,
        tokens,
        seen: engine.seen.get(),
        proposed: None,
        not_after: None,
    })
}

/// The acquire loop's state for one claim.
struct Chase<'a> {
    engine: &'a Rc<Engine>,
    party: &'a Arc<Party>,
    head: &'a Waiter,
    claim: Claim,
    /// Whether the store may have the claim: it was sent, and the store has not reported it gone.
    stated: bool,
    patience: Patience,
    latency: &'a mut Latency,
    told: bool,
}

impl Chase<'_> {
    async fn run(&mut self) -> Ended {
        self.party.hears(false);
        loop {
            let sent = self.engine.clock.now();
            self.claim.not_after = self.engine.not_after();
            let before = std::mem::replace(&mut self.stated, true);
            let ask = match self.latency.allowance().filter(|_| self.claim.turn != QueuePolicy::Now) {
                Some(allowance) => self.engine.store.claim_with_allowance(&self.claim, allowance),
                None => self.engine.store.claim(&self.claim),
            };
            let deadline = self.engine.settings.timeout;
            match self.engine.call(Op::Claim, Some(&self.claim.name), deadline, ask).await {
                // A store without a queue has no position to lose, so retry with a new id. This leaves the
                // backoff unchanged.
                Ok(ClaimStatus { state: State::Spent, .. }) if self.stands_in_no_line() => {
                    self.stated = false;
                    match ClaimId::random() {
                        Ok(id) => self.claim.id = id,
                        Err(error) => return Ended::Failed(error),
                    }
                }
                Ok(ClaimStatus { state, cursor, server_time }) => {
                    self.engine.tick(server_time);
                    self.latency.record(self.engine.clock.now().since(sent));
                    if state != State::Spent {
                        self.patience.restore();
                        self.party.troubled_by(None);
                    }
                    // A short wait times out once this is set, so set it only when the lock is really busy.
                    if matches!(state, State::Waiting { .. } | State::Closed(_)) {
                        self.party.hears(true);
                    }
                    let sent = if fault!("validity_from_reply") { self.engine.clock.now() } else { sent };
                    // Boxed, so that the slow paths do not enlarge the future of every acquire.
                    let ended = match state {
                        State::Granted(grant) if self.is_usable(sent, grant) => {
                            Some(self.granted(sent, grant, 0))
                        }
                        State::Granted(grant) => Box::pin(self.confirm(grant)).await,
                        state => Box::pin(self.stands(state, &cursor, sent)).await,
                    };
                    if let Some(ended) = ended {
                        return ended;
                    }
                }
                Err(error) => {
                    // A request that was certainly not executed left nothing to release.
                    if !error.outcome_unknown() {
                        self.stated = before;
                    }
                    if let Some(ended) = Box::pin(self.failed(error)).await {
                        return ended;
                    }
                }
            }
        }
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
        let (engine, name) = (self.engine, &self.claim.name);
        let (sent, deadline) = (engine.clock.now(), engine.settings.timeout);
        let batch = [Renew::first(&self.claim, grant.token)];
        let renew = async {
            let answer = engine.store.renew(&batch).await.pop();
            answer.unwrap_or_else(|| Err(engine.no_answer(Op::Renew, Some(name), deadline)))
        };
        match engine.call(Op::Renew, Some(name), deadline, renew).await {
            Ok(Renewal::Kept { ttl, server_time }) => {
                engine.tick(server_time);
                Some(self.granted(sent, Grant { ttl, ..grant }, 1))
            }
            // It expired first: queue again under a new id.
            Ok(Renewal::Lost) => Some(Ended::Unwanted),
            Err(error) => self.failed(error).await,
        }
    }

    fn stands_in_no_line(&self) -> bool {
        self.claim.succeeds.is_none() && self.engine.store.capabilities().queueing == Queueing::Never
    }

    /// Handles a response that is not a grant. Returns `None` when the claim should be sent again.
    async fn stands(&mut self, state: State, cursor: &Cursor, sent: BootTime) -> Option<Ended> {
        match state {
            State::Spent => {
                self.stated = false;
                // The lease to take over is no longer held, and never will be again.
                let gone = || Ended::Failed(Lost::new(LostReason::StoreForgot).into());
                let spent = Ended::Spent(std::mem::take(&mut self.patience));
                Some(self.claim.succeeds.map_or(spent, |_| gone()))
            }
            State::Waiting { ahead, .. } if self.claim.turn == QueuePolicy::Now => {
                self.stated = fault!("try_leaves_place");
                Some(Ended::Busy(Box::new(self.busy(ahead).await)))
            }
            State::Closed(closure) if self.claim.turn == QueuePolicy::Now => {
                self.stated = false;
                let mut busy = self.busy(None).await;
                busy.closed = busy.closed.or(Some(closure));
                Some(Ended::Busy(Box::new(busy)))
            }
            State::Waiting { ahead, .. } => {
                self.tell(ahead);
                self.wait(cursor, sent).await;
                None
            }
            State::Closed(_) => {
                self.tell(None);
                self.wait(cursor, sent).await;
                None
            }
            // This loop proposes no token. If the store refuses anyway, or returns an unknown state, back off
            // as for a failure.
            _ => {
                self.patience.pause(self.engine).await;
                None
            }
        }
    }

    fn tell(&mut self, ahead: Option<u32>) {
        self.party.stands_behind(ahead);
        if !std::mem::replace(&mut self.told, true) {
            self.engine.emit(&Event::Waiting { name: self.claim.name.clone(), ahead });
        }
    }

    async fn busy(&self, ahead: Option<u32>) -> Busy {
        if self.head.wants_busy {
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
        if self.patience.listen(self.engine, &self.claim.name, cursor, refresh).await {
            // Check the current first waiter: the original one may have left while others still wait under
            // its claim.
            while self.party.first_on(&self.head.terms).is_some_and(|first| !first.ticket.shows_life()) {
                clock.sleep_until(clock.now().after(REFRESH)).await;
            }
        }
    }

    /// Backs off after a failed request, or gives up on a timeout or a permanent error. The retry uses the
    /// same id, because the claim may have been granted.
    async fn failed(&mut self, error: Error) -> Option<Ended> {
        self.party.troubled_by(Some(error.clone()));
        if self.patience.ends(self.engine, &error) {
            return Some(Ended::Failed(error));
        }
        if fault!("retry_with_new_id") {
            self.claim.id = ClaimId::random().unwrap_or(self.claim.id);
        }
        self.patience.pause(self.engine).await;
        None
    }

    fn granted(&mut self, sent: BootTime, grant: Grant, renewals: u32) -> Ended {
        let Grant { token, tokens, ttl } = grant;
        let engine = self.engine;
        engine.saw(token.after(tokens.saturating_sub(1)).unwrap_or(token));
        let until = options::valid_until(sent, ttl);
        if engine.clock.now() >= until {
            // The grant expired before its response arrived. Release it and retry with a new id.
            return Ended::Unwanted;
        }
        self.party.hears(true);
        let claim = Arc::new(self.claim.clone());
        while let Some(waiter) = self.party.first_on(&self.head.terms) {
            let party = self.party.alone.is_none().then(|| self.party.clone());
            let limits = waiter.terms.limits();
            let mut tenancy =
                Tenancy { party, renewals, ..Tenancy::begun(claim.clone(), limits, grant, sent) };
            tenancy.tenure.note = waiter.terms.note.clone();
            let hold = tenancy.hold(engine);
            self.party.leave(waiter.seq);
            engine.watchdog.add_for(hold.clone(), tenancy, &waiter.terms);
            self.party.turn_to(Stage::Held);
            if let Some(waker) = waiter.ticket.offer(|| hold.clone()) {
                waker.into_iter().for_each(|waker| engine.bell.ring_soon(Call::Granted(waker)));
                let (name, remaining) = (hold.name.clone(), hold.remaining());
                let waited = engine.clock.now().since(waiter.asked);
                engine.emit(&Event::Acquired { name, token, waited, remaining });
                if tokens > 1 && self.party.begin_to_usher() {
                    tokio::task::spawn_local(local::usher(engine.clone(), self.party.clone()));
                }
                return Ended::Given;
            }
            engine.watchdog.remove(&hold);
        }
        self.party.turn_to(Stage::Pursuing);
        Ended::Unwanted
    }

    /// Releases the claim if the store may have it. The receiver gets the result.
    fn withdraw(&self) -> Option<oneshot::Receiver<Result<GivenBack>>> {
        if !self.stated || fault!("no_release_on_drop") {
            return None;
        }
        let expires = self.engine.clock.now().after(self.claim.ttl.max(WAITER_TTL));
        Some(release::give_back(self.engine, &self.claim, ReleaseMode::Open, expires))
    }
}
