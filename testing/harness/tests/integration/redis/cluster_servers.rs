//! Tests of the test cluster: startup, stepwise slot migration and failover.

use std::time::Duration;

use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::or_skip;
use leasehold_harness::servers::redis::query;

fn cluster() -> Option<Cluster> {
    or_skip(Cluster::start(&ClusterConfig {
        node_timeout: Duration::from_secs(1),
        ..ClusterConfig::default()
    }))
}

#[test]
fn starts_and_migrates_a_slot_step_by_step() {
    let Some(cluster) = cluster() else { return };
    assert_eq!(cluster.servers.len(), 6);
    let slot = cluster.slot_of("{x}:1").unwrap();
    let from = cluster.master_of(slot).unwrap();
    let to = (from + 1) % 3;
    let at = |node: usize, args: &[&str]| query(&cluster.servers[node], args).unwrap();
    for key in ["{x}:1", "{x}:2", "{x}:3"] {
        assert_eq!(at(from, &["SET", key, "here", "PX", "60000"]), "+OK\r\n");
    }
    assert!(at(to, &["GET", "{x}:1"]).starts_with("-MOVED"));
    let migration = cluster.begin_migration(slot, to).unwrap();
    let mut keys = migration.keys().unwrap();
    keys.sort();
    assert_eq!(keys, ["{x}:1", "{x}:2", "{x}:3"]);
    migration.move_key("{x}:1").unwrap();
    // Mid-migration, a moved key redirects, an unmoved key is served, and a request for both must be retried.
    assert!(at(from, &["GET", "{x}:1"]).starts_with("-ASK"));
    assert_eq!(at(from, &["GET", "{x}:2"]), "$4\r\nhere\r\n");
    assert!(at(from, &["MGET", "{x}:1", "{x}:2"]).starts_with("-TRYAGAIN"));
    migration.move_all().unwrap();
    migration.finish().unwrap();
    cluster.wait_until_stable().unwrap();
    assert_eq!(cluster.master_of(slot).unwrap(), to);
    assert_eq!(at(to, &["GET", "{x}:3"]), "$4\r\nhere\r\n");
    assert!(at(from, &["GET", "{x}:3"]).starts_with("-MOVED"));
}

#[test]
fn fails_over_manually_and_when_the_master_is_killed() {
    let Some(mut cluster) = cluster() else { return };
    let slot = cluster.slot_of("x").unwrap();
    let first = cluster.master_of(slot).unwrap();
    let replica = cluster.replicas_of(first).unwrap()[0];
    cluster.fail_over(replica, None).unwrap();
    cluster.wait_until_stable().unwrap();
    assert_eq!(cluster.master_of(slot).unwrap(), replica);
    assert_eq!(cluster.replicas_of(replica).unwrap(), [first]);
    cluster.servers[replica].kill();
    cluster.wait_until_stable().unwrap();
    assert_eq!(cluster.master_of(slot).unwrap(), first);
    cluster.servers[replica].restart().unwrap();
    cluster.wait_until_stable().unwrap();
    assert_eq!(cluster.replicas_of(first).unwrap(), [replica]);
}
