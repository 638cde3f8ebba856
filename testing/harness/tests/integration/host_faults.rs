//! Injects at least twenty host faults per store: contending processes are frozen, starved of CPU and have
//! their clocks stepped.
#![cfg_attr(xtask, alone)]

use std::time::Duration;

use leasehold_conformance::{EventKind, MinActivity, Record};
use leasehold_core::Clock;
use leasehold_harness::faults::host::{HostEnv, HostFault};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::standalone::{Kind, Standalone};
use leasehold_harness::workloads::contention::run_until_conclusive;
use leasehold_witness::contention::ContentionTest;

const PROCESSES: u32 = 8;
/// The shortest TTL that every store supports.
const TTL: Duration = Duration::from_secs(2);
const MIN_COUNTS: MinActivity = MinActivity { grants: 50, contended: 10, faults: 20 };

/// Runs the test and returns its history, or `None` if it was skipped.
async fn run_with_faults(kind: Kind) -> Option<Vec<Record>> {
    let site = or_skip(Standalone::open(kind, PROCESSES + 4))?;
    let host_envs: Vec<_> = or_skip(HostFault::ALL.into_iter().map(HostEnv::open).collect())?;
    let plan = ContentionTest {
        name: "contended".to_owned(),
        processes: PROCESSES,
        duration: TTL * 7,
        ttl: TTL,
        max_hold: Duration::from_millis(60),
        max_rest: TTL / 8,
        fair: false,
        inject_faults: false,
        continue_after_errors: true,
        max_fault_interval: TTL,
        seed: 1,
    };
    let rounds = run_until_conclusive(&host_envs, &site.url(), &plan, MIN_COUNTS).await.unwrap();
    rounds.iter().for_each(|(_, report)| println!("{report}"));
    Some(rounds.into_iter().flat_map(|(result, _)| result.history).collect())
}

#[tokio::test]
async fn on_sqlite_with_tokens_from_client_clocks() {
    let Some(history) = run_with_faults(Kind::Sqlite).await else { return };
    let now = Clock::system().wall_micros();
    let is_ahead =
        |record: &Record| matches!(record.what, EventKind::Granted { token, .. } if token.get() > now);
    assert!(history.iter().any(is_ahead), "no client has seen its clock step");
}

#[tokio::test]
async fn on_redis() {
    run_with_faults(Kind::Redis).await;
}

#[tokio::test]
async fn on_etcd() {
    run_with_faults(Kind::Etcd).await;
}

#[tokio::test]
async fn on_zookeeper() {
    run_with_faults(Kind::Zookeeper).await;
}

#[tokio::test]
async fn on_postgres() {
    run_with_faults(Kind::Postgres).await;
}

#[tokio::test]
async fn on_mariadb() {
    run_with_faults(Kind::Mariadb).await;
}

#[tokio::test]
async fn on_mysql() {
    run_with_faults(Kind::Mysql).await;
}
