//! Shared engine test helpers: an event log, condition polling and a fault-injecting store.

use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use leasehold::{
    Capabilities, Clock, Event, Expiry, Leasehold, LockName, MemoryStore, Observer, Op, Result, Snapshot,
    Store, StoreError, StoreErrorKind, Unsupported,
};
use leasehold::{Marker, MarkerKind, MarkerOutcome, Record, RecordId};
use leasehold_core::{
    BatchResult, Claim, ClaimId, ClaimStatus, Cursor, Doctor, Ledger, Release, ReleaseMode, Renew, Renewal,
    State, SuspectedLoss,
};

pub(crate) const TTL: Duration = Duration::from_millis(600);

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Waits until `done` returns true, for at most 20 TTLs.
pub(crate) async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let clock = Clock::system();
    let deadline = clock.now().after(TTL * 20);
    while !done().await {
        assert!(clock.now() < deadline, "not within 20 ttl: {what}");
        tokio::time::sleep(ms(2)).await;
    }
}

/// Returns whether the lock has no holders and no waiters.
pub(crate) async fn is_deserted(client: &Leasehold, name: &str) -> bool {
    let snapshot = client.inspect(name).await.unwrap();
    snapshot.holders.is_empty() && snapshot.waiters.is_empty()
}

/// Polls a future once, gives the store time to respond, and drops the future without polling it again.
/// Returns whether that one poll completed it.
pub(crate) async fn unheard<T>(future: impl Future<Output = T>) -> bool {
    let mut future = std::pin::pin!(future);
    let first = std::future::poll_fn(|context| std::task::Poll::Ready(future.as_mut().poll(context)));
    let heard = first.await.is_ready();
    tokio::time::sleep(ms(20)).await;
    heard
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
pub(crate) enum Mood {
    Fine,
    /// Returns an error without executing the request.
    Refuse,
    /// Executes the request but loses the response.
    Lose,
    /// Claims only: executes the request, undoes it and returns an error.
    Undo,
    /// Never responds.
    Hang,
    /// Claims only: executes the request after this many milliseconds and does not respond.
    Stray(u64),
    /// Panics.
    Panic,
}

/// A memory store with injectable faults.
#[derive(Debug)]
pub(crate) struct Moody {
    pub(crate) inner: MemoryStore,
    moods: Mutex<Vec<(Op, Mood, u32)>>,
    asked: Mutex<Vec<Op>>,
    apart: Mutex<Apart>,
    strayed: Arc<AtomicUsize>,
    expiry: Expiry,
}

/// Whether a store can claim several locks atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Apart {
    Together,
    /// Supports atomic claims for some names, but not for the requested ones.
    NotThese,
    Never,
}

impl Moody {
    pub(crate) fn new() -> Self {
        Self::over(MemoryStore::new())
    }

    /// Creates a store whose claims expire only with their session.
    pub(crate) fn of_sessions() -> Self {
        Self { expiry: Expiry::Session, ..Self::new() }
    }

    /// Wraps a shared store for one client.
    pub(crate) fn over(inner: MemoryStore) -> Self {
        Self {
            inner,
            moods: Mutex::default(),
            asked: Mutex::default(),
            apart: Mutex::new(Apart::Together),
            strayed: Arc::default(),
            expiry: Expiry::PerClaim,
        }
    }

    /// Creates a store with the given support for atomic multi-lock claims.
    pub(crate) fn claiming(apart: Apart) -> Self {
        Self { apart: Mutex::new(apart), ..Self::new() }
    }

    /// Injects `mood` into the next `times` calls of `op`.
    pub(crate) fn be(&self, op: Op, mood: Mood, times: u32) {
        let mut moods = self.moods.lock().unwrap();
        moods.retain(|(other, ..)| *other != op);
        moods.push((op, mood, times));
    }

    /// Returns how many delayed claims have reached the store.
    pub(crate) fn strayed(&self) -> usize {
        self.strayed.load(Ordering::SeqCst)
    }

    fn next_mood(&self, op: Op) -> Option<Mood> {
        let moods = self.moods.lock().unwrap();
        moods.iter().find(|(other, _, times)| *other == op && *times > 0).map(|(_, mood, _)| *mood)
    }

