//! Redis in production: one server, Sentinel, Cluster and Redlock.

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;

use leasehold_testbed::wait;

use super::{
    Deployment, Exhaustible, Failure, Limited, PASSWORD, Redundant, Returning, Role, Switchable,
    addresses_of, fail_process, proxies_for, restart_dead,
};
use crate::BoxError;
use crate::faults::proxy::Proxy;
use crate::servers::cluster::{self, ClusterConfig};
use crate::servers::nodes::Nodes;
use crate::servers::redis::{self, bulk_reply, check_reply, ok, query};
use crate::servers::sentinel::{NAME, SentinelConfig, SentinelDeployment};
use crate::servers::{Server, StartError};

/// When a silent master is replaced. With Sentinel's default of 30 s, there is no master for a whole TTL.
const DOWN_AFTER: Duration = Duration::from_secs(5);

/// One server.
#[derive(Debug)]
pub struct Redis([Server; 1]);

/// A master, two replicas and three sentinels.
#[derive(Debug)]
pub struct Sentinel(SentinelDeployment);

/// Three masters with one replica each.
#[derive(Debug)]
pub struct Cluster(cluster::Cluster);

/// Three independent servers.
#[derive(Debug)]
pub struct Redlock(Nodes);

impl Redis {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or does not start.
    pub fn start() -> Result<Self, StartError> {
        with_user(Self([redis::Redis::default().start()?]))
    }
}

impl Sentinel {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or the deployment does not settle.
    pub fn start() -> Result<Self, StartError> {
        let config = SentinelConfig { down_after: DOWN_AFTER, ..SentinelConfig::default() };
        with_user(Self(SentinelDeployment::start(&config)?))
    }
}

impl Cluster {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or the cluster does not form.
    pub fn start() -> Result<Self, StartError> {
        let config = ClusterConfig { node_timeout: DOWN_AFTER, ..ClusterConfig::default() };
        with_user(Self(cluster::Cluster::start(&config)?))
    }
}

impl Redlock {
    /// Starts it.
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or does not start.
    pub fn start() -> Result<Self, StartError> {
        with_user(Self(Nodes::start(3, &redis::Redis::default())?))
    }
}

impl Deployment for Redis {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(&self.0)
    }

    fn url(&self, addresses: &str) -> String {
        format!("redis://locks@{addresses}")
    }

    fn behind_dead_address(&self, _dead: SocketAddr) -> Vec<SocketAddr> {
        self.addresses()
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        set_password(&self.0, password)
    }
}

impl Deployment for Sentinel {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(&self.0.sentinels)
    }

    fn url(&self, addresses: &str) -> String {
        format!("redis+sentinel://locks@{addresses}/{NAME}?{}", self.0.password_option().unwrap_or_default())
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        set_password(&self.0.servers, password)
    }

    fn behind_proxies(&self) -> io::Result<(Vec<Proxy>, Vec<SocketAddr>)> {
        let master = Proxy::start(self.0.servers[0].address(), 0)?;
        let ip = master.address().ip().to_string();
        let port = master.address().port().to_string();
        // Remove it everywhere first, or a sentinel would learn the old address from the others. The sentinels'
        // own connections go silent too, which must not start a failover.
        for command in [
            &["SENTINEL", "REMOVE", NAME][..],
            &["SENTINEL", "MONITOR", NAME, &ip, &port, "2"],
            &["SENTINEL", "SET", NAME, "auth-pass", redis::PASSWORD, "down-after-milliseconds", "600000"],
        ] {
            self.0.sentinels.iter().try_for_each(|sentinel| ok(sentinel, command))?;
        }
        let mut proxies = proxies_for(self.addresses())?;
        let addresses = proxies.iter().map(Proxy::address).collect();
        proxies.push(master);
        Ok((proxies, addresses))
    }
}

impl Deployment for Cluster {
    fn addresses(&self) -> Vec<SocketAddr> {
        // Two masters and a replica.
        addresses_of(&self.0.servers[1..4])
    }

    fn url(&self, addresses: &str) -> String {
        format!("redis+cluster://locks@{addresses}")
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        set_password(&self.0.servers, password)
    }

    fn behind_proxies(&self) -> io::Result<(Vec<Proxy>, Vec<SocketAddr>)> {
        let proxies = proxies_for(addresses_of(&self.0.servers[..3]))?;
        for (server, proxy) in self.0.servers.iter().zip(&proxies) {
            ok(server, &["CONFIG", "SET", "cluster-announce-port", &proxy.address().port().to_string()])?;
        }
        wait::try_until("all nodes announce the proxies", || {
            let nodes = self.0.servers.iter().map(|server| bulk_reply(server, &["CLUSTER", "NODES"]));
            let nodes = nodes.collect::<io::Result<Vec<_>>>()?;
            let is_known =
                |proxy: &Proxy| nodes.iter().all(|it| it.contains(&format!("{}@", proxy.address())));
            Ok(proxies.iter().all(is_known))
        })?;
        let addresses = proxies.iter().map(Proxy::address).collect();
        Ok((proxies, addresses))
    }
}

impl Deployment for Redlock {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(&self.0.servers)
    }

    fn url(&self, addresses: &str) -> String {
        // New servers would otherwise grant nothing for ten minutes.
        format!("redlock+redis://locks@{addresses}?restart_delay=0s")
    }

    fn option_for_slow_server(&self) -> Option<&'static str> {
        Some("node_timeout=3s")
    }

    fn set_password(&mut self, password: &str) -> io::Result<()> {
        set_password(&self.0.servers, password)
    }
}

