//! One suite of hard conditions, on every server store, with the library's default options.
//!
//! While a healthy server is reachable, no lease is lost and new acquires work. The table at the end says which cases
//! apply to which store.

mod aged;
mod cases;
mod clients;

use leasehold_harness::servers::database::Database::{MariaDb, MySql, Postgres};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::production::{
    Cluster, Etcd, Kubernetes, MongoDb, Redis, Redlock, Sentinel, Sql, TwoRoutes, ZooKeeper,
};

/// Defines a module of tests for one store: the cases of all stores on the first deployment, and further cases on the
/// deployment that precedes them.
macro_rules! store {
    ($store:ident: $start:expr $(; $other:expr => $($case:ident),+)* $(;)?) => {
        mod $store {
            use super::*;

            store!(@tests $start => cold_client, many_ttls, logins_expire, password_changes, silent_connections);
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

store!(redis: Redis::start();
    Redis::start() => connection_limit;
);
store!(redis_sentinel: Sentinel::start();
    Sentinel::start() => member_hung, member_refusing, leader_hung, leader_refusing;
);
store!(redis_cluster: Cluster::start();
    Cluster::start() => connection_limit, member_hung, member_refusing, leader_hung, leader_refusing;
);
store!(redlock: Redlock::start();
    Redlock::start() => connection_limit, member_hung, member_refusing;
);
// etcd has no limit of connections.
store!(etcd: Etcd::start(1, false);
    Etcd::start(3, false) => member_hung, member_refusing, leader_hung, leader_refusing;
    Etcd::start(3, true) => member_without_quorum, leader_without_quorum;
);
store!(zookeeper: ZooKeeper::start(1, false);
    ZooKeeper::start(1, false) => connection_limit;
    ZooKeeper::start(3, false) => member_hung, member_refusing, leader_hung, leader_refusing;
    ZooKeeper::start(3, true) => member_without_quorum, leader_without_quorum;
);
store!(postgres: Sql::start(Postgres);
    Sql::start(Postgres) => connection_limit;
    TwoRoutes::start(Postgres) => member_hung, member_refusing, member_without_quorum;
);
store!(mariadb: Sql::start(MariaDb);
    Sql::start(MariaDb) => connection_limit;
    TwoRoutes::start(MariaDb) => member_hung, member_refusing, member_without_quorum;
);
store!(mysql: Sql::start(MySql);
    Sql::start(MySql) => connection_limit;
    TwoRoutes::start(MySql) => member_hung, member_refusing, member_without_quorum;
);
// Neither limits its connections by default. A client knows one address of the API servers.
store!(kubernetes: Kubernetes::start());
store!(mongodb: MongoDb::start(1);
    MongoDb::start(3) => member_hung, member_refusing, leader_hung, leader_refusing;
);
