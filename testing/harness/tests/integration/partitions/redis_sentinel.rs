//! Tests a master and two replicas, each with a sentinel on its host, when the master is partitioned off
//! together with a client.

use leasehold_harness::servers::StartError;
use leasehold_harness::servers::net::Net;
use leasehold_harness::servers::sentinel::{SentinelConfig, SentinelDeployment};
use leasehold_testbed::wait;

use super::command::Run;
use super::or_skip;

/// The hosts of the two clients.
const FIRST_HOST: usize = 3;
const SECOND_HOST: usize = 4;

struct Fixture {
    // Declared first, so that the servers are dropped before the network.
    deployment: SentinelDeployment,
    net: Net,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Result<Self, StartError> {
        let net = Net::start(5)?;
        let deployment = SentinelDeployment::start(&SentinelConfig {
            hosts: net.hosts[..3].to_vec(),
            ..SentinelConfig::default()
        })?;
        Ok(Self { deployment, net, folder: tempfile::tempdir()? })
    }

    fn run(&self, host: usize, who: &str, more: &str) -> Run {
        Run::start(&self.net.hosts[host], &self.deployment.url(more), self.folder.path(), who)
    }

    /// Waits until the second client is queued, isolates the master with the first client, and waits for the
    /// failover.
    fn partition(&self) {
        wait::until("the second is queued", || self.deployment.has_key(0, "lh:{lock:x}:p"));
        self.net.cut(&[0, FIRST_HOST], &[1, 2, SECOND_HOST]).unwrap();
        self.deployment.master_after(0).unwrap();
    }
}

#[test]
fn min_replicas_stops_the_isolated_command_before_the_next_starts() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let mut first = fixture.run(FIRST_HOST, "first", "?min_replicas=1");
    let (_, low) = first.wait_started();
    let mut second = fixture.run(SECOND_HOST, "second", "?min_replicas=1");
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
    second.stop();
    let mut third = fixture.run(FIRST_HOST, "third", "?min_replicas=1");
    let (_, highest) = third.wait_started();
    assert!(high < highest, "{high:?}, {highest:?}");
    third.stop();
}

#[test]
fn without_min_replicas_commands_overlap_but_tokens_increase() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let mut first = fixture.run(FIRST_HOST, "first", "");
    let (_, low) = first.wait_started();
    let second = fixture.run(SECOND_HOST, "second", "");
    fixture.partition();
    let (entered, high) = second.wait_started();
    assert!(low < high, "{low:?}, {high:?}");
    // This is why exclusion is not guaranteed: the old master keeps renewing the first lease.
    wait::until("the first command keeps running", || first.last() > entered);
    fixture.net.heal().unwrap();
    // Once the old master is demoted, the first client learns of its loss.
    first.assert_lost();
    let dead = first.last();
    wait::until("the second command keeps running", || second.last() > dead);
}
