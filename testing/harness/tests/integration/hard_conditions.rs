//! One suite of hard conditions, on every server store, with the library's default options.
//!
//! While a healthy server is reachable, no lease is lost and new acquires work. The table at the end says which cases
//! apply to which store.
#![cfg_attr(xtask, alone)]

mod aged;
mod burst;
mod cases;
mod clients;
mod cold_client;
mod commands;
mod impatient_waiters;
mod other_clock;
mod other_limits;
mod returning_primary;
mod writable_replica;

use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::production::{Cluster, Etcd, Redis, Redlock, Sentinel, ZooKeeper};

/// Defines a module of tests for one store: the cases of all stores on the first deployment, and further cases on the
/// deployment that precedes them.
macro_rules! store {
    ($store:ident: $start:expr $(; $other:expr => $($case:ident),+)* $(;)?) => {
        mod $store {
            use super::*;

            store!(@tests $start => many_ttls, logins_expire, password_changes, silent_connections);
            $(store!(@tests $other => $($case),+);)*
        }
    };
    (@tests $start:expr => $($case:ident),+) => {
        $(#[tokio::test]
        async fn $case() {
            let Some(mut deployment) = or_skip($start) else { return };
            cases::$case(&mut deployment).await;
        })+
    };
}

mod kubernetes;
mod mongodb;
mod sql;

store!(redis: Redis::start();
    Redis::start() => connection_limit, full_store;
    Redis::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address;
);
store!(redis_sentinel: Sentinel::start();
    Sentinel::start() => member_hung, member_refusing, leader_hung, leader_refusing, switchover, full_store;
    Sentinel::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address;
);
store!(redis_cluster: Cluster::start();
    Cluster::start() => member_hung, member_refusing, leader_hung, leader_refusing, switchover;
    Cluster::start() => connection_limit, full_store;
    Cluster::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address;
);
store!(redlock: Redlock::start();
    Redlock::start() => connection_limit, member_hung, member_refusing, full_store;
    Redlock::start() => slow_server, slow_reconnect, slow_login, refused_login_behind_dead_address;
);
// etcd has no limit of connections.
store!(etcd: Etcd::start(1, false);
    Etcd::start(1, false) => full_store, slow_login, refused_login_behind_dead_address;
    Etcd::start(3, false) => member_hung, member_refusing, leader_hung, leader_refusing, switchover;
    Etcd::start(3, false) => slow_server, slow_reconnect;
    Etcd::start(3, true) => member_without_quorum, leader_without_quorum;
);
store!(zookeeper: ZooKeeper::start(1, false);
    ZooKeeper::start(1, false) => connection_limit, full_store, slow_login, refused_login_behind_dead_address;
    ZooKeeper::start(3, false) => member_hung, member_refusing, leader_hung, leader_refusing, switchover;
    ZooKeeper::start(3, false) => slow_server, slow_reconnect;
    ZooKeeper::start(3, true) => member_without_quorum, leader_without_quorum;
);
