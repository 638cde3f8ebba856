//! The requests of a job's run: how many each call takes, and how many of them are sent before the first response.

use std::time::Duration;

use leasehold_conformance::direct::{claim, end, granted, waits};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, Clock, Ledger as _, LockName, Marker, MarkerKind, MarkerOutcome, QueuePolicy, Record, RecordId,
    RecordKind, Store as _,
};
use leasehold_etcd::EtcdStore;
use leasehold_testbed::servers::etcd::{Etcd, query, requests, url, url_at};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_testbed::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// A connected store whose responses can be held back.
struct Gated<'a> {
    server: &'a Server,
    store: EtcdStore,
    is_open: watch::Sender<bool>,
}

impl<'a> Gated<'a> {
    async fn connect(server: &'a Server) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let store = open(&url_at(server, listener.local_addr().unwrap()));
        let (is_open, mut gate) = watch::channel(true);
        let address = server.address();
        tokio::spawn(async move {
            let (mut from_client, mut to_client) = listener.accept().await.unwrap().0.into_split();
            let (mut from_server, mut to_server) = TcpStream::connect(address).await.unwrap().into_split();
            tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = from_server.read(&mut buffer).await {
                drop(gate.wait_for(|is_open| *is_open).await);
                drop(to_client.write_all(&buffer[..length]).await);
            }
        });
        store.inspect(&job()).await.unwrap();
        Self { server, store, is_open }
    }

    /// Asserts that a call sends `at_once` requests without any response, and `later` more until it returns.
    async fn expect<T>(&self, at_once: u64, later: u64, call: impl Future<Output = T>) -> T {
        let before = requests(self.server).unwrap();
        self.is_open.send_replace(false);
        let arrival = async {
            received(self.server, before + at_once).await;
            self.is_open.send_replace(true);
        };
        let (result, ()) = tokio::join!(call, arrival);
        assert_eq!(requests(self.server).unwrap() - before, at_once + later);
        result
    }
}

async fn received(server: &Server, count: u64) {
    wait::until_async("the requests arrive", async || requests(server).unwrap() >= count).await;
}

fn open(url: &str) -> EtcdStore {
    EtcdStore::open_with(&format!("{url}?timeout=30s").parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES)
        .unwrap()
}

fn job() -> LockName {
    LockName::parse("job").unwrap()
}

fn marker(kind: MarkerKind, key: &str) -> Marker {
    let key = key.to_owned();
    let by = "host".to_owned();
    let text = String::new();
    Marker { kind, name: job(), key, by, text, lasting: Duration::from_secs(600), age: Duration::ZERO }
}

fn lease_count(server: &Server) -> usize {
    query(server, "/v3/lease/leases", "{}").unwrap().matches("\"ID\"").count()
}

#[tokio::test]
async fn run_sends_independent_requests_together() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let other = open(&url(&server));
    let name = job();
    other.mark(&marker(MarkerKind::Job, "known")).await.unwrap();
    let by = "host".to_owned();
    let text = "ok".to_owned();
    other
        .record(&Record { kind: RecordKind::Run, name: job(), by, text, age: Duration::ZERO })
        .await
        .unwrap();
    let gated = Gated::connect(&server).await;
    let store = &gated.store;
    // The markers, and the leases of the entry and of the history.
    assert_eq!(gated.expect(3, 0, store.markers(MarkerKind::Once, &name)).await.unwrap(), []);
    // The queue and two leases, and then the key and the lease for the release's tombstone.
    let held = Claim { anchored: true, ..claim("job") };
    gated.expect(3, 2, granted(store, &held)).await;
    // The keys and the TTL of their lease.
    assert_eq!(gated.expect(2, 0, store.markers(MarkerKind::Job, &name)).await.unwrap().len(), 1);
    assert_eq!(gated.expect(2, 0, store.records(Some(&name), RecordId(0), 10)).await.unwrap().len(), 1);
    // A read and a lease, and then the key.
    let done = marker(MarkerKind::Once, "day");
    assert_eq!(gated.expect(2, 1, store.mark(&done)).await.unwrap(), MarkerOutcome::Made);

    other.mark(&marker(MarkerKind::Job, "new")).await.unwrap();
    other.unmark(MarkerKind::Job, &name, "known").await.unwrap();
    let found = gated.expect(2, 1, store.markers(MarkerKind::Job, &name)).await.unwrap();
    assert!(found.iter().map(|marker| &marker.key).eq(["new"]), "{found:?}");

    let leases = lease_count(&server);
    assert!(matches!(store.mark(&done).await.unwrap(), MarkerOutcome::Already(_)));
    assert_eq!(lease_count(&server), leases, "an unused lease is revoked");
    let before = requests(&server).unwrap();
    end(store, &held).await;
    let sent = requests(&server).unwrap() - before;
    let leases = lease_count(&server);
    assert_eq!(sent, 1, "a release does not wait for the revocation");
    store.close().await.unwrap();
    assert_eq!(lease_count(&server), leases - 1, "closing does");
}

#[tokio::test]
async fn first_claim_of_a_busy_lock_keeps_no_lease_of_its_own() {
    let Some(server) = or_skip(Etcd::default().start()) else { return };
    let held = Claim { anchored: true, ..claim("job") };
    let token = granted(&open(&url(&server)), &held).await;
    let leases = lease_count(&server);
    waits(&open(&url(&server)), &Claim { anchored: true, queue_policy: QueuePolicy::Now, ..claim("job") })
        .await;
    assert_eq!(lease_count(&server), leases + 1, "only the lease for tombstones is left");
    assert_eq!(granted(&open(&url(&server)), &held).await, token, "another process finds the same grant");
}
