//! Many idempotent calls at once, on a ledger that serves one request at a time. Time is simulated.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use leasehold::{
    Error, Leasehold, Ledger, LockName, Marker, MarkerKind, MarkerOutcome, MemoryStore, Op, Record, RecordId,
    Result, Store,
};
use leasehold_core::wrapper::Wrapper;
use tokio::sync::{Barrier, Mutex};
use tokio::time::sleep;

use crate::support::{display_inner, is_free, ms, paused, secs};

#[derive(Debug)]
struct Serial(MemoryStore, Counters);

#[derive(Debug, Default)]
struct Counters {
    /// The time that each request to the ledger takes, once it has its turn.
    service_time: Mutex<Duration>,
    reads: AtomicU32,
    claims: AtomicU32,
}

impl Serial {
    fn new(service_time: Duration) -> Arc<Self> {
        Arc::new(Self(
            paused::store(),
            Counters { service_time: Mutex::new(service_time), ..Counters::default() },
        ))
    }

    fn client(self: &Arc<Self>) -> Leasehold {
        paused::builder().store(self.clone())
    }

    async fn serve(&self) -> &MemoryStore {
        let service_time = self.1.service_time.lock().await;
        sleep(*service_time).await;
        &self.0
    }
}

display_inner!(Serial);

#[async_trait]
impl Wrapper for Serial {
    fn inner(&self) -> &dyn Store {
        &self.0
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        self.1.claims.fetch_add((op == Op::Claim).into(), Ordering::SeqCst);
        request.await
    }

    fn ledger(&self) -> Option<&dyn Ledger> {
        Some(self)
    }
}

#[async_trait]
impl Ledger for Serial {
    async fn mark(&self, mark: &Marker) -> Result<MarkerOutcome> {
        self.serve().await.mark(mark).await
    }

    async fn markers(&self, kind: MarkerKind, name: &LockName) -> Result<Vec<Marker>> {
        self.1.reads.fetch_add(1, Ordering::SeqCst);
        self.serve().await.markers(kind, name).await
    }

    async fn unmark(&self, kind: MarkerKind, name: &LockName, key: &str) -> Result<bool> {
        self.serve().await.unmark(kind, name, key).await
    }

    async fn record(&self, record: &Record) -> Result<RecordId> {
        self.serve().await.record(record).await
    }

    async fn records(
        &self,
        name: Option<&LockName>,
        after: RecordId,
        limit: usize,
    ) -> Result<Vec<(RecordId, Record)>> {
        self.serve().await.records(name, after, limit).await
    }
}

/// The markers alone take longer than the TTL, which otherwise limits their retries.
#[tokio::test(flavor = "local", start_paused = true)]
async fn a_burst_waits_for_a_slow_store_and_loses_no_result() {
    const CALLS: usize = 400;
    let client = Serial::new(ms(40)).client();
    let all_at_work = Barrier::new(CALLS);
    let call = async |key: usize, work: &dyn Fn() -> usize| {
        let work = async |_: &leasehold::Lease| {
            let value = work();
            all_at_work.wait().await;
            Ok::<_, ()>(value)
        };
        client.idempotent(key.to_string()).ttl(secs(6)).run(work).await.unwrap().unwrap()
    };
    let first = join_all((0..CALLS).map(async |key| call(key, &|| key).await)).await;
    assert!(first.into_iter().eq(0..CALLS));
    let repeats = (0..CALLS).rev().map(async |key| call(key, &|| panic!("{key} has run again")).await);
    assert!(join_all(repeats).await.into_iter().eq((0..CALLS).rev()));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn a_burst_on_a_silent_store_fails_within_two_timeouts() {
    let client = Serial::new(secs(3600)).client();
    let began = client.clock().now();
    let call = async |key: u32| client.idempotent(key.to_string()).run(async |_| Ok::<_, ()>(())).await;
    for result in join_all((0..400).map(call)).await {
        assert!(matches!(result, Err(Error::Store(_))), "{result:?}");
    }
    assert!(client.clock().now().since(began) <= 2 * leasehold::bindings::timeout_of(&client));
}

#[tokio::test(flavor = "local", start_paused = true)]
async fn waiting_duplicates_share_one_read_and_check_their_own_fingerprints() {
    let store = Serial::new(ms(1));
    let [first, other] = [store.client(), store.client()];
    let counted = Cell::new((0, 0));
    let counts = || (store.1.reads.load(Ordering::SeqCst), store.1.claims.load(Ordering::SeqCst));
    let work = async |_: &leasehold::Lease| {
        sleep(ms(300)).await;
        counted.set(counts());
        Ok::<_, ()>(17)
    };
    let duplicate = async |index: u32| {
        sleep(ms(100)).await;
        let call = other.idempotent("charge").fingerprint(if index == 5 { "4.99" } else { "49.90" });
        call.run(async |_| Ok::<_, ()>(0)).await.map(Result::unwrap).map_err(|error| error.code())
    };
    let charge = first.idempotent("charge").fingerprint("49.90");
    let (result, mut duplicates) = tokio::join!(charge.run(work), join_all((0..19).map(duplicate)));
    assert_eq!(result.unwrap(), Ok(17));
    assert_eq!(duplicates.remove(5), Err(leasehold::Code::FINGERPRINT));
    assert_eq!(duplicates, [Ok(17); 18]);
    let (reads, claims) = counted.get();
    assert_eq!(counts(), (reads + 1, claims));
    paused::settle().await;
    assert!(is_free(&other, "charge").await);
}
