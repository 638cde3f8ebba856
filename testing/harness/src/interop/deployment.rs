//! The servers for interoperability tests, and snapshots of a held lock.

use std::fmt;

use super::NAME;
use crate::BoxError;
use crate::servers::etcd::{self, Etcd};
use crate::servers::nodes::Nodes;
use crate::servers::redis::{Redis, query};
use crate::servers::zookeeper::{self, ZooKeeper};
use crate::servers::{Server, StartError};

/// A deployment that third-party clients share with Leasehold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deployment {
    /// One Redis.
    Redis,
    /// Redlock with five nodes.
    Quorum,
    /// One ZooKeeper.
    ZooKeeper,
    /// One etcd.
    Etcd,
}

impl Deployment {
    /// All deployments.
    pub const ALL: &[Self] = &[Self::Redis, Self::Quorum, Self::ZooKeeper, Self::Etcd];
}

impl fmt::Display for Deployment {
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
pub(super) struct KeySnapshot {
    /// The opaque contents.
    contents: String,
    /// The remaining TTL in milliseconds, if known.
    ttl_ms: Option<i64>,
}

impl KeySnapshot {
    /// Returns whether `later` has the same contents and no longer TTL.
    pub(super) fn is_unchanged_in(&self, later: &Self) -> bool {
        let Self { contents, ttl_ms } = self;
        let ttl_ok = match (ttl_ms, later.ttl_ms) {
            (Some(ttl_ms), Some(later)) => 0 < later && later <= *ttl_ms,
            (ttl_ms, later) => ttl_ms.is_none() && later.is_none(),
        };
        !contents.is_empty() && *contents == later.contents && ttl_ok
    }
}

impl Servers {
    pub(super) fn start(deployment: Deployment) -> Result<Self, StartError> {
        Ok(match deployment {
            Deployment::Redis => Self::Redis(Nodes::start(1, &Redis::default())?),
            Deployment::Quorum => Self::Redis(Nodes::start(5, &Redis::default())?),
            // The third-party contenders take only an address.
            Deployment::ZooKeeper => {
                // Allow sessions long enough to survive pauses on a busy machine.
                Self::ZooKeeper(ZooKeeper::default().without_login().line("maxSessionTimeout=60000").start()?)
            }
            Deployment::Etcd => Self::Etcd(Etcd::default().without_login().start()?),
        })
    }

    /// Returns the store URL for Leasehold.
    pub(super) fn url(&self) -> String {
        match self {
            Self::Redis(nodes) if nodes.servers.len() > 1 => nodes.url("?restart_delay=0s"),
            Self::Redis(_) => self.third_party_address(),
            Self::ZooKeeper(server) => zookeeper::url(server),
            Self::Etcd(server) => etcd::url(server),
        }
    }

    /// Returns the address for third-party clients.
    pub(super) fn third_party_address(&self) -> String {
        match self {
            Self::Redis(nodes) => {
                let each = nodes.servers.iter().map(crate::servers::redis::url);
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
    pub(super) fn version(&self) -> Result<String, BoxError> {
        let (name, reply, before) = match self {
            Self::Redis(nodes) => {
                ("redis-server", query(&nodes.servers[0], &["INFO", "server"])?, "redis_version:")
            }
            Self::ZooKeeper(server) => {
                ("zookeeper", zookeeper::query(server, "srvr")?, "Zookeeper version: ")
            }
            Self::Etcd(server) => {
                let reply = etcd::query(server, "/v3/maintenance/status", "{}")?;
                ("etcd", reply.replace([',', '{'], "\n"), "\"version\":")
            }
        };
        let version = reply.lines().find_map(|line| line.trim_start().strip_prefix(before));
        let version = version.and_then(|version| version.split(['-', ',']).next());
        let version = version.ok_or("the server reports no version")?.trim_matches('"');
        Ok(format!("{name} {version}"))
    }

    /// Reads the lock's state directly from the server.
    pub(super) fn snapshot(&self) -> Result<KeySnapshot, BoxError> {
        let key = self.key();
        match self {
            Self::Redis(nodes) => {
                let server = &nodes.servers[0];
                // Compare digests, since the value may be binary.
                let digest = "return redis.sha1hex(redis.call('GET', KEYS[1]))";
                let contents = query(server, &["EVAL", digest, "1", &key])?;
                let ttl_ms = query(server, &["PTTL", &key])?;
                let ttl_ms =
                    ttl_ms.trim().strip_prefix(':').ok_or_else(|| format!("invalid PTTL reply: {ttl_ms}"))?;
                Ok(KeySnapshot { contents, ttl_ms: Some(ttl_ms.parse()?) })
            }
            Self::ZooKeeper(server) => {
                let reply = zookeeper::query(server, "dump")?;
                let below = format!("{key}/");
                let nodes = reply.lines().map(str::trim).filter(|line| line.starts_with(&below));
                Ok(KeySnapshot { contents: nodes.collect::<Vec<_>>().join("\n"), ttl_ms: None })
            }
            Self::Etcd(server) => {
                let contents = etcd::keys_from(server, &format!("{key}/"))?.join("\n");
                Ok(KeySnapshot { contents, ttl_ms: None })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_detects_a_modified_key() {
        let snapshot = |contents: &str, ttl_ms| KeySnapshot { contents: contents.to_owned(), ttl_ms };
        assert!(snapshot("a", Some(5)).is_unchanged_in(&snapshot("a", Some(4))));
        assert!(snapshot("a", None).is_unchanged_in(&snapshot("a", None)));
        for later in
            [snapshot("b", Some(4)), snapshot("a", Some(6)), snapshot("a", Some(0)), snapshot("a", None)]
        {
            assert!(!snapshot("a", Some(5)).is_unchanged_in(&later), "{later:?}");
        }
        assert!(
            !snapshot("", None).is_unchanged_in(&snapshot("", None)),
            "a free lock must not count as unchanged"
        );
    }
}
