//! Tests of the test cluster: startup, stepwise slot migration and failover.

use std::time::Duration;

use leasehold_harness::servers::cluster::{Cluster, Shape};
use leasehold_harness::servers::redis::ask;
use leasehold_harness::servers::there;

fn cluster() -> Option<Cluster> {
    there(Cluster::start(&Shape { node_timeout: Duration::from_secs(1), ..Shape::default() }))
}

#[test]
fn starts_and_migrates_a_slot_step_by_step() {
    let Some(cluster) = cluster() else { return };
    assert_eq!(cluster.servers.len(), 6);
    let slot = cluster.slot_of("{x}:1").unwrap();
    let from = cluster.master_of(slot).unwrap();
    let to = (from + 1) % 3;
    let at = |node: usize, args: &[&str]| ask(&cluster.servers[node], args).unwrap();
    for key in ["{x}:1", "{x}:2", "{x}:3"] {
        assert_eq!(at(from, &["SET", key, "here", "PX", "60000"]), "+OK\r\n");
    }
    assert!(at(to, &["GET", "{x}:1"]).starts_with("-MOVED"));
    let migration = cluster.begin(slot, to).unwrap();
    let mut keys = migration.keys().unwrap();
    keys.sort();
    assert_eq!(keys, ["{x}:1", "{x}:2", "{x}:3"]);
    migration.key("{x}:1").unwrap();
    // Mid-migration, a moved key redirects, an unmoved key is served, and a request for both must be retried.
    assert!(at(from, &["GET", "{x}:1"]).starts_with("-ASK"));
    assert_eq!(at(from, &["GET", "{x}:2"]), "$4\r\nhere\r\n");
    assert!(at(from, &["MGET", "{x}:1", "{x}:2"]).starts_with("-TRYAGAIN"));
    migration.all().unwrap();
    migration.finish().unwrap();
    cluster.settled().unwrap();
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
    cluster.settled().unwrap();
    assert_eq!(cluster.master_of(slot).unwrap(), replica);
    assert_eq!(cluster.replicas_of(replica).unwrap(), [first]);
    cluster.servers[replica].kill();
    cluster.settled().unwrap();
    assert_eq!(cluster.master_of(slot).unwrap(), first);
    cluster.servers[replica].go_on().unwrap();
    cluster.settled().unwrap();
    assert_eq!(cluster.replicas_of(first).unwrap(), [replica]);
}
