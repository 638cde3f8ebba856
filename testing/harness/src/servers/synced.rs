//! A store wrapper that sets the servers' fake clocks to the test clock before each request.

use std::any::Any;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::{
    BatchResult, Capabilities, Claim, ClaimId, ClaimStatus, Clock, Cursor, Ledger, LockName, Marker,
    MarkerKind, MarkerOutcome, Record, RecordId, Release, ReleaseMode, Renew, Renewal, Result, Snapshot,
    Store, SuspectedLoss, Unsupported,
};

use super::clock::ToldClock;

/// A store whose server clocks follow a test clock.
#[derive(Clone)]
pub struct Synced {
    store: Arc<dyn Store>,
    told: Arc<Vec<ToldClock>>,
    clock: Clock,
    apart: bool,
    under_way: UnderWay,
    _kept: Arc<dyn Any + Send + Sync>,
}

/// Counts the in-flight requests of a test.
#[derive(Debug, Clone, Default)]
pub struct UnderWay(Arc<AtomicUsize>);

/// Guard for one in-flight request.
struct Question(Arc<AtomicUsize>);

/// Consecutive idle yields that count as quiescence. Background tasks may send follow-up requests.
const TURNS: usize = 16;
const PAUSE: Duration = Duration::from_micros(200);

impl UnderWay {
    fn question(&self) -> Question {
        self.0.fetch_add(1, Ordering::SeqCst);
        Question(self.0.clone())
    }

    /// Waits until no request is in flight and none follows.
    pub async fn none(&self) {
        let mut turns = 0;
        while turns < TURNS {
            tokio::task::yield_now().await;
            turns += 1;
            if self.0.load(Ordering::SeqCst) > 0 {
                turns = 0;
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

impl Drop for Question {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Synced {
    /// Wraps `store`, setting the `told` clocks from `clock`. Keeps `kept` alive as long as the wrapper.
    pub fn new(
        store: Arc<dyn Store>,
        told: Vec<ToldClock>,
        clock: &Clock,
        kept: Arc<dyn Any + Send + Sync>,
    ) -> Self {
        Self {
            store,
            told: Arc::new(told),
            clock: clock.clone(),
            apart: false,
            under_way: UnderWay::default(),
            _kept: kept,
        }
    }

    /// Counts this store's requests in `under_way`.
    #[must_use]
    pub fn counted(self, under_way: &UnderWay) -> Self {
        Self { under_way: under_way.clone(), ..self }
    }

    /// Hides the `together` capability, for a store that can claim only certain names atomically.
    #[must_use]
    pub fn apart(self) -> Self {
        Self { apart: true, ..self }
    }

    fn sync(&self) {
        // Servers have microsecond resolution, unlike the model's nanoseconds.
        let micros = self.clock.wall_micros();
        #[expect(clippy::unwrap_used, reason = "the test cannot continue without its clock")]
        self.told.iter().for_each(|told| told.set(micros).unwrap());
    }

    fn ask(&self) -> Question {
        self.sync();
        self.under_way.question()
    }

    fn own_ledger(&self) -> Result<&dyn Ledger> {
        self.store.ledger().ok_or_else(|| Unsupported::new("marks and records").into())
    }
}

impl std::fmt::Display for Synced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.fmt(f)
    }
}

impl std::fmt::Debug for Synced {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Synced").field("store", &self.store).finish_non_exhaustive()
    }
}

#[async_trait]
impl Store for Synced {
    fn capabilities(&self) -> Capabilities {
        let all = self.store.capabilities();
        Capabilities { together: all.together && !self.apart, ..all }
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let _asked = self.ask();
        self.store.claim(claim).await
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        let _asked = self.ask();
        self.store.claim_all(claims).await
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        let mut moves = self.clock.moves();
        let changed = self.store.changed(name, since);
        tokio::pin!(changed);
        loop {
            self.sync();
            tokio::select! {
                biased;
                _ = moves.changed() => {}
                done = &mut changed => return done,
            }
        }
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let _asked = self.ask();
        self.store.renew(batch).await
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        let _asked = self.ask();
        self.store.release(name, id, leave).await
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let _asked = self.ask();
        self.store.inspect(name).await
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let _asked = self.ask();
        self.store.list(prefix, after).await
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.store.anchor().await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.store.ledger().map(|_| self as &dyn Ledger)
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.store.doubt().await
    }

    async fn close(&self) -> Result<()> {
        self.store.close().await
    }
}

#[async_trait]
impl Ledger for Synced {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        let _asked = self.ask();
        self.own_ledger()?.mark(mark).await
    }

    async fn marks(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let _asked = self.ask();
        self.own_ledger()?.marks(kind, name).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let _asked = self.ask();
        self.own_ledger()?.unmark(kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        let _asked = self.ask();
        self.own_ledger()?.record(record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        most: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let _asked = self.ask();
        self.own_ledger()?.records(name, after, most).await
    }
}

/// Wraps a multi-server store so that each call returns only after its background requests have finished on
/// every server. This lets random operations be compared with a model that has no delay between servers.
#[derive(Debug)]
pub struct Settled {
    store: Arc<dyn Store>,
    under_way: UnderWay,
}

impl Settled {
    /// `under_way` must count the requests to all servers.
    pub fn new(store: impl Store, under_way: &UnderWay) -> Self {
        Self { store: Arc::new(store), under_way: under_way.clone() }
    }
}

impl std::fmt::Display for Settled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.fmt(f)
    }
}

#[async_trait]
impl Store for Settled {
    fn capabilities(&self) -> Capabilities {
        self.store.capabilities()
    }

    async fn claim(&self, claim: &Claim) -> Result<ClaimStatus> {
        let answer = self.store.claim(claim).await;
        self.under_way.none().await;
        answer
    }

    async fn claim_all(&self, claims: &[Claim]) -> Result<BatchResult> {
        let answer = self.store.claim_all(claims).await;
        self.under_way.none().await;
        answer
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.store.changed(name, since).await
    }

    async fn renew(&self, batch: &[Renew]) -> Vec<Result<Renewal>> {
        let answer = self.store.renew(batch).await;
        self.under_way.none().await;
        answer
    }

    async fn release(&self, name: &LockName, id: ClaimId, leave: ReleaseMode) -> Result<Release> {
        let answer = self.store.release(name, id, leave).await;
        self.under_way.none().await;
        answer
    }

    async fn inspect(&self, name: &LockName) -> Result<Snapshot> {
        let answer = self.store.inspect(name).await;
        self.under_way.none().await;
        answer
    }

    async fn list(&self, prefix: &str, after: Option<&LockName>) -> Result<Vec<LockName>> {
        let answer = self.store.list(prefix, after).await;
        self.under_way.none().await;
        answer
    }

    async fn anchor(&self) -> Result<Option<OwnedFd>> {
        self.store.anchor().await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.store.ledger()
    }

    async fn doubt(&self) -> SuspectedLoss {
        self.store.doubt().await
    }

    async fn close(&self) -> Result<()> {
        self.store.close().await
    }
}
