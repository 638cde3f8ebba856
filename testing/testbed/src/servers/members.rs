//! Clusters that elect a leader, started locally or on the hosts of a test network.

use std::io;
use std::marker::PhantomData;
use std::net::Ipv4Addr;

use super::net::Host;
use super::{Server, StartError, addresses, start_all};
use crate::wait;

/// How to configure a cluster of one kind of server and find its leader.
pub trait Kind: Clone + Send + Sized {
    /// Returns the store URL for the comma-separated `addresses`, with the login that `server` demands.
    fn url_at(server: &Server, addresses: &str) -> String;

    /// Returns the configurations of `count` members, with reserved ports and one of `hosts` each, if given.
    ///
    /// # Errors
    ///
    /// Fails if no port is free.
    fn members(&self, count: usize, hosts: &[Host]) -> io::Result<Vec<Self>>;

    /// Starts one member and waits until it serves.
    ///
    /// # Errors
    ///
    /// Fails if it is not installed or does not serve in time.
    fn start(self) -> Result<Server, StartError>;

    /// Returns the leader's index, if the reachable members agree on one.
    fn leader(members: &Members<Self>) -> Option<usize>;

    /// Whether every member serves, and one of them leads.
    fn is_settled(members: &Members<Self>) -> bool;
}

/// The members of a cluster or ensemble.
#[derive(Debug)]
pub struct Members<K> {
    /// The members, which tests may signal or kill directly.
    pub servers: Vec<Server>,
    hosts: Vec<Host>,
    kind: PhantomData<K>,
}

impl<K: Kind> Members<K> {
    /// Starts `count` members configured as `like` and waits until they serve.
    ///
    /// # Errors
    ///
    /// Fails if the server is not installed or the cluster does not form.
    pub fn start(count: usize, config: &K) -> Result<Self, StartError> {
        Self::on_hosts(count, &[], config)
    }

    /// Starts a member on each of these hosts.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_on(hosts: &[Host], config: &K) -> Result<Self, StartError> {
        Self::on_hosts(hosts.len(), hosts, config)
    }

    fn on_hosts(count: usize, hosts: &[Host], config: &K) -> Result<Self, StartError> {
        let servers = start_all(config.members(count, hosts)?, K::start)?;
        Ok(Self { servers, hosts: hosts.to_owned(), kind: PhantomData })
    }

    /// Returns the store URL with `more` appended, such as `?timeout=500ms`.
    #[must_use]
    pub fn url(&self, more: &str) -> String {
        K::url_at(&self.servers[0], &addresses(&self.servers)) + more
    }

    /// Returns the leader's index.
    ///
    /// # Errors
    ///
    /// Fails if the reachable members agree on no leader.
    pub fn leader(&self) -> io::Result<usize> {
        K::leader(self).ok_or_else(|| io::Error::other("no member leads"))
    }

    /// Returns the followers' indices.
    ///
    /// # Errors
    ///
    /// As [`leader`](Self::leader).
    pub fn followers(&self) -> io::Result<Vec<usize>> {
        let leader = self.leader()?;
        Ok((0..self.servers.len()).filter(|member| *member != leader).collect())
    }

    /// Waits until every member serves and they agree on a leader.
    ///
    /// # Errors
    ///
    /// Fails if that takes too long.
    pub fn wait_until_stable(&self) -> io::Result<()> {
        wait::try_until("all members serve, and one leads", || Ok(K::is_settled(self)))
    }

    /// Returns the member's host, or `None` if it runs locally.
    pub(super) fn host(&self, member: usize) -> Option<&Host> {
        self.hosts.get(member)
    }
}

/// Returns the address at which peers reach a member.
pub(super) fn ip_of(hosts: &[Host], member: usize) -> Ipv4Addr {
    Host::ip(hosts.get(member))
}

#[cfg(test)]
mod tests {
    use super::super::etcd::Etcd;
    use super::super::net::Net;
    use super::super::or_skip;
    use super::super::zookeeper::ZooKeeper;
    use super::*;

    fn check_leader_killed<K: Kind>(config: &K) {
        let Some(mut three) = or_skip(Members::start(3, config)) else { return };
        three.wait_until_stable().unwrap();
        let old = three.leader().unwrap();
        three.servers[old].kill();
        wait::try_until("another member leads", || Ok(three.leader().is_ok_and(|leader| leader != old)))
            .unwrap();
        three.servers[old].restart().unwrap();
        three.wait_until_stable().unwrap();
        assert_eq!(three.followers().unwrap().len(), 2);
    }

    #[test]
    fn etcd_elects_another_leader_when_one_dies() {
        check_leader_killed(&Etcd::default());
    }

    #[test]
    fn zookeeper_elects_another_leader_when_one_dies() {
        check_leader_killed(&ZooKeeper::default());
    }

    /// `leads` tells whether a member says that it leads.
    fn check_leader_partitioned<K: Kind>(config: &K, leads: impl Fn(&Members<K>, usize) -> bool) {
        let Some(net) = or_skip(Net::start(3)) else { return };
        let Some(three) = or_skip(Members::start_on(&net.hosts, config)) else { return };
        three.wait_until_stable().unwrap();
        let old = three.leader().unwrap();
        let others = net.all_except(&[old]);
        net.cut(&[old], &others).unwrap();
        wait::try_until("another member leads", || Ok(others.iter().any(|member| leads(&three, *member))))
            .unwrap();
        net.heal().unwrap();
        three.wait_until_stable().unwrap();
    }

    #[test]
    fn etcd_elects_another_leader_when_one_is_cut_off() {
        check_leader_partitioned(&Etcd::default(), |three, member| {
            three.leader().is_ok_and(|it| it == member)
        });
    }

    #[test]
    fn zookeeper_elects_another_leader_when_one_is_cut_off() {
        check_leader_partitioned(&ZooKeeper::default(), Members::<ZooKeeper>::reports_leader);
    }
}
