//! Independent Redis servers for Redlock.

use super::net::Host;
use super::redis::{LOGIN, Redis, query};
use super::{Server, StartError, addresses, start_all};

/// Independent servers.
#[derive(Debug)]
pub struct Nodes {
    /// The nodes.
    pub servers: Vec<Server>,
}

impl Nodes {
    /// Starts `count` servers configured as `redis`.
    ///
    /// # Errors
    ///
    /// Fails if Redis is not installed or a server does not start.
    pub fn start(count: usize, redis: &Redis) -> Result<Self, StartError> {
        // Start them in parallel, since each takes a while.
        let servers = start_all(vec![redis.clone(); count], Redis::start)?;
        Ok(Self { servers })
    }

    /// Starts one server on each host.
    ///
    /// # Errors
    ///
    /// As [`start`](Self::start).
    pub fn start_on(hosts: &[Host], redis: &Redis) -> Result<Self, StartError> {
        let servers = hosts.iter().map(|host| redis.clone().on(host).start()).collect::<Result<_, _>>()?;
        Ok(Self { servers })
    }

    /// Returns the Redlock URL with `more` appended, such as `?node_timeout=1s`.
    #[must_use]
    pub fn url(&self, more: &str) -> String {
        let login = self.servers.first().map_or("", Server::login);
        format!("redlock+redis://{login}{}{more}", addresses(&self.servers))
    }

    /// Counts the reachable nodes that have `key`.
    #[must_use]
    pub fn count_with_key(&self, key: &str) -> usize {
        let has =
            |server: &&Server| query(server, &["EXISTS", key]).is_ok_and(|reply| reply.starts_with(":1"));
        self.servers.iter().filter(has).count()
    }
}

/// Returns the Redlock URL for `addresses`, with the default login.
pub fn url(addresses: impl Iterator<Item = String>, more: &str) -> String {
    format!("redlock+redis://{LOGIN}{}{more}", addresses.collect::<Vec<_>>().join(","))
}
