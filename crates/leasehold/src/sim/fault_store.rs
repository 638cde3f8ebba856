//! A store wrapper that injects faults.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::store_support::{claim_each, release_each};
use leasehold_core::{
    Claim, ClaimId, ClaimStatus, Clock, Holder, LockName, OnResult, Op, Release, ReleaseMode, Renew, Renewal,
    Result, Store, StoreError, StoreErrorKind, SuspectedLoss, Token,
};
use tokio::sync::watch;

use crate::engine::ops::breaks;

/// A fault to inject into a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum InjectedFault {
    /// The request fails without being executed.
    Refused,
    /// The request is executed but its response is lost, so the outcome is unknown.
    ReplyLost,
    /// The request is executed and its response is delayed by this long.
    Late(Duration),
    /// The request is never executed and never gets a response.
    Silent,
}

/// A store wrapper that injects faults. Requests pass through unchanged until a fault is set.
///
/// [`Sim`](super::Sim) has one per host. It can also wrap any store directly, for tests that run in real
/// time.
///
/// ```
/// # leasehold::doc_test(async {
/// use std::sync::Arc;
/// use leasehold::sim::{InjectedFault, FaultStore};
/// use leasehold::{Leasehold, MemoryStore, Op};
///
/// let store = Arc::new(FaultStore::around(Arc::new(MemoryStore::new())));
/// let client = Leasehold::builder().store(store.clone());
/// store.next(Op::Claim, InjectedFault::ReplyLost, 2);
/// let lease = client.lock("x").acquire().await?; // retried with the same ID, granted once
/// assert_eq!(store.requests(Op::Claim), 3);
/// lease.release().await
/// # });
/// ```
pub struct FaultStore {
    inner: Arc<dyn Store>,
    clock: Clock,
    state: Mutex<State>,
    /// Wakes held requests when the state changes.
    changed: watch::Sender<()>,
    /// Incremented on each request and each response.
    activity: Arc<AtomicU64>,
}

#[derive(Debug, Default)]
struct State {
    faults: Vec<(Op, InjectedFault, u32)>,
    replies_to_lose: u32,
    cut: bool,
    frozen: bool,
    no_renewals: bool,
    /// The locks whose renewals fail.
    unrenewed: BTreeSet<LockName>,
    delay: Duration,
    suspicions: VecDeque<SuspectedLoss>,
    requests: HashMap<Op, usize>,
}

impl State {
    fn lets_through(&self, op: Op) -> bool {
        !(self.cut || self.frozen || (self.no_renewals && op == Op::Renew))
    }

    fn next_fault(&mut self, op: Op) -> Option<InjectedFault> {
        if let Some((_, fault, times)) =
            self.faults.iter_mut().find(|(other, _, times)| *other == op && *times > 0)
        {
            *times = if *times == u32::MAX { u32::MAX } else { *times - 1 };
            return Some(*fault);
        }
        // Skip waits: they are repeated anyway, so a lost response would have no effect.
        if self.replies_to_lose > 0 && op != Op::Wait {
            self.replies_to_lose -= 1;
            return Some(InjectedFault::ReplyLost);
        }
        None
    }
}

impl FaultStore {
    /// Wraps `store`, using the system clock.
    #[must_use]
    pub fn around(store: Arc<dyn Store>) -> Self {
        Self::new(store, Clock::system(), Arc::default())
    }

    pub(super) fn new(inner: Arc<dyn Store>, clock: Clock, activity: Arc<AtomicU64>) -> Self {
        Self { inner, clock, state: Mutex::default(), changed: watch::Sender::new(()), activity }
    }

    /// Injects `fault` into the next `times` requests of type `op`. Replaces any fault already set for `op`.
    pub fn next(&self, op: Op, fault: InjectedFault, times: u32) {
        self.change(|state| {
            state.faults.retain(|(other, ..)| *other != op);
            state.faults.push((op, fault, times));
        });
    }

    /// Injects `fault` into every request of type `op`, until [`heal`](Self::heal) is called.
    pub fn always(&self, op: Op, fault: InjectedFault) {
        self.next(op, fault, u32::MAX);
    }

    /// Executes the next `times` requests, other than waits, but drops their responses.
    pub fn lose_replies(&self, times: u32) {
        self.change(|state| state.replies_to_lose = times);
    }

    /// Cuts the connection in both directions. New requests and in-flight responses are held until it is
    /// healed.
    pub fn cut(&self) {
        self.change(|state| state.cut = true);
    }

    /// Delays every response by `each`.
    pub fn delay(&self, each: Duration) {
        self.change(|state| state.delay = each);
    }

    /// Heals the connection by clearing all faults. Held requests and responses proceed.
    pub fn heal(&self) {
        self.change(|state| {
            let requests = std::mem::take(&mut state.requests);
            *state = State { requests, ..State::default() };
        });
    }

    /// Signals to the client that the store may have lost its leases.
    pub fn suspect_loss(&self, loss: SuspectedLoss) {
        self.change(|state| state.suspicions.push_back(loss));
    }

