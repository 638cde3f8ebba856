//! Random programs against every primitive, one line for each store: a part of what `cargo xtask prove workloads --only linearizability`
//! runs.

use leasehold_harness::linearizability::{
    Backend, check_store, cluster, etcd, etcd_with_faults, memory_with_faults, mysql, mysql_with_faults,
    postgres, postgres_with_faults, quorum, quorum_with_faults, redis, redis_with_faults, sqlite, zookeeper,
    zookeeper_with_faults,
};
use leasehold_harness::servers::database::Database;
use leasehold_harness::servers::{StartError, or_skip};

/// Checks that `histories` histories are linearizable, unless the store is not installed.
fn linearizable(backend: Result<impl Backend, StartError>, histories: u64, faults: bool) {
    let Some(backend) = or_skip(backend) else { return };
    println!("{}", check_store(&backend, histories, faults).unwrap());
}

#[test]
fn memory_with_faults_is_linearizable() {
    linearizable(Ok(memory_with_faults()), 1000, true);
}

#[test]
#[cfg_attr(xtask, tier(default))]
fn sqlite_is_linearizable() {
    linearizable(Ok(sqlite()), 10, false);
}

#[test]
#[cfg_attr(xtask, tier(default))]
fn redis_is_linearizable() {
    linearizable(redis(), 100, false);
}

#[test]
fn redis_with_faults_is_linearizable() {
    linearizable(redis_with_faults(), 100, true);
}

#[test]
fn redis_cluster_is_linearizable() {
    linearizable(cluster(), 40, false);
}

#[test]
#[cfg_attr(xtask, alone)]
fn redlock_is_linearizable() {
    linearizable(quorum(), 30, false);
}

#[test]
#[cfg_attr(xtask, alone)]
fn redlock_with_faults_is_linearizable() {
    linearizable(quorum_with_faults(), 30, true);
}

#[test]
fn etcd_is_linearizable() {
    linearizable(etcd(), 40, false);
}

#[test]
fn etcd_with_faults_is_linearizable() {
    linearizable(etcd_with_faults(), 40, true);
}

#[test]
fn zookeeper_is_linearizable() {
    linearizable(zookeeper(), 40, false);
}

#[test]
fn zookeeper_with_faults_is_linearizable() {
    linearizable(zookeeper_with_faults(), 40, true);
}

#[test]
fn postgres_is_linearizable() {
    linearizable(postgres(), 20, false);
}

#[test]
fn postgres_with_faults_is_linearizable() {
    linearizable(postgres_with_faults(), 20, true);
}

#[test]
fn mariadb_is_linearizable() {
    linearizable(mysql(Database::MariaDb), 20, false);
}

#[test]
fn mariadb_with_faults_is_linearizable() {
    linearizable(mysql_with_faults(Database::MariaDb), 20, true);
}

#[test]
fn mysql_is_linearizable() {
    linearizable(mysql(Database::MySql), 20, false);
}

#[test]
fn mysql_with_faults_is_linearizable() {
    linearizable(mysql_with_faults(Database::MySql), 20, true);
}
