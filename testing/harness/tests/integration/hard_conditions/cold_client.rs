//! The case `cold_client` on every store. It injects no fault, so it is quick.
#![cfg_attr(xtask, tier(default))]

use leasehold_harness::servers::database::Database::{MariaDb, MySql, Postgres};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::production::kubernetes::Kubernetes;
use leasehold_harness::servers::production::mongodb::{MongoDb, Sharded};
use leasehold_harness::servers::production::sql::Sql;
use leasehold_harness::servers::production::{Cluster, Etcd, Redis, Redlock, Sentinel, ZooKeeper};

macro_rules! on_stores {
    ($($(#[$attribute:meta])* $store:ident: $start:expr,)+) => {
        $(#[tokio::test]
        $(#[$attribute])*
        async fn $store() {
            let Some(mut deployment) = or_skip($start) else { return };
            super::cases::cold_client(&mut deployment).await;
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
    #[cfg_attr(xtask, tier(full))]
    kubernetes: Kubernetes::start(),
    #[cfg_attr(xtask, tier(full))]
    mongodb_replica_set: MongoDb::start(1),
    #[cfg_attr(xtask, tier(full))]
    mongodb_sharded: Sharded::start(),
}
