//! The round trips of claims and of a job's run. A session writes all requests that are ready at once, so each piece that
//! passes the proxy is one round trip.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_conformance::direct::{claim, end, granted, soon, waits};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_core::{
    Claim, ClaimKind, Clock, Ledger as _, Marker, MarkerKind, MarkerOutcome, Note, QueuePolicy, Record,
    RecordId, RecordKind, ReleaseMode, State, Store as _,
};
use leasehold_testbed::faults::proxy::Proxy;
use leasehold_testbed::servers::zookeeper::{self, query, url, url_at};
use leasehold_testbed::servers::{Server, or_skip};
use leasehold_zookeeper::ZooKeeperStore;

use crate::round_trips::received;
use crate::support::{marker, name, open, open_frozen, record, server_config};

/// Starts a server that leaves empty containers alone during the test.
fn start() -> Option<Server> {
    or_skip(server_config().property("znode.container.checkIntervalMs=3600000").start())
}

/// Opens a store whose frozen clock stops its heartbeats.
fn behind_proxy(server: &Server) -> (Proxy, ZooKeeperStore) {
    let proxy = Proxy::start(server.address(), 1).unwrap();
    let url = format!("{}?timeout=30s", url_at(server, proxy.address()));
    (proxy, ZooKeeperStore::open_with(&url.parse().unwrap(), Clock::frozen(), PROCESS_VARIABLES).unwrap())
}

/// Asserts that a call takes at most `max` round trips.
async fn within<T>(proxy: &Proxy, max: u64, call: impl Future<Output = T>) -> T {
    let before = proxy.counts().requests;
    let started = Clock::system().now();
    let result = call.await;
    // A session pings after 5 s without a request.
    let pings = Clock::system().now().since(started).as_secs() / 5;
    let trips = proxy.counts().requests - before;
    assert!(trips <= max + pings, "{trips} round trips instead of {max}");
    result
}

/// Returns the number of transactions so far, including those that failed.
fn writes(server: &Server) -> u64 {
    let response = query(server, "srvr").unwrap();
    u64::from_str_radix(response.lines().find_map(|line| line.strip_prefix("Zxid: 0x")).unwrap(), 16).unwrap()
}

fn entry(key: &str) -> Marker {
    Marker { kind: MarkerKind::Job, key: key.to_owned(), ..marker("job") }
}

#[tokio::test]
async fn new_name_takes_one_round_trip_and_one_write_each_way() {
    let Some(server) = start() else { return };
    let (proxy, store) = behind_proxy(&server);
    let other = open_frozen(&url(&server));
    granted(&other, &claim("held")).await;
    granted(&store, &claim("first")).await;
    let before = writes(&server);
    for number in 0..10 {
        let held = claim(&format!("order:{number}"));
        within(&proxy, 1, granted(&store, &held)).await;
        within(&proxy, 1, end(&store, &held)).await;
    }
    assert_eq!(writes(&server) - before, 20);
    within(&proxy, 2, granted(&store, &Claim { queue_policy: QueuePolicy::Now, ..claim("tried") })).await;

    // A client that expects new names is still kept out, before and after it has begun to combine its reads.
    let client = zookeeper::client(&server).await.unwrap();
    for round in 0..2 {
        let [busy, cooling, late] = ["busy", "cooling", "late"].map(|kind| claim(&format!("{kind}{round}")));
        granted(&other, &busy).await;
        granted(&other, &cooling).await;
        let cooldown = ReleaseMode::Closed { lasting: Duration::from_secs(600), note: Note::NONE };
        other.release(&cooling.name, cooling.id, cooldown).await.unwrap();
        client.delete(&format!("/leasehold/{}", cooling.name), None).await.unwrap();
        end(&other, &late).await;
        assert_eq!(store.claim(&late, ClaimKind::Ordinary).await.unwrap().state, State::Spent);
        let state = store.claim(&claim(cooling.name.as_str()), ClaimKind::Ordinary).await.unwrap().state;
        assert!(matches!(state, State::Closed(_)), "{state:?}");
        waits(&store, &claim(busy.name.as_str())).await;
        soon("a lock takes a write, one read and a write", async {
            for number in 0.. {
                let held = claim(&format!("more:{round}:{number}"));
                let before = received(&server);
                granted(&store, &held).await;
                end(&store, &held).await;
                // The server counts the query too.
                if received(&server) - before <= 4 {
                    break;
                }
            }
        })
        .await;
    }
}

