//! etcd and ZooKeeper in production.

use std::any::Any;
use std::io::{self, Seek as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use async_trait::async_trait;
use tempfile::NamedTempFile;

use super::{Deployment, Failure, Limited, PASSWORD, Redundant, Role, addresses_of, fail_process};
use crate::BoxError;
use crate::servers::consensus::Consensus;
use crate::servers::members::{Kind, Members};
use crate::servers::net::Net;
use crate::servers::{StartError, etcd, require, stdout_of, until, zookeeper};

/// ZooKeeper's default `maxClientCnxns`.
const MAX_CONNECTIONS: usize = 60;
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
            ("user/add", r#"{"name":"root","password":"admin"}"#),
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
}

impl ZooKeeper {
    /// Starts `count` servers. If they are `isolable`, each is on its own host, and the calling thread moves to another.
    ///
    /// # Errors
    ///
    /// Fails if ZooKeeper is not installed or the ensemble does not form.
    pub fn start(count: usize, isolable: bool) -> Result<Self, StartError> {
        let users = NamedTempFile::new()?;
        write_users(&users, PASSWORD)?;
        // The values of `zoo_sample.cfg`, and a login whose password can be changed.
        let config = zookeeper::ZooKeeper::default()
            .without_login()
            .line("tickTime=2000")
            .line("initLimit=10")
            .line("syncLimit=5")
            .line(format!("authProvider.sasl={AUTH}.SASLAuthenticationProvider"))
            .property(format!("java.security.auth.login.config={}", users.path().display()))
            .property("zookeeper.sessionRequireClientSASLAuth=true")
            // The connections that fill the server have no session.
            .property("zookeeper.nio.sessionlessCnxnTimeout=600000");
        let (members, net) = start(count, isolable, &config)?;
        Ok(Self { members: Consensus::ZooKeeper(members), net, users })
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
        etcdctl.args(["--dial-timeout=60s", "--command-timeout=60s", "--user=root:admin"]);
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

#[async_trait(?Send)]
impl Limited for ZooKeeper {
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError> {
        let mut connections = Vec::new();
        for server in self.members.servers() {
            // The server closes those that exceed the limit, but counts each only a moment after accepting it.
            for _ in 0..MAX_CONNECTIONS {
                connections.push(TcpStream::connect(server.address())?);
            }
            until("the server refuses connections", || {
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
    let (leader, count) = (members.leader()?, members.servers().len());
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
