//! A common interface to etcd and ZooKeeper clusters, for injecting faults and checking for leaks.

use std::io;
use std::time::Duration;

use super::etcd::{self, Etcd, Members};
use super::net::Host;
use super::zookeeper::{self, Ensemble, ZooKeeper};
use super::{Server, StartError};
use crate::wait;

/// The time for the sessions of killed clients to expire. The longest, for requests without a claim, lasts 32 s.
pub const SESSION_EXPIRY: Duration = Duration::from_secs(36);

/// The kind of cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsensusKind {
    /// An ensemble of ZooKeeper.
    ZooKeeper,
    /// A cluster of etcd.
    Etcd,
}

/// A running cluster.
#[derive(Debug)]
pub enum Consensus {
    /// The members of an ensemble.
    ZooKeeper(Ensemble),
    /// The members of a cluster.
    Etcd(Members),
}

impl Consensus {
    /// Starts `count` members and waits until they serve.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or the cluster does not form.
    pub fn start(kind: ConsensusKind, count: usize) -> Result<Self, StartError> {
        Ok(match kind {
            ConsensusKind::ZooKeeper => Self::ZooKeeper(Ensemble::start(count, &ZooKeeper::default())?),
            ConsensusKind::Etcd => Self::Etcd(Members::start(count, &Etcd::default())?),
        })
    }

    /// Starts one server for clients that stand for those of many hosts.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn for_many_hosts(kind: ConsensusKind) -> Result<Self, StartError> {
        Ok(match kind {
            ConsensusKind::ZooKeeper => {
                Self::ZooKeeper(Ensemble::start(1, &ZooKeeper::default().for_many_hosts())?)
            }
            ConsensusKind::Etcd => Self::Etcd(Members::start(1, &Etcd::default())?),
        })
    }

    /// Starts one member on each host.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_on(kind: ConsensusKind, hosts: &[Host]) -> Result<Self, StartError> {
        Ok(match kind {
            ConsensusKind::ZooKeeper => Self::ZooKeeper(Ensemble::start_on(hosts, &ZooKeeper::default())?),
            ConsensusKind::Etcd => Self::Etcd(Members::start_on(hosts, &Etcd::default())?),
        })
    }

    /// Returns the store URL for `addresses`, with timeouts that suit these test servers.
    #[must_use]
    pub fn url_of(&self, addresses: &[String]) -> String {
        let server = &self.servers()[0];
        let all = addresses.join(",");
        match self {
            Self::ZooKeeper(_) => {
                format!("{}?timeout=500ms&tick={}ms", zookeeper::url_at(server, all), zookeeper::TICK)
            }
            Self::Etcd(_) => etcd::url_at(server, all) + "?timeout=500ms",
        }
    }

    /// Returns the store URL for all members.
    #[must_use]
    pub fn url(&self) -> String {
        let addresses: Vec<_> = self.servers().iter().map(|server| server.address().to_string()).collect();
        self.url_of(&addresses)
    }

    /// Returns the members.
    #[must_use]
    pub fn servers(&self) -> &[Server] {
        match self {
            Self::ZooKeeper(Ensemble { servers, .. }) | Self::Etcd(Members { servers, .. }) => servers,
        }
    }

    /// Returns the members, for killing and restarting them.
    pub fn servers_mut(&mut self) -> &mut [Server] {
        match self {
            Self::ZooKeeper(Ensemble { servers, .. }) | Self::Etcd(Members { servers, .. }) => servers,
        }
    }

    /// Returns the leader's index.
    ///
    /// # Errors
    ///
    /// Fails if there is no leader.
    pub fn leader(&self) -> io::Result<usize> {
        match self {
            Self::ZooKeeper(ensemble) => ensemble.leader(),
            Self::Etcd(members) => members.leader(),
        }
    }

    /// Waits for a leader other than `old` and returns its index.
    ///
    /// # Errors
    ///
    /// Fails if none is elected in time.
    pub fn leader_after(&self, old: usize) -> io::Result<usize> {
        let mut new = old;
        wait::try_until("another member leads", || {
            new = self.leader().unwrap_or(old);
            Ok(new != old)
        })?;
        Ok(new)
    }

    /// Waits until every member serves and they agree on a leader.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn wait_until_stable(&self) -> io::Result<()> {
        match self {
            Self::ZooKeeper(ensemble) => ensemble.wait_until_stable(),
            Self::Etcd(members) => members.wait_until_stable(),
        }
    }

    /// Returns the queue length of a lock, holders included. `name` must not need escaping.
    ///
    /// # Errors
    ///
    /// Fails if no leader responds.
    pub fn queue_len(&self, name: &str) -> io::Result<usize> {
        Ok(self.claims()?.iter().filter(|claim| claim.contains(&format!("/{name}/"))).count())
    }

    /// Lists all queue entries and all live client leases or sessions.
    ///
    /// # Errors
    ///
    /// Fails if no leader responds.
    pub fn leaked(&self) -> io::Result<Vec<String>> {
        let mut left = self.claims()?;
        left.extend(match self {
            Self::ZooKeeper(ensemble) => ensemble.sessions(ensemble.leader()?)?,
            Self::Etcd(members) => members.leases(members.leader()?)?,
        });
        Ok(left)
    }

    /// Lists the entries of all queues.
    ///
    /// # Errors
    ///
    /// Fails if no leader responds.
    pub fn claims(&self) -> io::Result<Vec<String>> {
        match self {
            Self::ZooKeeper(ensemble) => ensemble.ephemerals(ensemble.leader()?),
            Self::Etcd(members) => members.queue_keys(members.leader()?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::or_skip;
    use super::*;

    #[test]
    fn etcd_leaks_are_listed_until_revoked() {
        let Some(cluster) = or_skip(Consensus::start(ConsensusKind::Etcd, 1)) else { return };
        let Consensus::Etcd(members) = &cluster else { unreachable!() };
        members.query(0, "/v3/lease/grant", r#"{"ID":"77","TTL":"5"}"#).unwrap();
        // "lock/x/4d", the key format of `etcdctl lock`.
        members.query(0, "/v3/kv/put", r#"{"key":"bG9jay94LzRk","value":"","lease":"77"}"#).unwrap();
        assert_eq!((cluster.queue_len("x").unwrap(), cluster.queue_len("y").unwrap()), (1, 0));
        assert_eq!(cluster.leaked().unwrap(), ["lock/x/4d", "lease 77 of 5 s"]);
        members.revoke_all(0).unwrap();
        assert_eq!(cluster.leaked().unwrap(), [""; 0]);
        for _ in 0..2 {
            members.compact(0).unwrap();
        }
    }
}