#[tokio::test]
async fn run_takes_one_round_trip_for_each_call_in_one_session() {
    let Some(server) = start() else { return };
    let (proxy, store) = behind_proxy(&server);
    let other = open(&url(&server), "");
    let job = name("job");
    other.mark(&marker("another")).await.unwrap();
    other.mark(&entry("known")).await.unwrap();
    record(&other, "job").await.unwrap();
    // The surveys of the entry and the history take three round trips, beside these and the claim's.
    for _ in 0..3 {
        assert_eq!(store.markers(MarkerKind::Once, &job).await.unwrap(), []);
    }
    granted(&store, &Claim { queue_policy: QueuePolicy::Now, ..claim("job") }).await;
    assert_eq!(proxy.counts().connections, 1);
    assert_eq!(within(&proxy, 1, store.markers(MarkerKind::Job, &job)).await.unwrap().len(), 1);
    assert_eq!(within(&proxy, 1, store.records(Some(&job), RecordId(0), 10)).await.unwrap().len(), 1);
    for new in [marker("job"), entry("started")] {
        assert_eq!(within(&proxy, 1, store.mark(&new)).await.unwrap(), MarkerOutcome::Made);
    }
    assert!(within(&proxy, 1, store.unmark(MarkerKind::Job, &job, "known")).await.unwrap());
    assert_eq!(within(&proxy, 2, record(&store, "job")).await.unwrap(), 2);

    // What the client expects to find does not change the result.
    other.unmark(MarkerKind::Job, &job, "started").await.unwrap();
    other.mark(&entry("new")).await.unwrap();
    let found = store.markers(MarkerKind::Job, &job).await.unwrap();
    assert!(found.iter().map(|marker| &marker.key).eq(["new"]), "{found:?}");
    other.unmark(MarkerKind::Job, &job, "new").await.unwrap();
    assert!(!store.unmark(MarkerKind::Job, &job, "new").await.unwrap());

    // A read removes an expired marker afterwards.
    other.mark(&Marker { lasting: Duration::from_millis(1), ..entry("brief") }).await.unwrap();
    let client = zookeeper::client(&server).await.unwrap();
    soon("the marker is removed", async {
        while client.check_stat("/leasehold/%lh/mark/job/job/kbrief").await.unwrap().is_some() {
            store.markers(MarkerKind::Job, &job).await.unwrap();
        }
    })
    .await;
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn full_history_is_trimmed_and_read_in_a_few_round_trips() {
    let Some(server) = start() else { return };
    let (proxy, store) = behind_proxy(&server);
    let job = name("job");
    let run = Record {
        kind: RecordKind::Run,
        name: job.clone(),
        by: "host".to_owned(),
        text: "ok".to_owned(),
        age: Duration::ZERO,
    };
    let first = store.record(&run).await.unwrap();
    try_join_all((1..1099).map(|_| store.record(&run))).await.unwrap();
    // The proxy may split a large batch into two pieces.
    let last = within(&proxy, 20, store.record(&run)).await.unwrap();
    let kept = within(&proxy, 20, store.records(Some(&job), RecordId(0), 1100)).await.unwrap();
    assert_eq!(kept.len(), 1000);
    assert!(kept[0].0 > first && kept[999].0 == last);
}

#[tokio::test]
async fn read_of_once_markers_passes_through_a_quorum_even_if_there_are_none() {
    let Some(server) = start() else { return };
    let (_proxy, store) = behind_proxy(&server);
    assert_eq!(store.markers(MarkerKind::Pause, &name("job")).await.unwrap(), []);
    let before = writes(&server);
    for _ in 0..2 {
        assert_eq!(store.markers(MarkerKind::Once, &name("job")).await.unwrap(), []);
    }
    assert_eq!(writes(&server) - before, 2);
}
