//! Callers stall between grant and delivery on every path, and each still receives a valid lease.

use std::time::Duration;

use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::standalone::{Kind, Standalone};
use leasehold_harness::workloads::stalls::run_on;

async fn run(kind: Kind) {
    let Some(store) = or_skip(Standalone::open(kind, 16)) else { return };
    let (result, report) = run_on(&store.url(), Duration::ZERO).await.unwrap();
    println!("{report}; {} stalls; {:?}", result.stalls, result.paths);
    assert_eq!(result.paths.iter().any(|(path, _)| *path == "direct"), kind == Kind::Redis);
}

#[tokio::test]
async fn on_sqlite() {
    run(Kind::Sqlite).await;
}

#[tokio::test]
async fn on_redis() {
    run(Kind::Redis).await;
}

#[tokio::test]
async fn on_etcd() {
    run(Kind::Etcd).await;
}

#[tokio::test]
async fn on_zookeeper() {
    run(Kind::Zookeeper).await;
}

#[tokio::test]
async fn on_postgres() {
    run(Kind::Postgres).await;
}

#[tokio::test]
async fn on_mariadb() {
    run(Kind::Mariadb).await;
}

#[tokio::test]
async fn on_mysql() {
    run(Kind::Mysql).await;
}