impl Redundant for Sentinel {
    /// A host fails, with its server and its sentinel.
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        let host = usize::from(role == Role::Member);
        (1..3).try_for_each(|replica| wait_for_replica(&self.0.servers[0], &self.0.servers[replica]))?;
        fail_process(&mut self.0.sentinels[host], failure)?;
        fail_process(&mut self.0.servers[host], failure)?;
        match role {
            Role::Member => Ok(()),
            Role::Leader => self.0.master_after(host).map(drop),
        }
    }
}

impl Redundant for Cluster {
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        let servers = &mut self.0.servers;
        if role == Role::Member {
            return fail_process(&mut servers[3], failure);
        }
        wait_for_replica(&servers[1], &servers[4])?;
        fail_process(&mut servers[1], failure)?;
        wait::try_until("the replica has taken over", || {
            let mut is_served = bulk_reply(&servers[4], &["INFO", "replication"])?.contains("role:master");
            for server in servers.iter().filter(|server| server.is_awake()) {
                is_served &= bulk_reply(server, &["CLUSTER", "INFO"])?.contains("cluster_state:ok");
            }
            Ok(is_served)
        })
    }
}

impl Redundant for Redlock {
    fn fail(&mut self, _role: Role, failure: Failure) -> io::Result<()> {
        fail_process(&mut self.0.servers[0], failure)
    }
}

impl Switchable for Sentinel {
    fn switch_over(&mut self) -> io::Result<()> {
        let old = self.0.master()?;
        for replica in self.0.replicas()? {
            wait_for_replica(&self.0.servers[old], &self.0.servers[replica])?;
        }
        self.0.fail_over(old)?;
        self.0.wait_until_stable()
    }
}

impl Switchable for Cluster {
    /// Each replica takes over from its master.
    fn switch_over(&mut self) -> io::Result<()> {
        (3..self.0.servers.len()).try_for_each(|replica| self.0.fail_over(replica, None))?;
        self.0.wait_until_stable()
    }
}

impl Returning for Sentinel {
    fn lose_primary(&mut self) -> io::Result<()> {
        self.fail(Role::Leader, Failure::Refusing)
    }

    /// Its sentinel returns too, and still names it as the master.
    fn bring_back(&mut self) -> Result<(), StartError> {
        restart_dead(&mut self.0.servers)?;
        set_password(&self.0.servers[..1], PASSWORD)?;
        restart_dead(&mut self.0.sentinels)
    }
}

impl Returning for Cluster {
    fn lose_primary(&mut self) -> io::Result<()> {
        self.fail(Role::Leader, Failure::Refusing)
    }

    fn bring_back(&mut self) -> Result<(), StartError> {
        restart_dead(&mut self.0.servers)?;
        Ok(set_password(&self.0.servers[1..2], PASSWORD)?)
    }
}

impl Exhaustible for Redis {
    fn exhaust(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0, "1")
    }

    fn make_room(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0, "0")
    }
}

impl Exhaustible for Sentinel {
    fn exhaust(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "1")
    }

    fn make_room(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "0")
    }
}

impl Exhaustible for Cluster {
    fn exhaust(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "1")
    }

    fn make_room(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "0")
    }
}

impl Exhaustible for Redlock {
    fn exhaust(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "1")
    }

    fn make_room(&mut self) -> io::Result<()> {
        set_memory_limit(&self.0.servers, "0")
    }
}

#[async_trait(?Send)]
impl Limited for Redis {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        fill(&self.0)
    }
}

#[async_trait(?Send)]
impl Limited for Cluster {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        fill(&self.0.servers)
    }
}

#[async_trait(?Send)]
impl Limited for Redlock {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        fill(&self.0.servers)
    }
}

fn with_user<D: Deployment>(mut deployment: D) -> Result<D, StartError> {
    deployment.set_password(PASSWORD)?;
    Ok(deployment)
}

fn set_password(servers: &[Server], password: &str) -> io::Result<()> {
    let password = format!(">{password}");
    for server in servers {
        ok(server, &["ACL", "SETUSER", "locks", "on", "resetpass", &password, "~*", "&*", "+@all"])?;
        check_reply(&query(server, &["CLIENT", "KILL", "USER", "locks"])?)?;
    }
    Ok(())
}

/// Sets `maxmemory` in bytes. Zero means no limit.
fn set_memory_limit(servers: &[Server], bytes: &str) -> io::Result<()> {
    servers.iter().try_for_each(|server| ok(server, &["CONFIG", "SET", "maxmemory", bytes]))
}

/// Waits until a replica has what its master has now. A failover may lose anything else.
fn wait_for_replica(master: &Server, replica: &Server) -> io::Result<()> {
    let offset = |server| -> io::Result<u64> {
        let info = bulk_reply(server, &["INFO", "replication"])?;
        let offset = info.lines().find_map(|line| line.strip_prefix("master_repl_offset:")?.parse().ok());
        offset.ok_or_else(|| io::Error::other(info))
    };
    let written = offset(master)?;
    wait::try_until("the replica has caught up", || Ok(offset(replica)? >= written))
}

/// Lowers the limit, because the default of 10,000 connections exceeds the usual limit of open files. Open connections
/// stay.
fn fill(servers: &[Server]) -> Result<Box<dyn Any>, BoxError> {
    for server in servers {
        ok(server, &["CONFIG", "SET", "maxclients", "1"])?;
        if query(server, &["PING"]).is_ok_and(|reply| reply.starts_with('+')) {
            return Err("the server still accepts connections".into());
        }
    }
    Ok(Box::new(()))
}
