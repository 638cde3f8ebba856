//! Chaos tests with network partitions between servers and clients.

use std::sync::Arc;
use std::time::Duration;

use leasehold_conformance::Check;
use leasehold_core::Clock;

use super::catalog::Kind;
use super::cluster::leaked_in_cluster;
use super::consensus::leaked_in_consensus;
use super::environment::{Environment, FaultLog, FaultWindow, leaked, sleep_measured};
use crate::servers::StartError;
use crate::servers::cluster::{self, Cluster};
use crate::servers::consensus::Consensus;
use crate::servers::net::{Host, Net};
use crate::servers::nodes::Nodes;
use crate::servers::redis::Redis;
use crate::servers::sentinel::{self, SentinelDeployment};
use leasehold_witness::Worker;

/// The servers' failure detection timeout.
const FAILURE_TIMEOUT: Duration = Duration::from_millis(700);
/// The number of client hosts.
const CLIENT_HOSTS: usize = 4;

/// Give up after this many partitions that no client noticed: that is no longer chance.
const MAX_UNNOTICED: usize = 8;

/// The servers, which run on the first hosts.
#[derive(Debug)]
enum Servers {
    Quorum(Nodes),
    Sentinel(SentinelDeployment),
    Cluster(Cluster),
    Consensus(Consensus),
}

/// The environment of a partition chaos test.
#[derive(Debug)]
pub(super) struct PartitionEnv {
    // Declared first, so that the servers are dropped before their network.
    servers: Servers,
    /// The URL's query string.
    query: &'static str,
    /// The number of server hosts.
    nodes: usize,
    ttl: Duration,
    net: Net,
    rng: fastrand::Rng,
}

impl PartitionEnv {
    pub(super) fn open(kind: Kind, ttl: Duration, seed: u64) -> Result<Self, StartError> {
        let nodes = match kind {
            Kind::Quorum => 5,
            Kind::Sentinel { .. } | Kind::Consensus(_) => 3,
            Kind::Cluster { .. } => 6,
        };
        let net = Net::start(nodes + CLIENT_HOSTS)?;
        let hosts = net.hosts[..nodes].to_vec();
        let servers = match kind {
            Kind::Quorum => Servers::Quorum(Nodes::start_on(&hosts, &Redis::default())?),
            Kind::Sentinel { .. } => {
                let config = sentinel::SentinelConfig {
                    down_after: FAILURE_TIMEOUT,
                    hosts,
                    ..sentinel::SentinelConfig::default()
                };
                Servers::Sentinel(SentinelDeployment::start(&config)?)
            }
            Kind::Cluster { .. } => {
                let config = cluster::ClusterConfig {
                    node_timeout: FAILURE_TIMEOUT,
                    hosts,
                    ..cluster::ClusterConfig::default()
                };
                Servers::Cluster(Cluster::start(&config)?)
            }
            Kind::Consensus(kind) => Servers::Consensus(Consensus::start_on(kind, &hosts)?),
        };
        let query = match kind {
            Kind::Consensus(_) => "",
            Kind::Quorum => "?restart_delay=0s&node_timeout=250ms",
            Kind::Sentinel { all: true } => "?timeout=250ms&min_replicas=2",
            Kind::Cluster { all: true } => "?timeout=250ms&min_replicas=1",
            Kind::Sentinel { all: false } | Kind::Cluster { all: false } => "?timeout=250ms",
        };
        Ok(Self { servers, query, nodes, ttl, net, rng: fastrand::Rng::with_seed(seed) })
    }

    /// Waits until the servers agree on their roles.
    fn settled(&self) -> Check {
        match &self.servers {
            Servers::Quorum(_) => Ok(()),
            Servers::Sentinel(deployment) => Ok(deployment.wait_until_stable()?),
            Servers::Cluster(cluster) => Ok(cluster.wait_until_stable()?),
            Servers::Consensus(members) => Ok(members.wait_until_stable()?),
        }
    }

    /// Picks a random non-empty proper subset of the `count` hosts starting at `from`.
    fn pick_hosts(&mut self, from: usize, count: usize) -> Vec<usize> {
        let mut all: Vec<usize> = (from..from + count).collect();
        self.rng.shuffle(&mut all);
        all.truncate(self.rng.usize(1..count));
        all
    }

    fn cut(&mut self) -> Check {
        let mut nodes = self.pick_hosts(0, self.nodes);
        let client_hosts = self.pick_hosts(self.nodes, CLIENT_HOSTS);
        match self.rng.u8(..5) {
            // Split the servers into two groups, each with clients.
            0 | 1 => {
                nodes.extend(client_hosts);
                self.net.cut(&nodes, &self.net.all_except(&nodes))?;
            }
            // Replies are lost, requests are not.
            2 => self.net.cut_from(&nodes, &client_hosts)?,
            // Requests are lost, but replies still arrive.
            3 => self.net.cut_from(&client_hosts, &nodes)?,
            // Isolate some clients.
            _ => self.net.cut(&client_hosts, &self.net.all_except(&client_hosts))?,
        }
        Ok(())
    }
}

impl Environment for PartitionEnv {
    fn url(&self, _number: usize) -> String {
        match &self.servers {
            Servers::Quorum(nodes) => nodes.url(self.query),
            Servers::Sentinel(deployment) => deployment.url(self.query),
            Servers::Cluster(cluster) => cluster.url(self.query),
            Servers::Consensus(members) => members.url(),
        }
    }

    fn client_host(&self, number: usize) -> Option<Host> {
        Some(self.net.hosts[self.nodes + number % CLIENT_HOSTS].clone())
    }

    fn inject(&mut self, clock: &Clock, duration: Duration, workers: &[Arc<Worker>]) -> Check<FaultLog> {
        let mut injected = FaultLog::default();
        sleep_measured(clock, self.ttl / 2, &mut injected);
        let end = clock.now().after(duration);
        // A partition may affect no client, and settling can outlast a short run, so continue until one is
        // noticed.
        let noticed = || workers.iter().any(|worker| worker.recorder.endangered() > 0);
        while clock.now() < end || (!noticed() && injected.windows.len() < MAX_UNNOTICED) {
            let from = clock.now();
            self.cut()?;
            // Usually long enough for isolated holders to lose their leases and for a failover.
            let max = if matches!(self.servers, Servers::Quorum(_)) { 2.5 } else { 4.0 };
            let length = self.ttl.mul_f64(0.3 + (max - 0.3) * self.rng.f64());
            sleep_measured(clock, length, &mut injected);
            self.net.heal()?;
            injected.windows.push(FaultWindow { from, to: clock.now() });
            self.settled()?;
            let quiet_time = self.ttl.mul_f64(0.3 + 0.9 * self.rng.f64());
            sleep_measured(clock, quiet_time, &mut injected);
        }
        injected.endangered = workers.iter().map(|worker| worker.recorder.endangered()).sum();
        Ok(injected)
    }

    fn leaked(&self) -> Check<Vec<String>> {
        match &self.servers {
            Servers::Quorum(nodes) => leaked(|key| Ok(nodes.count_with_key(key) > 0)),
            Servers::Sentinel(deployment) => {
                let master = deployment.master()?;
                leaked(|key| Ok(deployment.has_key(master, key)))
            }
            Servers::Cluster(cluster) => leaked_in_cluster(cluster),
            Servers::Consensus(members) => leaked_in_consensus(members, self.ttl),
        }
    }
}
