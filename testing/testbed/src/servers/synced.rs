//! A store wrapper that sets the servers' fake clocks to the test clock before each request.

use std::any::Any;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{
    Capabilities, Claim, ClaimId, Clock, Cursor, Direct, Grant, Ledger, LockName, Marker, MarkerKind,
    MarkerOutcome, Op, Record, RecordId, Release, Result, ServerTime, Store, Sweeper, Swept, Unsupported,
};

use super::clock::FakeClock;

/// A store whose server clocks follow a test clock.
#[derive(Clone)]
pub struct Synced {
    store: Arc<dyn Store>,
    clocks: Arc<Vec<FakeClock>>,
    clock: Clock,
    apart: bool,
    in_flight: InFlight,
    /// Held while the clocks are set.
    step_lock: Arc<Mutex<()>>,
    _guard: Arc<dyn Any + Send + Sync>,
}

/// Counts the in-flight requests of a test.
#[derive(Debug, Clone, Default)]
pub struct InFlight(Arc<AtomicUsize>);

/// Guard for one in-flight request.
struct RequestGuard(Arc<AtomicUsize>);

/// Consecutive idle yields that count as quiescence. Background tasks may send follow-up requests.
const TURNS: usize = 16;
const PAUSE: Duration = Duration::from_micros(200);

impl InFlight {
    fn begin_request(&self) -> RequestGuard {
        self.0.fetch_add(1, Ordering::SeqCst);
        RequestGuard(self.0.clone())
    }

    /// Waits until no request is in flight and none follows.
    pub async fn wait_until_idle(&self) {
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

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Synced {
    /// Wraps `store`, setting the `clocks` clocks from `clock`. Keeps `guard` alive as long as the wrapper.
    pub fn new(
        store: Arc<dyn Store>,
        clocks: Vec<FakeClock>,
        clock: &Clock,
        guard: Arc<dyn Any + Send + Sync>,
    ) -> Self {
        Self {
            store,
            clocks: Arc::new(clocks),
            clock: clock.clone(),
            apart: false,
            in_flight: InFlight::default(),
            step_lock: Arc::default(),
            _guard: guard,
        }
    }

    /// Counts this store's requests in `in_flight`.
    #[must_use]
    pub fn counted_in(self, in_flight: &InFlight) -> Self {
        Self { in_flight: in_flight.clone(), ..self }
    }

    /// Hides the `atomic_batch` capability, for a store that can claim only certain names atomically.
    #[must_use]
    pub fn without_batches(self) -> Self {
        Self { apart: true, ..self }
    }

    /// Sets the clocks only while nobody else holds `step_lock`.
    #[must_use]
    pub fn stepping_under(self, step_lock: Arc<Mutex<()>>) -> Self {
        Self { step_lock, ..self }
    }

    fn sync(&self) {
        let _stepping = self.step_lock.lock().ignore_poison();
        // Servers have microsecond resolution, unlike the model's nanoseconds.
        let micros = self.clock.wall_micros();
        #[expect(clippy::unwrap_used, reason = "the test cannot continue without its clock")]
        self.clocks.iter().for_each(|clocks| clocks.set(micros).unwrap());
    }

    fn begin_request(&self) -> RequestGuard {
        self.sync();
        self.in_flight.begin_request()
    }

    fn own_sweeper(&self) -> Result<&dyn Sweeper> {
        self.own_ledger()?.sweeper().ok_or_else(|| Unsupported::new("pruning").into())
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
impl leasehold_core::wrapper::Wrapper for Synced {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn around<T: Send>(
        &self,
        _: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let _request = self.begin_request();
        request.await
    }

    fn capabilities(&self) -> Capabilities {
        let all = self.store.capabilities();
        Capabilities { atomic_batch: all.atomic_batch && !self.apart, ..all }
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

    fn direct(&self) -> Option<&dyn Direct> {
        self.store.direct().map(|_| self as &dyn Direct)
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        self.store.ledger().map(|_| self as &dyn Ledger)
    }
}

impl Direct for Synced {
    fn claim(&self, claim: &Claim, timeout: Duration) -> Option<Result<(Grant, ServerTime)>> {
        let _request = self.begin_request();
        self.store.direct()?.claim(claim, timeout)
    }

    fn release(&self, name: &LockName, id: ClaimId, timeout: Duration) -> Option<Result<Release>> {
        let _request = self.begin_request();
        self.store.direct()?.release(name, id, timeout)
    }
}

#[async_trait]
impl Sweeper for Synced {
    fn needs_sweeping(&self) -> bool {
        self.own_sweeper().is_ok_and(Sweeper::needs_sweeping)
    }

    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        let _request = self.begin_request();
        self.own_sweeper()?.sweep(from, dry_run).await
    }

    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)> {
        let _request = self.begin_request();
        self.own_sweeper()?.old_records(age, from).await
    }

    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64> {
        let _request = self.begin_request();
        self.own_sweeper()?.remove_records(locks, dry_run).await
    }
}

#[async_trait]
impl Ledger for Synced {
    fn sweeper(&self) -> Option<&dyn Sweeper> {
        self.store.ledger()?.sweeper().map(|_| self as &dyn Sweeper)
    }

    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        let _request = self.begin_request();
        self.own_ledger()?.mark(mark).await
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        let _request = self.begin_request();
        self.own_ledger()?.markers(kind, name).await
    }

    async fn markers_with_key(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<Vec<Marker>> {
        let _request = self.begin_request();
        self.own_ledger()?.markers_with_key(kind, name, key).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        let _request = self.begin_request();
        self.own_ledger()?.unmark(kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        let _request = self.begin_request();
        self.own_ledger()?.record(record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        let _request = self.begin_request();
        self.own_ledger()?.records(name, after, limit).await
    }
}

/// Wraps a multi-server store so that each call returns only after its background requests have finished on
/// every server. This lets random operations be compared with a model that has no delay between servers.
#[derive(Debug)]
pub struct Settled {
    store: Arc<dyn Store>,
    in_flight: InFlight,
}

impl Settled {
    /// `in_flight` must count the requests to all servers.
    pub fn new(store: impl Store, in_flight: &InFlight) -> Self {
        Self { store: Arc::new(store), in_flight: in_flight.clone() }
    }
}

impl std::fmt::Display for Settled {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.store.fmt(f)
    }
}

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Settled {
    fn inner(&self) -> &dyn Store {
        &*self.store
    }

    async fn around<T: Send>(
        &self,
        _: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let response = request.await;
        self.in_flight.wait_until_idle().await;
        response
    }

    async fn changed(&self, name: &LockName, since: &Cursor) -> Result<()> {
        self.store.changed(name, since).await
    }
}
