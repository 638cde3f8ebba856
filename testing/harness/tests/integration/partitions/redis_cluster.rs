//! Tests a Redis Cluster of three masters with a replica each, when one master is partitioned off together
//! with a client.

use std::time::Duration;

use leasehold_harness::servers::StartError;
use leasehold_harness::servers::cluster::{Cluster, ClusterConfig};
use leasehold_harness::servers::net::Net;
use leasehold_harness::servers::redis::query;
use leasehold_testbed::wait;

use super::command::Run;
use super::or_skip;

/// The hosts of the two clients.
const FIRST_HOST: usize = 6;
const SECOND_HOST: usize = 7;
const NODE_TIMEOUT: Duration = Duration::from_millis(1500);

struct Fixture {
    // Declared first, so that the servers are dropped before the network.
    cluster: Cluster,
    /// The master that owns the lock's slot.
    master: usize,
    net: Net,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Result<Self, StartError> {
        let net = Net::start(8)?;
        let hosts = net.hosts[..6].to_vec();
        let cluster =
            Cluster::start(&ClusterConfig { node_timeout: NODE_TIMEOUT, hosts, ..ClusterConfig::default() })?;
        let master = cluster.master_of(cluster.slot_of("lock:x")?)?;
        Ok(Self { cluster, master, net, folder: tempfile::tempdir()? })
    }

    fn run(&self, host: usize, who: &str, more: &str) -> Run {
        Run::start(&self.net.hosts[host], &self.cluster.url(more), self.folder.path(), who)
    }

    fn request(&self, args: &[&str]) -> String {
        query(&self.cluster.servers[self.master], args).unwrap_or_default()
    }

    /// Waits until the second client is queued, then isolates the master with the first client.
    fn partition(&self) {
        wait::until("the second is queued", || self.request(&["EXISTS", "lh:{lock:x}:p"]).starts_with(":1"));
        let alone = [self.master, FIRST_HOST];
        self.net.cut(&alone, &self.net.all_except(&alone)).unwrap();
    }
}

#[test]
fn min_replicas_stops_the_isolated_command_before_the_next_starts() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let mut first = fixture.run(FIRST_HOST, "first", "?min_replicas=1");
    let (_, low) = first.wait_started();
    // The promoted replica has no replica of its own, so the second client cannot require one.
    let mut second = fixture.run(SECOND_HOST, "second", "");
    fixture.partition();
    first.assert_lost();
    let (entered, high) = second.wait_started();
    assert!(
        first.last() < entered,
        "commands overlapped: the first ran until {:?}, the second from {entered:?}",
        first.last()
    );
    assert!(low < high, "{low:?}, {high:?}");
    fixture.net.heal().unwrap();
    fixture.cluster.wait_until_stable().unwrap();
    second.stop();
    let mut third = fixture.run(FIRST_HOST, "third", "?min_replicas=1");
    let (_, highest) = third.wait_started();
    assert!(high < highest, "{high:?}, {highest:?}");
    third.stop();
}

#[test]
fn without_min_replicas_tokens_still_increase() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let mut first = fixture.run(FIRST_HOST, "first", "");
    let (_, low) = first.wait_started();
    let second = fixture.run(SECOND_HOST, "second", "");
    fixture.partition();
    // The isolated master stops accepting writes on its own.
    first.assert_lost();
    assert!(fixture.request(&["SET", "lock:x", "y"]).starts_with("-CLUSTERDOWN"));
    let (_, high) = second.wait_started();
    assert!(low < high, "{low:?}, {high:?}");
    fixture.net.heal().unwrap();
    fixture.cluster.wait_until_stable().unwrap();
    let healed = second.last();
    wait::until("the second command keeps running", || second.last() > healed);
}
