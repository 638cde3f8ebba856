//! A burst of idempotent calls with different keys, over a slow link.
//!
//! Each call does its work once, its repeat gets the result, and another lease of the client survives.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_harness::faults::proxy::Mode;
use leasehold_harness::servers::database::Database::{MariaDb, MySql, Postgres};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::production::sql::Sql;
use leasehold_harness::servers::production::{
    Cluster, Deployment, Etcd, Kubernetes, MongoDb, Redis, Redlock, Sentinel, ZooKeeper,
};

use super::clients::{Access, connect};

/// Returns the number of connections that the client has made. Without a `wait`, the calls have the default options.
async fn burst(
    deployment: &impl Deployment,
    calls: usize,
    round_trip: Duration,
    wait: Option<Duration>,
) -> u64 {
    let (proxies, addresses) = deployment.behind_proxies().unwrap();
    let access = Access::through(deployment, &addresses);
    let client = connect(&access.urls[0]).await;
    let unrelated = client.lock("unrelated").acquire().await.unwrap();
    proxies.iter().for_each(|proxy| proxy.set(Mode::Delay(round_trip / 2)));
    let runs = Cell::new(0);
    let call = async |key: usize| {
        let call = client.idempotent(format!("charge:{key}"));
        let work = async |_: &leasehold::Lease| {
            runs.set(runs.get() + 1);
            Ok::<_, ()>(key)
        };
        wait.into_iter().fold(call, leasehold::Idempotent::wait).run(work).await
    };
    for round in ["first calls", "repeats"] {
        let began = client.clock().now();
        let results = join_all((0..calls).map(call)).await;
        println!("{calls} {round} took {:.1?}", client.clock().now().since(began));
        let errors: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
        assert!(errors.is_empty(), "{} {round} failed: {:?}", errors.len(), errors[0]);
        assert!(results.into_iter().map(|result| result.unwrap().unwrap()).eq(0..calls));
        assert_eq!(runs.get(), calls, "after the {round}");
    }
    unrelated.release().await.unwrap();
    proxies.iter().map(|proxy| proxy.counts().connections).sum()
}

#[tokio::test]
#[cfg_attr(xtask, tier(default))]
async fn postgres_with_default_options() {
    let Some(deployment) = or_skip(Sql::start(Postgres)) else { return };
    let connections = burst(&deployment, 400, Duration::from_millis(60), None).await;
    // A pool has 11, and closes a login that has ended after another connection became free.
    assert!(connections <= 2 * 11, "{connections} connections");
}

macro_rules! on_stores {
    ($($store:ident: $start:expr,)+) => {
        $(#[tokio::test]
        async fn $store() {
            let Some(deployment) = or_skip($start) else { return };
            burst(&deployment, 1000, Duration::from_millis(20), Some(Duration::from_secs(600))).await;
        })+
    };
}

on_stores! {
    redis: Redis::start(),
    redis_sentinel: Sentinel::start(),
    redis_cluster: Cluster::start(),
    redlock: Redlock::start(),
    etcd: Etcd::start(1, false),
    zookeeper: ZooKeeper::start(1, false),
    postgres: Sql::start(Postgres),
    mariadb: Sql::start(MariaDb),
    mysql: Sql::start(MySql),
    kubernetes: Kubernetes::start(),
    mongodb: MongoDb::start(1),
}
