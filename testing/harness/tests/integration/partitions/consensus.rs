//! Tests a three-member etcd or ZooKeeper when one member is paused, or partitioned off together with a
//! client.

use std::time::Duration;

use leasehold_core::Clock;
use leasehold_harness::servers::NoServer;
use leasehold_harness::servers::consensus::{Elected, Maker};
use leasehold_harness::servers::net::Net;
use rustix::process::Signal;

use super::command::Run;
use super::{there, until};

/// The hosts of the two clients.
const ONE: usize = 3;
const OTHER: usize = 4;
/// Longer than a run's TTL and than a leader election.
const LONG: Duration = Duration::from_secs(5);

struct World {
    // Declared first, so that the servers are dropped before the network.
    members: Elected,
    net: Net,
    folder: tempfile::TempDir,
}

impl World {
    fn start(maker: Maker) -> Result<Self, NoServer> {
        let net = Net::start(5)?;
        let members = Elected::on(maker, &net.hosts[..3])?;
        members.settled()?;
        Ok(Self { members, net, folder: tempfile::tempdir()? })
    }

    fn run(&self, host: usize, who: &str) -> Run {
        Run::start(&self.net.hosts[host], &self.members.url(), self.folder.path(), who)
    }

    /// Starts two runs: a holder and a waiter.
    fn two(&self) -> (Run, Run) {
        let first = self.run(ONE, "first");
        first.runs();
        let second = self.run(OTHER, "second");
        until("the second is queued", || self.members.in_line("x").is_ok_and(|count| count == 2));
        (first, second)
    }

    fn follower(&self) -> usize {
        (self.members.leader().unwrap() + 1) % 3
    }

    /// Isolates a member with the first client, and checks that its command dies before the second starts.
    fn parts(&self, member: usize) {
        let (mut first, mut second) = self.two();
        let (_, low) = first.runs();
        let alone = [member, ONE];
        self.net.cut(&alone, &self.net.but(&alone)).unwrap();
        first.is_lost();
        let (entered, high) = second.runs();
        assert!(first.last() < entered, "commands overlapped: the first ran until {:?}, the second from {entered:?}", first.last());
        assert!(low < high, "{low:?}, {high:?}");
        self.net.heal().unwrap();
        self.members.settled().unwrap();
        second.stops();
        let mut third = self.run(ONE, "third");
        let (_, highest) = third.runs();
        assert!(high < highest, "{high:?}, {highest:?}");
        third.stops();
        self.is_empty();
    }

    /// Pauses a member for a long time, and checks that the two commands do not overlap.
    fn stops(&self, member: usize, may_revoke: bool) {
        let clock = Clock::system();
        let (mut first, mut second) = self.two();
        let (_, low) = first.runs();
        let server = &self.members.servers()[member];
        server.signal(Signal::STOP).unwrap();
        std::thread::sleep(LONG);
        let woke = clock.now();
        server.signal(Signal::CONT).unwrap();
        self.members.settled().unwrap();
        // The first run either kept its lease or lost it in time.
        first.stops();
        let (entered, high) = second.runs();
        assert!(low < high, "{low:?}, {high:?}");
        let alone = first.last() < entered;
        // A resumed etcd leader may revoke leases that its successor renewed. This server bug excuses an
        // overlap only after the resume.
        assert!(
            alone || may_revoke && entered >= woke,
            "commands overlapped: the first ran until {:?}, the second from {entered:?}",
            first.last()
        );
        second.stops();
        self.is_empty();
    }

    fn is_empty(&self) {
        until("no entry is left", || self.members.in_line("x").is_ok_and(|count| count == 0));
    }
}

/// Defines the tests for one kind of server.
macro_rules! of {
    ($maker:ident, $store:ident, $may_revoke:literal) => {
        mod $store {
            use super::*;

            #[test]
            fn command_isolated_with_the_leader_dies_before_the_next_starts() {
                let Some(world) = there(World::start(Maker::$maker)) else { return };
                world.parts(world.members.leader().unwrap());
            }

            #[test]
            fn command_isolated_with_a_follower_dies_before_the_next_starts() {
                let Some(world) = there(World::start(Maker::$maker)) else { return };
                world.parts(world.follower());
            }

            #[test]
            fn commands_do_not_overlap_when_the_leader_is_paused() {
                let Some(world) = there(World::start(Maker::$maker)) else { return };
                world.stops(world.members.leader().unwrap(), $may_revoke);
            }

            #[test]
            fn commands_do_not_overlap_when_a_follower_is_paused() {
                let Some(world) = there(World::start(Maker::$maker)) else { return };
                world.stops(world.follower(), false);
            }
        }
    };
}

of!(Etcd, etcd, true);
of!(ZooKeeper, zookeeper, false);
