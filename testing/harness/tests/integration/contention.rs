//! A short contention test: many processes, one lock, and killed and frozen holders.

use std::time::Duration;

use leasehold::Leasehold;
use leasehold_core::Clock;
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::consensus::{Elected, Maker};
use leasehold_harness::servers::there;
use leasehold_harness::workloads::contention::fight_until_conclusive;
use leasehold_witness::fight::Fight;

/// The duration in TTLs.
const LASTING: u32 = 6;
/// The time for any session on the test servers to expire.
const ENDED: Duration = Duration::from_secs(14);

#[tokio::test]
async fn two_hundred_processes_on_sqlite_never_overlap_or_leak() {
    on_sqlite(200, Duration::from_secs(1)).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_etcd_never_overlap_or_leak() {
    on(Maker::Etcd).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_zookeeper_never_overlap_or_leak() {
    on(Maker::ZooKeeper).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_postgres_never_overlap_or_leak() {
    in_a(Database::Postgres).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_mariadb_never_overlap_or_leak() {
    in_a(Database::MariaDb).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_mysql_never_overlap_or_leak() {
    in_a(Database::MySql).await;
}

pub(crate) async fn on_sqlite(processes: u32, ttl: Duration) {
    // With holds much shorter than a handoff among so many processes, almost no request would be contended.
    fought_out(None, processes, Duration::from_millis(20), ttl, Duration::from_millis(500)).await;
}

async fn in_a(database: Database) {
    let Some(server) = there(database.start(&[], false)) else { return };
    let ttl = Duration::from_secs(1);
    let url = database.url(server.address());
    fought_out(Some(url.clone()), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    // The row of a killed process stays until the next request for its lock.
    let client = Leasehold::connect(url.as_str()).await.unwrap();
    client.lock("fight").acquire().await.unwrap().release().await.unwrap();
    client.close().await.unwrap();
    until_empty(|| database.left(&server, false).unwrap()).await;
}

async fn on(maker: Maker) {
    let Some(server) = there(Elected::start(maker, 1)) else { return };
    // The minimum lease on these servers.
    let ttl = Duration::from_secs(2);
    fought_out(Some(server.url()), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    assert_eq!(server.claims().unwrap(), [""; 0], "a queue entry leaked");
    // A session expires one timeout after its client is gone.
    until_empty(|| server.left().unwrap()).await;
}

async fn until_empty(left: impl Fn() -> Vec<String>) {
    let clock = Clock::system();
    let end = clock.now().after(ENDED);
    while !left().is_empty() {
        assert!(clock.now() < end, "left behind: {:?}", left());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn fought_out(store: Option<String>, processes: u32, hold: Duration, ttl: Duration, calm: Duration) {
    let plan = Fight {
        name: "fight".to_owned(),
        processes,
        lasting: ttl * LASTING,
        ttl,
        hold,
        rest: if store.is_some() { ttl / 5 } else { Duration::ZERO },
        fair: false,
        disturbed: true,
        // On a busy machine a request to a server can time out. The history is checked either way.
        patient: store.is_some(),
        calm,
        seed: 1,
    };
    let folder = tempfile::tempdir().unwrap();
    let store = store.unwrap_or_else(|| format!("sqlite:{}", folder.path().join("locks.db").display()));
    for (fought, report) in fight_until_conclusive(&[], &store, &plan, plan.least()).await.unwrap() {
        println!("{report}; killed {}, frozen {}", fought.kills, fought.freezes);
    }
}
