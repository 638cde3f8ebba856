//! Shared engine test helpers: an event log, condition polling and a fault-injecting store.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::FutureExt as _;
use leasehold::sim::Sim;
use leasehold::{
    Capabilities, Clock, Event, Expiry, Leasehold, LockName, MemoryStore, Observer, Op, Result, Store,
    StoreError, StoreErrorKind, Unsupported,
};
use leasehold::{Marker, MarkerKind, MarkerOutcome, Record, RecordId};
use leasehold_core::store_support::{claim_each, release_each};
use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimStatus, Direct, Grant, Ledger, OnResult, QueuePolicy, Release,
    ReleaseMode, ServerTime, State,
};

pub(crate) const TTL: Duration = Duration::from_millis(600);

/// More calls than any test makes.
pub(crate) const ALWAYS: u32 = u32::MAX;

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Waits until `done` returns true, for at most 20 TTLs.
pub(crate) async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let clock = Clock::system();
    let deadline = clock.now().after(TTL * 20);
    while !done().await {
        assert!(clock.now() < deadline, "timed out after 20 TTLs waiting until: {what}");
        tokio::time::sleep(ms(2)).await;
    }
}

/// Returns whether the lock has no holders and no waiters.
pub(crate) async fn is_free(client: &Leasehold, name: &str) -> bool {
    let snapshot = client.inspect(name).await.unwrap();
    snapshot.holders.is_empty() && snapshot.waiters.is_empty()
}

/// Polls a future once, gives the store time to respond, and drops the future without polling it again.
/// Returns whether that one poll completed it.
pub(crate) async fn drop_unpolled<T>(future: impl Future<Output = T>) -> bool {
    let mut future = std::pin::pin!(future);
    let first = std::future::poll_fn(|context| std::task::Poll::Ready(future.as_mut().poll(context)));
    let completed = first.await.is_ready();
    tokio::time::sleep(ms(20)).await;
    completed
}

#[derive(Debug, Default)]
pub(crate) struct Log(Mutex<Vec<Event>>);

impl Observer for Log {
    fn on(&self, event: &Event) {
        self.0.lock().unwrap().push(event.clone());
    }
}

impl Log {
    pub(crate) fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap().clone()
    }

    pub(crate) fn count(&self, wanted: impl Fn(&Event) -> bool) -> usize {
        self.0.lock().unwrap().iter().filter(|event| wanted(event)).count()
    }
}

/// The fault to inject into a store call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// Returns an error without executing the request.
    Refuse,
    /// Executes the request but loses the response.
    LoseReply,
    /// Claims only: executes the request, undoes it and returns an error.
    RevokeGrant,
    /// Never responds.
    Hang,
    /// Claims only: executes the request after this many milliseconds and does not respond.
    ArriveLate(u64),
    /// Panics.
    Panic,
}

/// A memory store with injectable faults.
#[derive(Debug)]
pub(crate) struct FaultyStore {
    pub(crate) inner: MemoryStore,
    faults: Mutex<Vec<(Op, Fault, u32)>>,
    asked: Mutex<Vec<Op>>,
    batch_support: Mutex<BatchSupport>,
    late_arrivals: Arc<AtomicUsize>,
    expiry: Expiry,
    has_direct: bool,
    /// The calls of the methods for fresh claims, with the size of their batches.
    fresh_calls: Mutex<Vec<(&'static str, usize)>>,
}

/// Whether a store can claim several locks atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchSupport {
    Full,
    /// Supports atomic claims for some names, but not for the requested ones.
    RejectsBatch,
    Unsupported,
}

impl FaultyStore {
    pub(crate) fn new() -> Self {
        Self::wrap(MemoryStore::new())
    }

    /// Creates a store whose claims expire only with their session.
    pub(crate) fn with_sessions() -> Self {
        Self { expiry: Expiry::Session, ..Self::new() }
    }

