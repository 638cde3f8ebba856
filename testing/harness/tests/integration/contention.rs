//! A short contention test: many processes, one lock, and killed and frozen holders.
#![cfg_attr(xtask, alone)]

use std::time::Duration;

use leasehold::Leasehold;
use leasehold_conformance::direct::{claim, end, granted};
use leasehold_core::{Claim, ClaimKind, QueuePolicy, Store as _};
use leasehold_harness::servers::consensus::{Consensus, ConsensusKind};
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::or_skip;
use leasehold_harness::workloads::contention::{run_on, run_until_conclusive};
use leasehold_postgres::PostgresStore;
use leasehold_testbed::wait;
use leasehold_witness::contention::ContentionTest;

/// The duration in TTLs.
const DURATION_TTLS: u32 = 6;

#[tokio::test]
async fn two_hundred_processes_on_sqlite_never_overlap_or_leak() {
    on_sqlite(200, Duration::from_secs(1)).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_etcd_never_overlap_or_leak() {
    on_consensus(ConsensusKind::Etcd).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_zookeeper_never_overlap_or_leak() {
    on_consensus(ConsensusKind::ZooKeeper).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_postgres_never_overlap_or_leak() {
    on_sql(Database::Postgres).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_mariadb_never_overlap_or_leak() {
    on_sql(Database::MariaDb).await;
}

#[tokio::test]
async fn killed_and_frozen_clients_on_mysql_never_overlap_or_leak() {
    on_sql(Database::MySql).await;
}

/// On a busy machine claims are slow, so waiters ask for entries that outlast the usual two seconds.
#[tokio::test]
async fn entry_of_a_slow_waiter_that_died_is_not_a_leak() {
    let Some(server) = or_skip(Database::Postgres.start(&[], false)) else { return };
    let url = Database::Postgres.url(server.address());
    let store = PostgresStore::open(&format!("{url}?timeout=30s").parse().unwrap()).unwrap();
    let held = claim("contended");
    let dead = Claim { queue_policy: QueuePolicy::Any, ..claim("contended") };
    granted(&store, &held).await;
    store.claim(&dead, ClaimKind::SlowLink(Duration::from_secs(3))).await.unwrap();
    end(&store, &held).await;
    let plan = plan(true, 0, Duration::ZERO, Duration::ZERO, Duration::ZERO);
    let result = run_on(Some(&url), &plan, tempfile::tempdir().unwrap().path()).await.unwrap();
    assert_eq!(result.orphans, 0);
}

pub(crate) async fn on_sqlite(processes: u32, ttl: Duration) {
    // With holds much shorter than a handoff among so many processes, almost no request would be contended.
    contend(None, processes, Duration::from_millis(20), ttl, Duration::from_millis(500)).await;
}

async fn on_sql(database: Database) {
    let Some(server) = or_skip(database.start(&[Database::MANY_CLIENTS], false)) else { return };
    let ttl = Duration::from_secs(1);
    let url = database.url(server.address());
    contend(Some(url.clone()), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    // The row of a killed process stays until the next request for its lock.
    let client = Leasehold::connect(url.as_str()).await.unwrap();
    client.lock("contended").acquire().await.unwrap().release().await.unwrap();
    client.close().await.unwrap();
    until_empty(|| database.leaked(&server, false).unwrap());
}

async fn on_consensus(kind: ConsensusKind) {
    let Some(server) = or_skip(Consensus::for_many_hosts(kind)) else { return };
    // The minimum lease on these servers.
    let ttl = Duration::from_secs(2);
    contend(Some(server.url()), 32, Duration::from_millis(20), ttl, ttl * 3).await;
    assert_eq!(server.claims().unwrap(), [""; 0], "a queue entry leaked");
    // A session expires one timeout after its client is gone.
    until_empty(|| server.leaked().unwrap());
}

fn until_empty(leaked: impl Fn() -> Vec<String>) {
    assert!(wait::within(wait::TIMEOUT, || leaked().is_empty()), "left behind: {:?}", leaked());
}

fn plan(
    is_remote: bool,
    processes: u32,
    max_hold: Duration,
    ttl: Duration,
    max_fault_interval: Duration,
) -> ContentionTest {
    ContentionTest {
        name: "contended".to_owned(),
        processes,
        duration: ttl * DURATION_TTLS,
        ttl,
        max_hold,
        max_rest: if is_remote { ttl / 5 } else { Duration::ZERO },
        fair: false,
        inject_faults: true,
        // On a busy machine a request to a server can time out. The history is checked either way.
        continue_after_errors: is_remote,
        max_fault_interval,
        seed: 1,
    }
}

async fn contend(store: Option<String>, processes: u32, hold: Duration, ttl: Duration, calm: Duration) {
    let plan = plan(store.is_some(), processes, hold, ttl, calm);
    let folder = tempfile::tempdir().unwrap();
    let store = store.unwrap_or_else(|| format!("sqlite:{}", folder.path().join("locks.db").display()));
    for (result, report) in run_until_conclusive(&[], &store, &plan, plan.min_activity()).await.unwrap() {
        println!("{report}; killed {}, frozen {}", result.kills, result.freezes);
    }
}
