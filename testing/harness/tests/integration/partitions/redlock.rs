//! Tests five-node Redlock with two client hosts under network partitions.

use std::time::Duration;

use leasehold::Code;
use leasehold_harness::servers::StartError;
use leasehold_harness::servers::net::Net;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;
use leasehold_testbed::wait;

use super::command::Run;
use super::holder::{Holder, acquire_once};
use super::or_skip;

/// The hosts of the two clients.
const FIRST_HOST: usize = 5;
const SECOND_HOST: usize = 6;

struct Fixture {
    // Declared first, so that the servers are dropped before the network.
    nodes: Nodes,
    net: Net,
    url: String,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn start() -> Result<Self, StartError> {
        let net = Net::start(7)?;
        let nodes = Nodes::start_on(&net.hosts[..5], &Redis::default())?;
        let url = nodes.url("?restart_delay=0s&node_timeout=500ms");
        Ok(Self { nodes, net, url, folder: tempfile::tempdir()? })
    }

    fn run(&self, host: usize, who: &str) -> Run {
        Run::start(&self.net.hosts[host], &self.url, self.folder.path(), who)
    }

    fn holder(&self, host: usize, name: &'static str) -> Holder {
        Holder::start(&self.net.hosts[host], &self.url, name)
    }

    /// Starts a holder and a waiter on different hosts, applies the partition, and checks that the first
    /// command dies before the second starts.
    fn check_takeover(&self, cut: impl Fn(&Net)) -> (Run, Run) {
        let mut first = self.run(FIRST_HOST, "first");
        let (_, low) = first.wait_started();
        let second = self.run(SECOND_HOST, "second");
        cut(&self.net);
        first.assert_lost();
        let (entered, high) = second.wait_started();
        assert!(
            first.last() < entered,
            "commands overlapped: the first ran until {:?}, the second from {entered:?}",
            first.last()
        );
        assert!(low < high, "{low:?}, {high:?}");
        (first, second)
    }
}

#[test]
fn minority_command_dies_before_the_majority_grants() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let (_first, mut second) =
        fixture.check_takeover(|net| net.cut(&[0, 1, FIRST_HOST], &[2, 3, 4, SECOND_HOST]).unwrap());
    let (_, high) = second.wait_started();
    // A new client on the minority side gets a quorum error.
    let (code, times) = acquire_once(&fixture.net.hosts[FIRST_HOST], &fixture.url, "y").unwrap_err();
    assert_eq!(code, Some(Code::QUORUM), "{times}");
    assert!(times.contains("2 of 5 nodes answered, 3 are needed"), "{times}");
    // The majority side keeps working: the lease is renewed beyond its TTL, and other locks are granted.
    let (since, _) = second.wait_started();
    wait::until("the majority keeps the lease renewed", || {
        second.last().since(since) > Duration::from_secs(4)
    });
    acquire_once(&fixture.net.hosts[SECOND_HOST], &fixture.url, "y").unwrap();
    fixture.net.heal().unwrap();
    second.stop();
    let mut third = fixture.run(FIRST_HOST, "third");
    let (_, highest) = third.wait_started();
    assert!(high < highest, "{high:?}, {highest:?}");
    third.stop();
    wait::until("no entry is left", || fixture.nodes.count_with_key("lock:x") == 0);
}

#[test]
fn minority_holder_is_endangered_and_then_lost() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let holder = fixture.holder(FIRST_HOST, "x");
    let (_, low) = holder.wait_granted();
    let next = fixture.holder(SECOND_HOST, "x");
    fixture.net.cut(&[0, 1, FIRST_HOST], &[2, 3, 4, SECOND_HOST]).unwrap();
    let times = holder.wait_lost();
    let (entered, high) = next.wait_granted();
    let endangered = times.endangered.unwrap();
    let lost = times.lost.unwrap();
    let until = times.valid_until.unwrap();
    assert!(endangered < until && endangered < lost, "{times:?}");
    assert!(until < entered, "the lease was valid until {until:?}, but the next was granted at {entered:?}");
    assert!(low < high, "{low:?}, {high:?}");
}

#[test]
fn command_without_replies_dies_before_the_next_starts() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    fixture.check_takeover(|net| net.cut_from(&[2, 3, 4], &[FIRST_HOST]).unwrap());
}

#[test]
fn isolated_command_dies_before_the_next_starts() {
    let Some(fixture) = or_skip(Fixture::start()) else { return };
    let (first, mut second) =
        fixture.check_takeover(|net| net.cut(&[FIRST_HOST], &net.all_except(&[FIRST_HOST])).unwrap());
    drop(first);
    fixture.net.heal().unwrap();
    second.stop();
    wait::until("no entry is left", || fixture.nodes.count_with_key("lock:x") == 0);
}