    /// Wraps a shared store for one client.
    pub(crate) fn wrap(inner: MemoryStore) -> Self {
        Self {
            inner,
            faults: Mutex::default(),
            asked: Mutex::default(),
            batch_support: Mutex::new(BatchSupport::Full),
            late_arrivals: Arc::default(),
            expiry: Expiry::PerClaim,
            has_direct: false,
            fresh_calls: Mutex::default(),
        }
    }

    /// Creates a store with the given support for atomic multi-lock claims.
    pub(crate) fn with_batch_support(batch_support: BatchSupport) -> Self {
        Self { batch_support: Mutex::new(batch_support), ..Self::new() }
    }

    /// Creates a store that callers can use from their own threads.
    pub(crate) fn with_direct() -> Self {
        Self { has_direct: true, ..Self::new() }
    }

    fn log(&self, method: &'static str, size: usize) {
        self.fresh_calls.lock().unwrap().push((method, size));
    }

    /// Returns the calls of the methods for fresh claims since the last call, with the size of their batches.
    pub(crate) fn take_fresh_calls(&self) -> Vec<(&'static str, usize)> {
        std::mem::take(&mut self.fresh_calls.lock().unwrap())
    }

    /// Like `take_fresh_calls`, without the sizes.
    pub(crate) fn take_fresh_methods(&self) -> Vec<&'static str> {
        self.take_fresh_calls().into_iter().map(|(method, _)| method).collect()
    }

    /// Injects `fault` into the next `times` calls of `op`.
    pub(crate) fn inject(&self, op: Op, fault: Fault, times: u32) {
        let mut faults = self.faults.lock().unwrap();
        faults.retain(|(other, ..)| *other != op);
        faults.push((op, fault, times));
    }

    /// Returns how many delayed claims have reached the store.
    pub(crate) fn late_arrivals(&self) -> usize {
        self.late_arrivals.load(Ordering::SeqCst)
    }

    fn peek_fault(&self, op: Op) -> Option<Fault> {
        let faults = self.faults.lock().unwrap();
        faults.iter().find(|(other, _, times)| *other == op && *times > 0).map(|(_, fault, _)| *fault)
    }

    /// Returns how many times `op` was called.
    pub(crate) fn asked(&self, op: Op) -> usize {
        self.asked.lock().unwrap().iter().filter(|other| **other == op).count()
    }

    fn take_fault(&self, op: Op) -> Fault {
        self.asked.lock().unwrap().push(op);
        let mut faults = self.faults.lock().unwrap();
        match faults.iter_mut().find(|(other, _, times)| *other == op && *times > 0) {
            Some((_, fault, times)) => {
                *times -= 1;
                *fault
            }
            None => Fault::None,
        }
    }

    async fn call<T>(&self, op: Op, call: impl Future<Output = Result<T>>) -> Result<T> {
        let error =
            || StoreError::new(StoreErrorKind::Unavailable, op, self).with_message("injected failure");
        match self.take_fault(op) {
            Fault::None => call.await,
            Fault::Refuse | Fault::RevokeGrant => Err(error().into()),
            Fault::LoseReply => {
                call.await?;
                Err(error().unknown().into())
            }
            Fault::Panic => std::panic::resume_unwind(Box::new("injected panic")),
            Fault::Hang | Fault::ArriveLate(_) => std::future::pending().await,
        }
    }
}

impl fmt::Display for FaultyStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("faulty:")
    }
}

#[async_trait]
impl leasehold_core::wrapper::Wrapper for FaultyStore {
    fn inner(&self) -> &dyn Store {
        &self.inner
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.call(op, request).await
    }

    fn capabilities(&self) -> Capabilities {
        let together = *self.batch_support.lock().unwrap() != BatchSupport::Unsupported;
        Capabilities { together, expiry: self.expiry, ..self.inner.capabilities() }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        if let Some(Fault::ArriveLate(millis)) = self.peek_fault(Op::Claim) {
            let inner = self.inner.clone();
            let claim = claim.clone();
            let late_arrivals = self.late_arrivals.clone();
            tokio::spawn(async move {
                tokio::time::sleep(ms(millis)).await;
                drop(inner.claim(&claim).await);
                late_arrivals.fetch_add(1, Ordering::SeqCst);
            });
        }
        if self.peek_fault(Op::Claim) == Some(Fault::RevokeGrant) {
            let status = self.inner.claim(claim).await?;
            if status.state == State::Spent {
                return Ok(status);
            }
            self.inner.release(&claim.name, claim.id, ReleaseMode::Open).await?;
        }
        self.call(Op::Claim, self.inner.claim(claim)).await
    }