    /// Returns how many times `op` was called.
    pub(crate) fn asked(&self, op: Op) -> usize {
        self.asked.lock().unwrap().iter().filter(|other| **other == op).count()
    }

    fn mood(&self, op: Op) -> Mood {
        self.asked.lock().unwrap().push(op);
        let mut moods = self.moods.lock().unwrap();
        match moods.iter_mut().find(|(other, _, times)| *other == op && *times > 0) {
            Some((_, mood, times)) => {
                *times -= 1;
                *mood
            }
            None => Mood::Fine,
        }
    }

    async fn go<T>(&self, op: Op, call: impl Future<Output = Result<T>>) -> Result<T> {
        let error = || StoreError::new(StoreErrorKind::Unavailable, op, self).saying("it was told to fail");
        match self.mood(op) {
            Mood::Fine => call.await,
            Mood::Refuse | Mood::Undo => Err(error().into()),
            Mood::Lose => {
                call.await?;
                Err(error().unknown().into())
            }
            Mood::Panic => std::panic::resume_unwind(Box::new("it was told to panic")),
            Mood::Hang | Mood::Stray(_) => std::future::pending().await,
        }
    }
}

impl fmt::Display for Moody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("moody:")
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl Store for Moody {
    fn capabilities(&self) -> Capabilities {
        let together = *self.apart.lock().unwrap() != Apart::Never;
        Capabilities { together, expiry: self.expiry, ..self.inner.capabilities() }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        if let Some(Mood::Stray(millis)) = self.next_mood(Op::Claim) {
            let (inner, claim, strayed) = (self.inner.clone(), claim.clone(), self.strayed.clone());
            tokio::spawn(async move {
                tokio::time::sleep(ms(millis)).await;
                drop(inner.claim(&claim).await);
                strayed.fetch_add(1, Ordering::SeqCst);
            });
        }
        if self.next_mood(Op::Claim) == Some(Mood::Undo) {
            let standing = self.inner.claim(claim).await?;
            if standing.state == State::Spent {
                return Ok(standing);
            }
            self.inner.release(&claim.name, claim.id, ReleaseMode::Open).await?;
        }
        self.go(Op::Claim, self.inner.claim(claim)).await
    }

    async fn claim_with_allowance(&self, claim: &Claim, _: Duration) -> Result<ClaimStatus> {
        self.claim(claim).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        if *self.apart.lock().unwrap() != Apart::Together {
            return Err(Unsupported::new("these names in one step").into());
        }
        self.go(Op::Claim, self.inner.claim_all(claims)).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.go(Op::Wait, self.inner.changed(name, since)).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        match self.go(Op::Renew, async { Ok(self.inner.renew(batch).await) }).await {
            Ok(answers) => answers,
            Err(error) => batch.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        self.go(Op::Release, self.inner.release(name, id, leave)).await
    }

    async fn end_cooldown(&self, name: &LockName, by: &leasehold::Owner) -> Result<bool> {
        self.go(Op::Release, self.inner.end_cooldown(name, by)).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        self.go(Op::Inspect, self.inner.inspect(name)).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        self.go(Op::List, self.inner.list(prefix, after)).await
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.inner.anchor().await
    }

    fn extra_time(&self) -> Duration {
        self.inner.extra_time()
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.inner.doubt().await
    }

    fn doctor(&self) -> Option<&dyn Doctor> {
        self.inner.doctor()
    }

    async fn close(&self) -> Result<()> {
        self.inner.close().await
    }
}

#[async_trait]
impl Ledger for Moody {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.go(Op::Ledger, self.inner.mark(mark)).await
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.go(Op::Ledger, self.inner.marks(kind, name)).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.go(Op::Ledger, self.inner.unmark(kind, name, key)).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.go(Op::Ledger, self.inner.record(record)).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.go(Op::Ledger, self.inner.records(name, after, most)).await
    }
}

/// Polls a future up to `polls` times, 1 ms apart, then drops it.
pub(crate) async fn polled(polls: usize, future: impl Future) {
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
pub(crate) async fn deserted(client: &leasehold::Leasehold, name: &str) {
    until("nothing is left", async || {
        let snapshot = client.inspect(name).await.unwrap();
        snapshot.holders.is_empty() && snapshot.waiters.is_empty()
    })
    .await;
}
