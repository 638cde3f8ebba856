//! etcd and ZooKeeper in production.

use std::any::Any;
use std::io::{self, Seek as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use async_trait::async_trait;
use leasehold_testbed::wait;
use rustix::process::Signal;
use tempfile::NamedTempFile;
use zookeeper_client::{Acls, Client, CreateMode, Error, SaslOptions};

use super::{
    Deployment, Exhaustible, Failure, Limited, PASSWORD, Redundant, Role, Switchable, addresses_of,
    fail_process,
};
use crate::BoxError;
use crate::servers::consensus::Consensus;
use crate::servers::members::{Kind, Members};
use crate::servers::net::Net;
use crate::servers::{StartError, etcd, require, stdout_of, zookeeper};

/// ZooKeeper's default `maxClientCnxns`.
const MAX_CONNECTIONS: usize = 60;
/// The node that holds the quota of the default root.
const QUOTA: &str = "/zookeeper/quota/leasehold";
const AUTH: &str = "org.apache.zookeeper.server.auth";

/// An etcd cluster.
#[derive(Debug)]
pub struct Etcd {
    // Declared first, so that the servers are dropped before the network.
    members: Consensus,
    net: Option<Net>,
}

/// A ZooKeeper ensemble that demands SASL.
#[derive(Debug)]
pub struct ZooKeeper {
    members: Consensus,
    net: Option<Net>,
    /// The servers' JAAS configuration, which they read when they start.
    users: NamedTempFile,
}

impl Etcd {
    /// Starts `count` members. If they are `isolable`, each is on its own host, and the calling thread moves to another.
    ///
    /// # Errors
    ///
    /// Fails if etcd is not installed or the cluster does not form.
    pub fn start(count: usize, isolable: bool) -> Result<Self, StartError> {
        require("etcdctl")?;
        // These users have etcd's default cost of a login, and the least permissions.
        let config = etcd::Etcd::default().without_login().arg("--bcrypt-cost=10");
        let (members, net) = start(count, isolable, &config)?;
        for (path, body) in [
            ("user/add", r#"{"name":"root","password":"root-secret"}"#),
            ("user/add", &format!(r#"{{"name":"locks","password":"{PASSWORD}"}}"#)),
            ("role/add", r#"{"name":"root"}"#),
            ("role/add", r#"{"name":"locks"}"#),
            // The keys from "lock/" to "lock0".
            (
                "role/grant",
                r#"{"name":"locks","perm":{"permType":2,"key":"bG9jay8=","range_end":"bG9jazA="}}"#,
            ),
            ("user/grant", r#"{"user":"root","role":"root"}"#),
            ("user/grant", r#"{"user":"locks","role":"locks"}"#),
            ("enable", "{}"),
        ] {
            members.query(0, &format!("/v3/auth/{path}"), body)?;
        }
        Ok(Self { members: Consensus::Etcd(members), net })
    }

    fn cluster(&self) -> io::Result<&etcd::Members> {
        match &self.members {
            Consensus::Etcd(members) => Ok(members),
            Consensus::ZooKeeper(_) => Err(io::Error::other("this is not etcd")),
        }
    }
}

impl ZooKeeper {
    /// Starts `count` servers. If they are `isolable`, each is on its own host, and the calling thread moves to another.
    ///
    /// # Errors
    ///
    /// Fails if ZooKeeper is not installed or the ensemble does not form.
    pub fn start(count: usize, isolable: bool) -> Result<Self, StartError> {
        Self::start_with(count, isolable, zookeeper::ZooKeeper::default())
    }

    /// Starts three servers, of which only the first allows sessions of two minutes. The others have the default limit.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_with_other_limits() -> Result<Self, StartError> {
        Self::start_with(
            3,
            false,
            zookeeper::ZooKeeper::default().first_member_line("maxSessionTimeout=120000"),
        )
    }

    fn start_with(count: usize, isolable: bool, config: zookeeper::ZooKeeper) -> Result<Self, StartError> {
        let users = NamedTempFile::new()?;
        write_users(&users, PASSWORD)?;
        // The values of `zoo_sample.cfg`, and a login whose password can be changed.
        let config = config
            .without_login()
            .line("tickTime=2000")
            .line("initLimit=10")
            .line("syncLimit=5")
            .line(format!("authProvider.sasl={AUTH}.SASLAuthenticationProvider"))
            .property(format!("java.security.auth.login.config={}", users.path().display()))
            .property("zookeeper.sessionRequireClientSASLAuth=true")
            .property("zookeeper.enforceQuota=true")
            // The connections that fill the server have no session.
            .property("zookeeper.nio.sessionlessCnxnTimeout=600000");
        let (members, net) = start(count, isolable, &config)?;
        Ok(Self { members: Consensus::ZooKeeper(members), net, users })
    }

    /// Sets the most nodes that the store may have, as `setquota -N` does. A negative number means no limit.
    fn set_quota(&self, nodes: i32) -> io::Result<()> {
        let limits = format!("count=-1,bytes=-1=;countHardLimit={nodes}");
        let address = self.addresses()[0].to_string();
        let write = async {
            let connector = Client::connector().with_sasl(SaslOptions::digest_md5("locks", PASSWORD));
            let client = connector.connect(&address).await?;
            let options = CreateMode::Persistent.with_acls(Acls::anyone_all());
            for (node, data) in
                [("", ""), ("/zookeeper_limits", limits.as_str()), ("/zookeeper_stats", "count=0,bytes=0")]
            {
                match client.create(&format!("{QUOTA}{node}"), data.as_bytes(), &options).await {
                    Ok(_) | Err(Error::NodeExists) => {}
                    Err(error) => return Err(error),
                }
            }
            client.set_data(&format!("{QUOTA}/zookeeper_limits"), limits.as_bytes(), None).await.map(drop)
        };
        // The caller's thread runs a runtime already.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let written = std::thread::scope(|scope| scope.spawn(move || runtime.block_on(write)).join());
        written.map_err(|_| io::Error::other("the client panicked"))?.map_err(io::Error::other)
    }
}

impl Deployment for Etcd {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(self.members.servers())
    }

    fn url(&self, addresses: &str) -> String {
        format!("etcd://locks@{addresses}")
    }

    /// Setting a password invalidates the user's tokens.
    fn set_password(&mut self, password: &str) -> io::Result<()> {
        let mut input = tempfile::tempfile()?;
        writeln!(input, "{password}")?;
        input.rewind()?;
        let mut etcdctl = Command::new(require("etcdctl").map_err(io::Error::other)?);
        etcdctl.arg(format!("--endpoints={}", self.addresses()[0]));
        etcdctl.args(["--dial-timeout=60s", "--command-timeout=60s", "--user=root:root-secret"]);
        stdout_of(etcdctl.args(["user", "passwd", "locks", "--interactive=false"]).stdin(input)).map(drop)
    }
}

impl Deployment for ZooKeeper {
    fn addresses(&self) -> Vec<SocketAddr> {
        addresses_of(self.members.servers())
    }

    fn url(&self, addresses: &str) -> String {
        format!("zookeeper://locks@{addresses}")
    }

    /// Restarts the servers, which keeps their sessions.
    fn set_password(&mut self, password: &str) -> io::Result<()> {
        write_users(&self.users, password)?;
        for server in self.members.servers_mut() {
            server.restart().map_err(io::Error::other)?;
        }
        self.members.wait_until_stable()
    }
}

impl Redundant for Etcd {
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        fail(&mut self.members, self.net.as_ref(), role, failure)
    }
}

impl Redundant for ZooKeeper {
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()> {
        fail(&mut self.members, self.net.as_ref(), role, failure)
    }
}

impl Switchable for Etcd {
    fn switch_over(&mut self) -> io::Result<()> {
        let cluster = self.cluster()?;
        cluster.move_leader(cluster.followers()?[0])?;
        cluster.wait_until_stable()
    }
}

impl Switchable for ZooKeeper {
    /// ZooKeeper has no command for it, so an operator restarts the leader.
    fn switch_over(&mut self) -> io::Result<()> {
        let old = self.members.leader()?;
        self.members.servers_mut()[old].stop(Signal::TERM)?;
        self.members.leader_after(old)?;
        self.members.servers_mut()[old].restart().map_err(io::Error::other)?;
        self.members.wait_until_stable()
    }
}

impl Exhaustible for Etcd {
    fn exhaust(&mut self) -> io::Result<()> {
        self.cluster()?.set_space_alarm(true)
    }

    fn make_room(&mut self) -> io::Result<()> {
        self.cluster()?.set_space_alarm(false)
    }
}

impl Exhaustible for ZooKeeper {
    fn exhaust(&mut self) -> io::Result<()> {
        self.set_quota(1)
    }

    fn make_room(&mut self) -> io::Result<()> {
        self.set_quota(-1)
    }
}

#[async_trait(?Send)]
impl Limited for ZooKeeper {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        let mut connections = Vec::new();
        for server in self.members.servers() {
            // The server closes those that exceed the limit, but counts each only a moment after accepting it.
            for _ in 0..MAX_CONNECTIONS {
                connections.push(TcpStream::connect(server.address())?);
            }
            wait::try_until("the server refuses connections", || {
                Ok(!zookeeper::query(server, "srvr").is_ok_and(|reply| !reply.is_empty()))
            })?;
        }
        Ok(Box::new(connections))
    }
}

fn start<K: Kind>(count: usize, isolable: bool, config: &K) -> Result<(Members<K>, Option<Net>), StartError> {
    let net = isolable.then(|| Net::start(count + 1)).transpose()?;
    let members = match &net {
        None => Members::start(count, config)?,
        Some(net) => Members::start_on(&net.hosts[..count], config)?,
    };
    members.wait_until_stable()?;
    if let Some(net) = &net {
        net.hosts[count].enter()?;
    }
    Ok((members, net))
}

fn fail(members: &mut Consensus, net: Option<&Net>, role: Role, failure: Failure) -> io::Result<()> {
    let leader = members.leader()?;
    let count = members.servers().len();
    let member = if role == Role::Leader { leader } else { (leader + 1) % count };
    match net.filter(|_| failure == Failure::WithoutQuorum) {
        Some(net) => net.cut(&[member], &net.all_except(&[member, count]))?,
        None => fail_process(&mut members.servers_mut()[member], failure)?,
    }
    if role == Role::Leader {
        members.leader_after(leader)?;
    }
    Ok(())
}

fn write_users(file: &NamedTempFile, password: &str) -> io::Result<()> {
    std::fs::write(file, format!("Server {{ {AUTH}.DigestLoginModule required user_locks={password:?}; }};"))
}