    async fn claim_with_allowance(&self, claim: &Claim, _: Duration) -> Result<ClaimStatus> {
        Store::claim(self, claim).await
    }

    async fn claim_fresh(&self, claims: &[Claim], on_result: OnResult<'_, ClaimStatus>) {
        self.log("claim_fresh", claims.len());
        claim_each(self, claims, on_result).await;
    }

    async fn persist(&self, _: &Claim) -> Result<()> {
        self.log("persist", 1);
        Ok(())
    }

    async fn release_settled(&self, leases: &[(LockName, ClaimId)], on_result: OnResult<'_, Release>) {
        self.log("release_settled", leases.len());
        release_each(self, leases, on_result).await;
    }

    fn direct(&self) -> Option<&dyn Direct> {
        self.has_direct.then_some(self)
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if *self.batch_support.lock().unwrap() != BatchSupport::Full {
            return Err(Unsupported::new("this batch").into());
        }
        self.call(Op::Claim, self.inner.claim_all(claims)).await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }
}

impl Direct for FaultyStore {
    fn claim(&self, claim: &Claim, _: Duration) -> Option<Result<(Grant, ServerTime)>> {
        self.log("direct claim", 1);
        let claim = Claim { turn: QueuePolicy::Now, ..claim.clone() };
        match pollster::block_on(self.call(Op::Claim, self.inner.claim(&claim))) {
            Ok(ClaimStatus { state: State::Granted(grant), server_time, .. }) => {
                Some(Ok((grant, server_time?)))
            }
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    }

    fn release(&self, name: &LockName, id: ClaimId, _: Duration) -> Option<Result<Release>> {
        self.log("direct release", 1);
        Some(pollster::block_on(Store::release(self, name, id, ReleaseMode::Open)))
    }
}

#[async_trait]
impl Ledger for FaultyStore {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.call(Op::Ledger, self.inner.mark(mark)).await
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.call(Op::Ledger, self.inner.marks(kind, name)).await
    }

    async fn marks_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        self.call(Op::Ledger, self.inner.marks_with_key(kind, name, key)).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.call(Op::Ledger, self.inner.unmark(kind, name, key)).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.call(Op::Ledger, self.inner.record(record)).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        max_wait: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.call(Op::Ledger, self.inner.records(name, after, max_wait)).await
    }
}

/// Polls a future up to `polls` times, 1 ms apart, then drops it.
pub(crate) async fn poll_and_drop(polls: usize, future: impl Future) {
    let mut future = std::pin::pin!(future);
    for _ in 0..polls {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        if future.as_mut().poll(&mut context).is_ready() {
            return;
        }
        tokio::time::sleep(ms(1)).await;
    }
}

/// Waits until the lock has no holders and no waiters.
pub(crate) async fn wait_until_free(client: &leasehold::Leasehold, name: &str) {
    until("nothing is left", async || is_free(client, name).await).await;
}

/// Polls an acquire of a busy lock until it waits, and returns it. Nothing polls it meanwhile.
pub(crate) async fn queued<F: Future>(sim: &Sim, acquire: F) -> Pin<Box<F>> {
    let mut acquire = Box::pin(acquire);
    for _ in 0..4 {
        assert!(acquire.as_mut().now_or_never().is_none(), "the lock must be busy");
        sim.advance(ms(1)).await;
    }
    acquire
}

/// Returns a future's result, and the simulated time that it took.
pub(crate) async fn timed<T>(sim: &Sim, future: impl Future<Output = T>) -> (T, Duration) {
    let started = sim.clock().now();
    let result = sim.until(future).await;
    (result, sim.clock().now().since(started))
}
