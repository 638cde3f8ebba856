//! Chaos tests with network partitions between servers and clients.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;

use super::consensus::none_left;
use super::catalog::Kind;
use super::cluster::left_in;
use super::environment::{Staged, Stroke, Struck, left, rest};
use crate::servers::NoServer;
use crate::servers::cluster::{self, Cluster};
use crate::servers::consensus::Elected;
use crate::servers::net::{Host, Net};
use crate::servers::nodes::Nodes;
use crate::servers::redis::Redis;
use crate::servers::sentinel::{self, Watched};
use leasehold_witness::Fighter;

/// The servers' failure detection timeout.
const NOTICED: Duration = Duration::from_millis(700);
/// The number of client hosts.
const HOMES: usize = 4;

/// Give up after this many partitions that no client noticed: that is no longer chance.
const MOST_UNNOTICED: usize = 8;

/// The servers, which run on the first hosts.
#[derive(Debug)]
enum Servers {
    Quorum(Nodes),
    Sentinel(Watched),
    Cluster(Cluster),
    Elected(Elected),
}

/// The environment of a partition chaos test.
#[derive(Debug)]
pub(super) struct Split {
    // Declared first, so that the servers are dropped before their network.
    servers: Servers,
    /// The URL's query string.
    more: &'static str,
    /// The number of server hosts.
    nodes: usize,
    ttl: Duration,
    net: Net,
    dice: fastrand::Rng,
}

impl Split {
    pub(super) fn open(kind: Kind, ttl: Duration, seed: u64) -> Result<Self, NoServer> {
        let nodes = match kind {
            Kind::Quorum => 5,
            Kind::Sentinel { .. } | Kind::Elected(_) => 3,
            Kind::Cluster { .. } => 6,
        };
        let net = Net::start(nodes + HOMES)?;
        let hosts = net.hosts[..nodes].to_vec();
        let servers = match kind {
            Kind::Quorum => Servers::Quorum(Nodes::on(&hosts, &Redis::default())?),
            Kind::Sentinel { .. } => {
                let shape = sentinel::Shape { down_after: NOTICED, hosts, ..sentinel::Shape::default() };
                Servers::Sentinel(Watched::start(&shape)?)
            }
            Kind::Cluster { .. } => {
                let shape = cluster::Shape { node_timeout: NOTICED, hosts, ..cluster::Shape::default() };
                Servers::Cluster(Cluster::start(&shape)?)
            }
            Kind::Elected(maker) => Servers::Elected(Elected::on(maker, &hosts)?),
        };
        let more = match kind {
            Kind::Elected(_) => "",
            Kind::Quorum => "?restart_delay=0s&node_timeout=250ms",
            Kind::Sentinel { all: true } => "?timeout=250ms&min_replicas=2",
            Kind::Cluster { all: true } => "?timeout=250ms&min_replicas=1",
            Kind::Sentinel { all: false } | Kind::Cluster { all: false } => "?timeout=250ms",
        };
        Ok(Self { servers, more, nodes, ttl, net, dice: fastrand::Rng::with_seed(seed) })
    }

    /// Waits until the servers agree on their roles.
    fn settled(&self) -> Check {
        match &self.servers {
            Servers::Quorum(_) => Ok(()),
            Servers::Sentinel(watched) => Ok(watched.settled()?),
            Servers::Cluster(cluster) => Ok(cluster.settled()?),
            Servers::Elected(members) => Ok(members.settled()?),
        }
    }

    /// Picks a random non-empty proper subset of the `count` hosts starting at `from`.
    fn some(&mut self, from: usize, count: usize) -> Vec<usize> {
        let mut all: Vec<usize> = (from..from + count).collect();
        self.dice.shuffle(&mut all);
        all.truncate(self.dice.usize(1..count));
        all
    }

    fn cut(&mut self) -> Check {
        let (mut nodes, homes) = (self.some(0, self.nodes), self.some(self.nodes, HOMES));
        match self.dice.u8(..5) {
            // Split the servers into two groups, each with clients.
            0 | 1 => {
                nodes.extend(homes);
                self.net.cut(&nodes, &self.net.but(&nodes))?;
            }
            // Replies are lost, requests are not.
            2 => self.net.cut_from(&nodes, &homes)?,
            // Requests are lost, but replies still arrive.
            3 => self.net.cut_from(&homes, &nodes)?,
            // Isolate some clients.
            _ => self.net.cut(&homes, &self.net.but(&homes))?,
        }
        Ok(())
    }
}

impl Staged for Split {
    fn url(&self, _number: usize) -> String {
        match &self.servers {
            Servers::Quorum(nodes) => nodes.url(self.more),
            Servers::Sentinel(watched) => watched.url(self.more),
            Servers::Cluster(cluster) => cluster.url(self.more),
            Servers::Elected(members) => members.url(),
        }
    }

    fn home(&self, number: usize) -> Option<Host> {
        Some(self.net.hosts[self.nodes + number % HOMES].clone())
    }

    fn strike(&mut self, clock: &Clock, lasting: Duration, fighters: &[Arc<Fighter>]) -> Check<Struck> {
        let mut struck = Struck::default();
        rest(clock, self.ttl / 2, &mut struck);
        let end = clock.now().after(lasting);
        // A partition may affect no client, and settling can outlast a short run, so continue until one is
        // noticed.
        let noticed = || fighters.iter().any(|fighter| fighter.pen.endangered() > 0);
        while clock.now() < end || (!noticed() && struck.strokes.len() < MOST_UNNOTICED) {
            let from = clock.now();
            self.cut()?;
            // Usually long enough for isolated holders to lose their leases and for a failover.
            let most = if matches!(self.servers, Servers::Quorum(_)) { 2.5 } else { 4.0 };
            let lasts = self.ttl.mul_f64(0.3 + (most - 0.3) * self.dice.f64());
            rest(clock, lasts, &mut struck);
            self.net.heal()?;
            struck.strokes.push(Stroke { from, to: clock.now() });
            self.settled()?;
            let calm = self.ttl.mul_f64(0.3 + 0.9 * self.dice.f64());
            rest(clock, calm, &mut struck);
        }
        struck.endangered = fighters.iter().map(|fighter| fighter.pen.endangered()).sum();
        Ok(struck)
    }

    fn left(&self) -> Check<Vec<String>> {
        match &self.servers {
            Servers::Quorum(nodes) => left(|key| Ok(nodes.having(key) > 0)),
            Servers::Sentinel(watched) => {
                let master = watched.master()?;
                left(|key| Ok(watched.has(master, key)))
            }
            Servers::Cluster(cluster) => left_in(cluster),
            Servers::Elected(members) => none_left(members, self.ttl),
        }
    }
}
