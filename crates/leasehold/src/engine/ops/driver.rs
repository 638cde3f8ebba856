//! The driver: executes the steps of the [claim state machine](crate::engine::claim) against the store. Every acquire,
//! conversion and trial runs on it. Dropping it withdraws whatever the store may have and no lease has taken over.

use std::rc::Rc;
use std::time::Duration;

use leasehold_core::{
    BatchResult, BootTime, Busy, Claim, ClaimId, ClaimKind, ClaimStatus, Code, Cursor, Error, Grant, Lost,
    LostReason, Note, Op, ReleaseMode, Renew, Result, State, StoreError, StoreErrorKind, WAITER_TTL, fault,
};

use crate::engine::claim::policy::{Outage, Policy};
use crate::engine::claim::{self, Blocker, Failure, Input, Machine, Record, Step};
use crate::engine::context::Engine;
use crate::engine::ops::deliver::Granted;
use crate::engine::ops::refusal::Refusal;
use crate::engine::ops::{release, renew};
use crate::engine::shared::waiter::PerLock;
use crate::telemetry::event::Event;

/// A claim that was sent once: in a batch, in a combined request or on a direct connection.
#[derive(Debug)]
pub(crate) struct FirstAttempt {
    pub(crate) claim: Claim,
    pub(crate) sent: BootTime,
    /// `None` if the request was abandoned.
    pub(crate) response: Option<Result<ClaimStatus>>,
}

pub(super) struct Driver {
    engine: Rc<Engine>,
    /// One claim, or a set. It is never empty.
    claims: PerLock<Claim>,
    /// The claim as the store has it, if that must be persisted before a conversion.
    held: Option<Box<Claim>>,
    /// The note of a caller that has inherited the claim.
    note: Option<Note>,
    machine: Machine,
    /// The next step, or `None` if the machine must be asked for one.
    step: Option<Step>,
    grants: PerLock<Grant>,
    /// What blocked the claim last, and whether that was looked up.
    busy: Box<Busy>,
    is_inspected: bool,
    has_reported_takeover: bool,
    cursor: Cursor,
}

impl Driver {
    pub(super) fn new(engine: &Rc<Engine>, claims: PerLock<Claim>, policy: Policy) -> Self {
        let machine = Machine::new(policy);
        let busy = Box::new(Busy::unknown(claims[0].name.clone(), None));
        Self {
            engine: engine.clone(),
            claims,
            held: None,
            note: None,
            machine,
            step: None,
            grants: PerLock::new(),
            busy,
            is_inspected: false,
            has_reported_takeover: false,
            cursor: Cursor::default(),
        }
    }

    /// Continues from a first attempt.
    pub(super) fn resume(engine: &Rc<Engine>, first: FirstAttempt, record: Record, policy: Policy) -> Self {
        let mut driver = Self::new(engine, [first.claim].into(), policy);
        match record {
            Record::Fresh => driver.machine.sent_fresh(first.sent, engine.shared.timeout),
            Record::Missing | Record::Kept => driver.machine.sent_ordinary(first.sent, engine.shared.timeout),
        }
        if let Some(response) = first.response {
            let input = driver.on_response(response);
            driver.step = Some(driver.advance(input));
        }
        driver
    }

    /// Persists the fresh claim of a lease before converting it.
    pub(super) fn persist_first(&mut self, held: Claim) {
        self.held = Some(Box::new(held));
    }

    /// Keeps the claim, and so its position in the store's queue, for another caller.
    pub(super) fn pass_to(&mut self, policy: Policy, since: BootTime, note: &Note) {
        self.machine.pass_to(policy, since);
        self.note = Some(note.clone());
        self.step.take_if(|step| !matches!(step, Step::NewId { .. }));
    }

    /// Returns what the claim waits for, if waiting is the next step.
    pub(super) fn waiting(&self) -> Option<(&Busy, &Cursor)> {
        matches!(self.step, Some(Step::Wait { .. })).then_some((&*self.busy, &self.cursor))
    }

    /// Returns whether the next step repeats the claim, because the lock has changed.
    pub(super) fn is_woken(&self) -> bool {
        matches!(self.step, Some(Step::Send { kind: ClaimKind::Woken, .. }))
    }

    /// Returns the outage if a request has just failed. After the backoff, it may be over.
    pub(super) fn outage(&self) -> Option<&Outage> {
        self.machine.outage().filter(|_| matches!(self.step, Some(Step::BackOff { .. } | Step::Fail(_))))
    }

