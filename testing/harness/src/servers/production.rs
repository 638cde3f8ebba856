//! Each server store as it is run in production, and the ways in which it makes life hard for a client.
//!
//! To add a store, implement [`Deployment`], and the other traits that apply. Then list it in
//! `tests/integration/hard_conditions.rs`.

pub mod consensus;
pub mod kubernetes;
pub mod mongodb;
pub mod redis;
pub mod sql;

use std::any::Any;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

use async_trait::async_trait;

pub use self::consensus::{Etcd, ZooKeeper};
pub use self::kubernetes::Kubernetes;
pub use self::mongodb::MongoDb;
pub use self::redis::{Cluster, Redis, Redlock, Sentinel};
pub use self::sql::{Sql, TwoRoutes};
use crate::BoxError;
use crate::faults::proxy::Proxy;

/// The password with which the user `locks` starts.
pub const PASSWORD: &str = "first-password";

/// A running store with a user `locks`.
pub trait Deployment {
    /// Returns the addresses that a client is given.
    fn addresses(&self) -> Vec<SocketAddr>;

    /// Returns the URL for the comma-separated `addresses`. It has the user, no password, and no option that the store
    /// works without.
    fn url(&self, addresses: &str) -> String;

    /// Returns the URL for a client that reads its password from a file.
    fn url_with_login(&self, addresses: &[SocketAddr], password_file: &Path) -> String {
        let url = self.url(&addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(","));
        format!("{url}{}password_file={}", if url.contains('?') { '&' } else { '?' }, password_file.display())
    }

    /// Returns the URL for a client that runs a program, which prints the password. Only a Kubernetes URL can name the
    /// program, so the suite gives it to other clients as their `password_command` or password callback.
    fn url_with_login_program(&self, addresses: &[SocketAddr], _program: &Path) -> String {
        self.url(&addresses.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(","))
    }

    /// Returns the addresses for a client whose first one is `dead`. A store that takes one address returns its own.
    fn behind_dead_address(&self, dead: SocketAddr) -> Vec<SocketAddr> {
        let mut addresses = self.addresses();
        if addresses.len() > 1 {
            addresses.remove(0);
        }
        addresses.insert(0, dead);
        addresses
    }

    /// Returns the URL option that the store's page prescribes for requests of 2 s, if it needs one.
    fn option_for_slow_server(&self) -> Option<&'static str> {
        None
    }

    /// Sets the user's password and ends its logins, even if the password is the same.
    ///
    /// # Errors
    ///
    /// Fails if a server does not respond.
    fn set_password(&mut self, password: &str) -> io::Result<()>;

    /// Routes the connections of future clients through proxies. Returns the proxies and the addresses for the URL.
    ///
    /// # Errors
    ///
    /// Fails if a proxy does not start or a server does not respond.
    fn behind_proxies(&self) -> io::Result<(Vec<Proxy>, Vec<SocketAddr>)> {
        let proxies = proxies_for(self.addresses())?;
        let addresses = proxies.iter().map(Proxy::address).collect();
        Ok((proxies, addresses))
    }
}

/// Which member or address fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// One without which the store works on at once.
    Member,
    /// One that has to be replaced first.
    Leader,
}

/// How a member or address fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// It accepts connections and never responds.
    Hung,
    /// It closes its connections and refuses new ones.
    Refusing,
    /// It responds, but cannot write.
    WithoutQuorum,
}

/// A store that works without one of its members or addresses.
pub trait Redundant: Deployment {
    /// Makes one fail, and waits until the others serve.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot fail that way, or does not recover.
    fn fail(&mut self, role: Role, failure: Failure) -> io::Result<()>;

    /// Returns the TTL that outlasts this failure, according to the store's page.
    fn ttl_for(&self, _role: Role, _failure: Failure) -> std::time::Duration {
        leasehold::config::DEFAULT_TTL
    }
}

/// A store whose servers limit their connections.
#[async_trait(?Send)]
pub trait Limited: Deployment {
    /// Makes the servers refuse further connections, for as long as the result lives.
    ///
    /// # Errors
    ///
    /// Fails if they still accept one.
    async fn fill(&self) -> Result<Box<dyn Any>, BoxError>;
}

/// A store whose primary or leader an operator can move.
pub trait Switchable: Deployment {
    /// Makes a planned switchover by the vendor's procedure, and waits until the new primary serves. The old one stays up.
    ///
    /// # Errors
    ///
    /// Fails if a server does not respond, or if the old primary does not follow the new one.
    fn switch_over(&mut self) -> io::Result<()>;
}

/// A store whose primary can die, be replaced, and then boot again with its old data and settings.
pub trait Returning: Deployment {
    /// Kills the primary, and waits until another server has taken over.
    ///
    /// # Errors
    ///
    /// Fails if none does.
    fn lose_primary(&mut self) -> io::Result<()>;

    /// Boots the former primary. Nobody tells it of its successor.
    ///
    /// # Errors
    ///
    /// Fails if it does not start.
    fn bring_back(&mut self) -> Result<(), super::StartError>;
}

/// A store that can run out of memory, disk space or quota.
pub trait Exhaustible: Deployment {
    /// Makes the store refuse new data.
    ///
    /// # Errors
    ///
    /// Fails if it still accepts some.
    fn exhaust(&mut self) -> io::Result<()>;

    /// Gives it room again.
    ///
    /// # Errors
    ///
    /// Fails if a server does not respond.
    fn make_room(&mut self) -> io::Result<()>;
}

fn proxies_for(targets: Vec<SocketAddr>) -> io::Result<Vec<Proxy>> {
    targets.into_iter().map(|target| Proxy::start(target, 0)).collect()
}

fn addresses_of(servers: &[super::Server]) -> Vec<SocketAddr> {
    servers.iter().map(super::Server::address).collect()
}

/// Restarts the servers that were killed.
fn restart_dead(servers: &mut [super::Server]) -> Result<(), super::StartError> {
    servers.iter_mut().try_for_each(|server| if server.is_running() { Ok(()) } else { server.restart() })
}

/// Stops or kills a server.
fn fail_process(server: &mut super::Server, failure: Failure) -> io::Result<()> {
    match failure {
        Failure::Hung => server.signal(rustix::process::Signal::STOP),
        Failure::Refusing => {
            server.kill();
            Ok(())
        }
        Failure::WithoutQuorum => Err(io::Error::other("this deployment cannot isolate a member")),
    }
}
