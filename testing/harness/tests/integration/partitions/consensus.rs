//! Tests a three-member etcd or ZooKeeper when one member is paused, or partitioned off together with a
//! client.

use std::time::Duration;

use leasehold_core::Clock;
use leasehold_harness::servers::StartError;
use leasehold_harness::servers::consensus::{Consensus, ConsensusKind};
use leasehold_harness::servers::net::Net;
use leasehold_testbed::wait;
use rustix::process::Signal;

use super::command::Run;
use super::or_skip;

/// The hosts of the two clients.
const FIRST_HOST: usize = 3;
const SECOND_HOST: usize = 4;
/// Longer than a run's TTL and than a leader election.
const LONG_PAUSE: Duration = Duration::from_secs(5);

struct Fixture {
    // Declared first, so that the servers are dropped before the network.
    members: Consensus,
    net: Net,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn start(kind: ConsensusKind) -> Result<Self, StartError> {
        let net = Net::start(5)?;
        let members = Consensus::start_on(kind, &net.hosts[..3])?;
        members.wait_until_stable()?;
        Ok(Self { members, net, folder: tempfile::tempdir()? })
    }

    fn run(&self, host: usize, who: &str) -> Run {
        Run::start(&self.net.hosts[host], &self.members.url(), self.folder.path(), who)
    }

    /// Starts two runs: a holder and a waiter.
    fn two(&self) -> (Run, Run) {
        let first = self.run(FIRST_HOST, "first");
        first.wait_started();
        let second = self.run(SECOND_HOST, "second");
        wait::until("the second is queued", || self.members.queue_len("x").is_ok_and(|count| count == 2));
        (first, second)
    }

    fn follower(&self) -> usize {
        (self.members.leader().unwrap() + 1) % 3
    }

    /// Isolates a member with the first client, and checks that its command dies before the second starts.
    fn partition(&self, member: usize) {
        let (mut first, mut second) = self.two();
        let (_, low) = first.wait_started();
        let alone = [member, FIRST_HOST];
        self.net.cut(&alone, &self.net.all_except(&alone)).unwrap();
        first.assert_lost();
        let (entered, high) = second.wait_started();
        assert!(
            first.last() < entered,
            "commands overlapped: the first ran until {:?}, the second from {entered:?}",
            first.last()
        );
        assert!(low < high, "{low:?}, {high:?}");
        self.net.heal().unwrap();
        self.members.wait_until_stable().unwrap();
        second.stop();
        let mut third = self.run(FIRST_HOST, "third");
        let (_, highest) = third.wait_started();
        assert!(high < highest, "{high:?}, {highest:?}");
        third.stop();
        self.is_empty();
    }

    /// Pauses a member for a long time, and checks that the two commands do not overlap.
    fn stop(&self, member: usize, may_revoke: bool) {
        let clock = Clock::system();
        let (mut first, mut second) = self.two();
        let (_, low) = first.wait_started();
        let server = &self.members.servers()[member];
        server.signal(Signal::STOP).unwrap();
        std::thread::sleep(LONG_PAUSE);
        let woke = clock.now();
        server.signal(Signal::CONT).unwrap();
        self.members.wait_until_stable().unwrap();
        // The first run either kept its lease or lost it in time.
        first.stop();
        let (entered, high) = second.wait_started();
        assert!(low < high, "{low:?}, {high:?}");
        let alone = first.last() < entered;
        // A resumed etcd leader may revoke leases that its successor renewed. This server bug excuses an
        // overlap only after the resume.
        assert!(
            alone || may_revoke && entered >= woke,
            "commands overlapped: the first ran until {:?}, the second from {entered:?}",
            first.last()
        );
        second.stop();
        self.is_empty();
    }

    fn is_empty(&self) {
        wait::until("no entry is left", || self.members.queue_len("x").is_ok_and(|count| count == 0));
    }
}

/// Defines the tests for one kind of server.
macro_rules! of {
    ($kind:ident, $store:ident, $may_revoke:literal) => {
        mod $store {
            use super::*;

            #[test]
            fn command_isolated_with_the_leader_dies_before_the_next_starts() {
                let Some(fixture) = or_skip(Fixture::start(ConsensusKind::$kind)) else { return };
                fixture.partition(fixture.members.leader().unwrap());
            }

            #[test]
            fn command_isolated_with_a_follower_dies_before_the_next_starts() {
                let Some(fixture) = or_skip(Fixture::start(ConsensusKind::$kind)) else { return };
                fixture.partition(fixture.follower());
            }

            #[test]
            fn commands_do_not_overlap_when_the_leader_is_paused() {
                let Some(fixture) = or_skip(Fixture::start(ConsensusKind::$kind)) else { return };
                fixture.stop(fixture.members.leader().unwrap(), $may_revoke);
            }

            #[test]
            fn commands_do_not_overlap_when_a_follower_is_paused() {
                let Some(fixture) = or_skip(Fixture::start(ConsensusKind::$kind)) else { return };
                fixture.stop(fixture.follower(), false);
            }
        }
    };
}

of!(Etcd, etcd, true);
of!(ZooKeeper, zookeeper, false);