    /// Runs until the claims are granted or have failed. The caller then owns the grants.
    pub(super) async fn run(&mut self) -> Result<PerLock<Granted>, Refusal> {
        loop {
            if let Some(result) = self.step().await {
                return result;
            }
        }
    }

    /// Executes one step, and returns the result if it was the last.
    pub(super) async fn step(&mut self) -> Option<Result<PerLock<Granted>, Refusal>> {
        let input = match self.step.take().unwrap_or_else(|| self.advance(Input::Time)) {
            Step::Send { persist, kind, timeout } => Box::pin(self.send(persist, kind, timeout)).await,
            Step::Wait { until } => match self.engine.watch(&self.busy.name, &self.cursor, until).await {
                Ok(true) => Input::Changed,
                Ok(false) => Input::Time,
                Err(_) => Input::WatchFailed,
            },
            Step::BackOff { until } => {
                Box::pin(self.engine.sleep_until(until)).await;
                Input::Time
            }
            Step::Confirm { timeout } => Box::pin(self.confirm(timeout)).await,
            Step::Inspect { timeout } => Box::pin(self.inspect(timeout)).await,
            Step::NewId { withdraw } => Box::pin(self.change_ids(withdraw)).await,
            Step::Deliver { sent, renewals, record } => {
                self.machine.delivered();
                let granted = |(claim, grant)| Granted { claim, grant, sent, renewals, record };
                return Some(Ok(self.claims.drain(..).zip(self.grants.drain(..)).map(granted).collect()));
            }
            Step::Fail(failure) => return Some(Err(self.refusal(failure))),
        };
        self.step = Some(self.advance(input));
        None
    }

    fn advance(&mut self, input: Input) -> Step {
        let stale = if let Input::Stale(left) = input { Some(left) } else { None };
        self.has_reported_takeover &= !matches!(input, Input::Busy);
        let step = self.machine.advance(input, self.engine.clock.now(), &self.engine.timing());
        if let Some(left) = stale
            && matches!(step, Step::Wait { .. } | Step::BackOff { .. })
            && !std::mem::replace(&mut self.has_reported_takeover, true)
        {
            self.engine.emit(&Event::AwaitingTakeover { name: self.busy.name.clone(), left });
        }
        step
    }

    async fn send(&mut self, persist: bool, kind: ClaimKind, timeout: Duration) -> Input {
        let Self { engine, claims, held, .. } = self;
        let store = &engine.store;
        let name = claims[0].name.clone();
        let request = async {
            if let Some(claim) = held.as_deref().or(persist.then_some(&claims[0])) {
                store.persist(claim).await?;
                *held = None;
            }
            claims.iter_mut().for_each(|claim| claim.not_after = engine.not_after());
            match &claims[..] {
                [claim] => Ok(BatchResult::All(vec![store.claim(claim, kind).await?])),
                set => store.claim_all(set).await,
            }
        };
        match engine.call(Op::Claim, Some(&name), timeout, engine.with_room_for(1, request)).await {
            Ok(BatchResult::All(statuses)) => self.on_statuses(statuses.into_iter().enumerate()),
            Ok(BatchResult::None { index, status }) => self.on_statuses([(index, status)]),
            Err(Error::Store(error)) if error.name.is_none() => {
                self.on_response(Err(StoreError::clone(&error).about(&name).into()))
            }
            Err(error) => self.on_response(Err(error)),
        }
    }

    fn on_response(&mut self, response: Result<ClaimStatus>) -> Input {
        match response {
            Ok(status) => self.on_statuses([(0, status)]),
            Err(error) => {
                if !error.outcome_unknown() {
                    // The store's clock may have stepped, which makes claims look late. Discard the estimate.
                    self.engine.shared.claims.record_server_time(None);
                }
                Input::Failed(error)
            }
        }
    }

    /// Interprets the statuses of the claims with these indexes.
    fn on_statuses(&mut self, statuses: impl IntoIterator<Item = (usize, ClaimStatus)>) -> Input {
        self.grants.clear();
        for (index, ClaimStatus { state, cursor, server_time }) in statuses {
            self.engine.shared.claims.record_server_time(server_time);
            let input = if let State::Stale { left } = state { Input::Stale(left) } else { Input::Busy };
            let (ahead, closed) = match state {
                State::Granted(grant) => {
                    self.engine.shared.claims.record_grant(grant);
                    self.grants.push(grant);
                    continue;
                }
                State::Waiting { ahead, .. } => (ahead, None),
                State::Stale { .. } => (None, None),
                State::Closed(cooldown) => (None, Some(cooldown)),
                State::Spent => return Input::Spent,
                _ => break,
            };
            *self.busy = Busy::unknown(self.claims[index.min(self.claims.len() - 1)].name.clone(), ahead);
            self.busy.closed = closed;
            self.cursor = cursor;
            self.is_inspected = false;
            return input;
        }
        if self.grants.len() != self.claims.len() {
            let mut error =
                self.error("the store neither granted nor refused the claim").code(Code::UNRECOGNIZED);
            error.kind = StoreErrorKind::Unexpected;
            return Input::Failed(error.unknown().into());
        }
        let has_ttl =
            self.grants.iter().zip(&self.claims).all(|(grant, claim)| claim::is_full(grant.ttl, claim.ttl));
        // Only a renewal replaces the note of an inherited claim.
        let has_note = self.note.as_ref().is_none_or(|note| *note == self.claims[0].note);
        Input::Granted { ttl: self.shortest_ttl(), is_full: has_ttl && has_note }
    }

