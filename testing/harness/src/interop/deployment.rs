//! The servers for interoperability tests, and snapshots of a held lock.

use std::fmt;

use super::NAME;
use crate::Trouble;
use crate::servers::etcd::{self, Etcd};
use crate::servers::nodes::Nodes;
use crate::servers::redis::{Redis, ask};
use crate::servers::zookeeper::{self, ZooKeeper};
use crate::servers::{NoServer, Server};

/// A deployment that third-party clients share with Leasehold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ground {
    /// One Redis.
    Redis,
    /// Redlock with five nodes.
    Quorum,
    /// One ZooKeeper.
    ZooKeeper,
    /// One etcd.
    Etcd,
}

impl Ground {
    /// All deployments.
    pub const ALL: &[Self] = &[Self::Redis, Self::Quorum, Self::ZooKeeper, Self::Etcd];
}

impl fmt::Display for Ground {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Redis => "redis",
            Self::Quorum => "quorum",
            Self::ZooKeeper => "zookeeper",
            Self::Etcd => "etcd",
        })
    }
}

/// A running deployment.
#[derive(Debug)]
pub(super) enum Servers {
    Redis(Nodes),
    ZooKeeper(Server),
    Etcd(Server),
}

/// A snapshot of a held lock's key.
#[derive(Debug)]
pub(super) struct Held {
    /// The opaque contents.
    what: String,
    /// The remaining TTL in milliseconds, if known.
    left: Option<i64>,
}

impl Held {
    /// Returns whether `later` has the same contents and no longer TTL.
    pub(super) fn goes_on_as(&self, later: &Self) -> bool {
        let Self { what, left } = self;
        let lasts = match (left, later.left) {
            (Some(left), Some(later)) => 0 < later && later <= *left,
            (left, later) => left.is_none() && later.is_none(),
        };
        !what.is_empty() && *what == later.what && lasts
    }
}

impl Servers {
    pub(super) fn start(ground: Ground) -> Result<Self, NoServer> {
        Ok(match ground {
            Ground::Redis => Self::Redis(Nodes::start(1, &Redis::default())?),
            Ground::Quorum => Self::Redis(Nodes::start(5, &Redis::default())?),
            Ground::ZooKeeper => {
                // Allow sessions long enough to survive pauses on a busy machine.
                Self::ZooKeeper(ZooKeeper::default().line("maxSessionTimeout=60000").start()?)
            }
            Ground::Etcd => Self::Etcd(Etcd::default().start()?),
        })
    }

    /// Returns the store URL for Leasehold.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Redis(nodes) if nodes.servers.len() > 1 => nodes.url("?restart_delay=0s"),
            Self::Redis(_) => self.theirs(),
            Self::ZooKeeper(server) => zookeeper::url(server),
            Self::Etcd(server) => etcd::url(server),
        }
    }

    /// Returns the address for third-party clients.
    pub(super) fn theirs(&self) -> String {
        match self {
            Self::Redis(nodes) => {
                let each = nodes.servers.iter().map(|server| format!("redis://{}", server.address()));
                each.collect::<Vec<_>>().join(",")
            }
            Self::ZooKeeper(server) | Self::Etcd(server) => server.address().to_string(),
        }
    }

    /// Returns the lock's key or path, including the default prefix.
    pub(super) fn key(&self) -> String {
        match self {
            Self::Redis(_) => format!("lock:{NAME}"),
            Self::ZooKeeper(_) => format!("/leasehold/{NAME}"),
            Self::Etcd(_) => format!("lock/{NAME}"),
        }
    }

    /// Returns whether shared locks are supported. Redlock has none.
    pub(super) fn has_shared_locks(&self) -> bool {
        !matches!(self, Self::Redis(nodes) if nodes.servers.len() > 1)
    }

    /// Returns the server's name and version.
    pub(super) fn version(&self) -> Result<String, Trouble> {
        let (name, said, before) = match self {
            Self::Redis(nodes) => {
                ("redis-server", ask(&nodes.servers[0], &["INFO", "server"])?, "redis_version:")
            }
            Self::ZooKeeper(server) => ("zookeeper", zookeeper::ask(server, "srvr")?, "Zookeeper version: "),
            Self::Etcd(server) => {
                let said = etcd::ask(server, "/v3/maintenance/status", "{}")?;
                ("etcd", said.replace([',', '{'], "\n"), "\"version\":")
            }
        };
        let version = said.lines().find_map(|line| line.trim_start().strip_prefix(before));
        let version = version.and_then(|version| version.split(['-', ',']).next());
        let version = version.ok_or("the server reports no version")?.trim_matches('"');
        Ok(format!("{name} {version}"))
    }

    /// Reads the lock's state directly from the server.
    pub(super) fn held(&self) -> Result<Held, Trouble> {
        let key = self.key();
        match self {
            Self::Redis(nodes) => {
                let server = &nodes.servers[0];
                // Compare digests, since the value may be binary.
                let digest = "return redis.sha1hex(redis.call('GET', KEYS[1]))";
                let what = ask(server, &["EVAL", digest, "1", &key])?;
                let left = ask(server, &["PTTL", &key])?;
                let left = left.trim().strip_prefix(':').ok_or_else(|| format!("invalid PTTL reply: {left}"))?;
                Ok(Held { what, left: Some(left.parse()?) })
            }
            Self::ZooKeeper(server) => {
                let said = zookeeper::ask(server, "dump")?;
                let below = format!("{key}/");
                let nodes = said.lines().map(str::trim).filter(|line| line.starts_with(&below));
                Ok(Held { what: nodes.collect::<Vec<_>>().join("\n"), left: None })
            }
            Self::Etcd(server) => {
                let what = etcd::keys_from(server, &format!("{key}/"))?.join("\n");
                Ok(Held { what, left: None })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_detects_a_modified_key() {
        let held = |what: &str, left| Held { what: what.to_owned(), left };
        assert!(held("a", Some(5)).goes_on_as(&held("a", Some(4))));
        assert!(held("a", None).goes_on_as(&held("a", None)));
        for later in [held("b", Some(4)), held("a", Some(6)), held("a", Some(0)), held("a", None)] {
            assert!(!held("a", Some(5)).goes_on_as(&later), "{later:?}");
        }
        assert!(!held("", None).goes_on_as(&held("", None)), "a free lock must not count as unchanged");
    }
}
