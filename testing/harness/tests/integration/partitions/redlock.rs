//! Tests five-node Redlock with two client hosts under network partitions.

use std::time::Duration;

use leasehold::Code;
use leasehold_harness::servers::NoServer;
use leasehold_harness::servers::net::Net;
use leasehold_harness::servers::nodes::Nodes;
use leasehold_harness::servers::redis::Redis;

use super::command::Run;
use super::holder::{Holder, gets};
use super::{there, until};

/// The hosts of the two clients.
const ONE: usize = 5;
const OTHER: usize = 6;

struct World {
    // Declared first, so that the servers are dropped before the network.
    nodes: Nodes,
    net: Net,
    url: String,
    folder: tempfile::TempDir,
}

impl World {
    fn start() -> Result<Self, NoServer> {
        let net = Net::start(7)?;
        let nodes = Nodes::on(&net.hosts[..5], &Redis::default())?;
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
    fn hands_over(&self, befalls: impl Fn(&Net)) -> (Run, Run) {
        let mut first = self.run(ONE, "first");
        let (_, low) = first.runs();
        let second = self.run(OTHER, "second");
        befalls(&self.net);
        first.is_lost();
        let (entered, high) = second.runs();
        assert!(first.last() < entered, "commands overlapped: the first ran until {:?}, the second from {entered:?}", first.last());
        assert!(low < high, "{low:?}, {high:?}");
        (first, second)
    }
}

#[test]
fn minority_command_dies_before_the_majority_grants() {
    let Some(world) = there(World::start()) else { return };
    let (_first, mut second) = world.hands_over(|net| net.cut(&[0, 1, ONE], &[2, 3, 4, OTHER]).unwrap());
    let (_, high) = second.runs();
    // A new client on the minority side gets a quorum error.
    let (code, told) = gets(&world.net.hosts[ONE], &world.url, "y").unwrap_err();
    assert_eq!(code, Some(Code::QUORUM), "{told}");
    assert!(told.contains("2 of 5 nodes answered, 3 are needed"), "{told}");
    // The majority side keeps working: the lease is renewed beyond its TTL, and other locks are granted.
    let (since, _) = second.runs();
    until("the majority keeps the lease renewed", || second.last().since(since) > Duration::from_secs(4));
    gets(&world.net.hosts[OTHER], &world.url, "y").unwrap();
    world.net.heal().unwrap();
    second.stops();
    let mut third = world.run(ONE, "third");
    let (_, highest) = third.runs();
    assert!(high < highest, "{high:?}, {highest:?}");
    third.stops();
    until("no entry is left", || world.nodes.having("lock:x") == 0);
}

#[test]
fn minority_holder_is_endangered_and_then_lost() {
    let Some(world) = there(World::start()) else { return };
    let holder = world.holder(ONE, "x");
    let (_, low) = holder.has();
    let next = world.holder(OTHER, "x");
    world.net.cut(&[0, 1, ONE], &[2, 3, 4, OTHER]).unwrap();
    let told = holder.loses();
    let (entered, high) = next.has();
    let (endangered, lost, until) = (told.endangered.unwrap(), told.lost.unwrap(), told.valid_until.unwrap());
    assert!(endangered < until && endangered < lost, "{told:?}");
    assert!(until < entered, "the lease was valid until {until:?}, but the next was granted at {entered:?}");
    assert!(low < high, "{low:?}, {high:?}");
}

#[test]
fn command_without_replies_dies_before_the_next_starts() {
    let Some(world) = there(World::start()) else { return };
    world.hands_over(|net| net.cut_from(&[2, 3, 4], &[ONE]).unwrap());
}

#[test]
fn isolated_command_dies_before_the_next_starts() {
    let Some(world) = there(World::start()) else { return };
    let (first, mut second) = world.hands_over(|net| net.cut(&[ONE], &net.but(&[ONE])).unwrap());
    drop(first);
    world.net.heal().unwrap();
    second.stops();
    until("no entry is left", || world.nodes.having("lock:x") == 0);
}