    fn shortest_ttl(&self) -> Duration {
        self.grants.iter().map(|grant| grant.ttl).min().unwrap_or_default()
    }

    async fn confirm(&mut self, timeout: Duration) -> Input {
        let mut renews: Vec<_> = self
            .claims
            .iter()
            .zip(&self.grants)
            .map(|(claim, grant)| Renew::first(claim, grant.token))
            .collect();
        if let Some(note) = &self.note {
            renews[0].tenure.note = note.clone();
        }
        let request = async { renew::send(&self.engine, &renews).await.into_iter().collect() };
        match self
            .engine
            .call::<Option<Vec<Duration>>>(Op::Renew, Some(&self.claims[0].name), timeout, request)
            .await
        {
            Ok(Some(ttls)) => {
                self.grants.iter_mut().zip(ttls).for_each(|(grant, ttl)| grant.ttl = ttl);
                Input::Renewed { ttl: self.shortest_ttl() }
            }
            Ok(None) => Input::Lost,
            Err(error) => Input::Failed(error),
        }
    }

    async fn inspect(&mut self, timeout: Duration) -> Input {
        self.is_inspected = true;
        let Ok(snapshot) = self.engine.inspect(&self.busy.name, timeout).await else {
            // Reporting an outage would let a caller with a fallback start beside the holder.
            return Input::Inspected(Blocker::Holder);
        };
        *self.busy = Busy::from_snapshot(&snapshot, self.busy.ahead, &self.engine.shared.owner);
        Input::Inspected(Blocker::of(&snapshot))
    }

    async fn change_ids(&mut self, withdraw: bool) -> Input {
        if withdraw {
            self.withdraw();
        }
        for claim in &mut self.claims {
            claim.seen = self.engine.shared.claims.highest_token();
            match ClaimId::random() {
                Ok(id) => claim.id = id,
                Err(error) => return Input::Failed(error),
            }
        }
        if withdraw {
            self.wait_for_releases().await;
        }
        Input::Time
    }

    /// Waits briefly for this client's releases of the same locks. A try would otherwise be blocked by its own client.
    pub(super) async fn wait_for_releases(&self) {
        let released = async {
            for claim in &self.claims {
                self.engine.cleanup.released(&claim.name).await;
            }
        };
        self.engine.clock.within(self.engine.latency.lookup(), released).await;
    }

    fn withdraw(&self) {
        for Claim { name, id, ttl, .. } in &self.claims {
            release::by_id(&self.engine, name, *id, WAITER_TTL.max(*ttl), ReleaseMode::Open, None);
        }
    }

    fn refusal(&self, failure: Failure) -> Refusal {
        let busy = self.busy.clone();
        Refusal::Error(match failure {
            Failure::Busy if self.is_inspected => Error::Busy(busy),
            Failure::Busy => return Refusal::Busy(busy),
            Failure::Unanswered(error) => return Refusal::Unanswered(busy, error),
            Failure::NoHolder(waited) => Error::TimedOut { waited, busy },
            Failure::Ended => Lost::new(LostReason::StoreForgot).into(),
            Failure::TooSlow => {
                let error = self.error("the store is too slow: each grant expired before it was confirmed");
                error.help("use a longer TTL").into()
            }
            Failure::Store(error) => error,
        })
    }

    fn error(&self, message: &str) -> StoreError {
        let error = StoreError::new(StoreErrorKind::Unavailable, Op::Claim, &self.engine.store_name);
        error.about(&self.busy.name).with_message(message)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let has_old_id = matches!(self.step, Some(Step::NewId { withdraw: true }));
        if (has_old_id || self.machine.must_withdraw()) && !fault!("no_release_on_drop") {
            self.withdraw();
        }
    }
}