    /// Returns the number of requests of type `op` so far.
    #[must_use]
    pub fn requests(&self, op: Op) -> usize {
        self.state().requests.get(&op).copied().unwrap_or(0)
    }

    /// Returns the wrapped store.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn Store> {
        &self.inner
    }

    pub(super) fn pause_renewals(&self) {
        self.change(|state| state.no_renewals = true);
    }

    pub(super) fn freeze(&self) {
        self.change(|state| state.frozen = true);
    }

    /// Sets whether renewals of this lock fail.
    pub(super) fn unrenewed(&self, name: &LockName, unrenewed: bool) {
        self.change(|state| {
            if unrenewed {
                state.unrenewed.insert(name.clone());
            } else {
                state.unrenewed.remove(name);
            }
        });
    }

    /// Breaks the lease with this token without notifying its holder.
    pub(super) async fn end(&self, name: &LockName, token: Token, clock: &Clock) -> Result<()> {
        let snapshot = self.inner.inspect(name).await?;
        if let Some(holder) = snapshot.holders.iter().find(|holder| holder.token == Some(token)) {
            self.inner.release(name, holder.id, ReleaseMode::Open).await?;
            if let Some((ledger, broken)) = self.inner.ledger().zip(Holder::of(holder, &holder.owner)) {
                ledger.record(&breaks::record(name.clone(), &broken, &holder.owner, None, clock)).await?;
            }
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state());
        self.changed.send_replace(());
    }

    /// Waits until requests of type `op` can pass.
    async fn wait_until_open(&self, op: Op) {
        let mut changed = self.changed.subscribe();
        while !self.state().lets_through(op) {
            // The sender lives as long as `self`.
            drop(changed.changed().await);
        }
    }

    async fn forward<T>(&self, op: Op, call: impl Future<Output = Result<T>>) -> Result<T> {
        let error =
            || StoreError::new(StoreErrorKind::Unavailable, op, self).with_message("simulated failure");
        let fault = {
            let mut state = self.state();
            *state.requests.entry(op).or_default() += 1;
            state.next_fault(op)
        };
        self.activity.fetch_add(1, Ordering::SeqCst);
        self.wait_until_open(op).await;
        match fault {
            Some(InjectedFault::Refused) => return Err(error().into()),
            Some(InjectedFault::Silent) => std::future::pending().await,
            Some(InjectedFault::ReplyLost | InjectedFault::Late(_)) | None => {}
        }
        let response = call.await;
        let late = if let Some(InjectedFault::Late(by)) = fault { by } else { Duration::ZERO };
        let late = late + self.state().delay;
        if !late.is_zero() {
            self.clock.sleep_until(self.clock.now().after(late)).await;
        }
        // A cut also holds the response.
        self.wait_until_open(op).await;
        self.activity.fetch_add(1, Ordering::SeqCst);
        if fault == Some(InjectedFault::ReplyLost) {
            response?;
            return Err(error().unknown().into());
        }
        response
    }
}

impl fmt::Display for FaultStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

impl fmt::Debug for FaultStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultStore").field("store", &self.inner).finish_non_exhaustive()
    }
}

#[async_trait]
impl leasehold_core::wrapper::Wrapper for FaultStore {
    fn inner(&self) -> &dyn Store {
        &*self.inner
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.forward(op, request).await
    }

    /// Sends each claim as an ordinary request, so that faults and counts do not depend on how claims are batched.
    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        claim_each(self, claims, on_result).await;
    }

    /// Takes no fault and is not counted: those apply to the claim that follows.
    async fn persist(&self, claim: &Claim) -> Result<()> {
        self.inner.persist(claim).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let unrenewed = self.state().unrenewed.clone();
        let passes = |renew: &&Renew| !unrenewed.contains(&renew.claim.name);
        let requests: Vec<Renew> = batch.iter().filter(passes).cloned().collect();
        let responses = self.forward(Op::Renew, async { Ok(self.inner.renew(&requests).await) }).await;
        let error =
            StoreError::new(StoreErrorKind::Unavailable, Op::Renew, self).with_message("simulated failure");
        let mut responses = responses.map(Vec::into_iter);
        let mut response = |renew: &Renew| match &mut responses {
            Err(error) => Err(error.clone()),
            Ok(responses) if passes(&renew) => responses.next().unwrap_or_else(|| Err(error.clone().into())),
            Ok(_) => Err(error.clone().unknown().into()),
        };
        batch.iter().map(&mut response).collect()
    }

    /// Sends each release as an ordinary request.
    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        release_each(self, leases, on_result).await;
    }

    async fn suspected_loss(&self) -> SuspectedLoss {
        let mut changed = self.changed.subscribe();
        let injected = async {
            loop {
                if let Some(doubt) = self.state().suspicions.pop_front() {
                    return doubt;
                }
                // The sender lives as long as `self`.
                drop(changed.changed().await);
            }
        };
        tokio::select! {
            doubt = injected => doubt,
            doubt = self.inner.suspected_loss() => doubt,
        }
    }
}
