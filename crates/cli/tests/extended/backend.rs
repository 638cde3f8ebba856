//! The servers that all cases of one sweep share.

use std::net::SocketAddr;

use leasehold_testbed::servers::mysql::Mysqld;
use leasehold_testbed::servers::postgres::Postgres;
use leasehold_testbed::servers::{nodes, or_skip};

use crate::fixture::{Fixture, Kind};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Store {
    Sqlite,
    Redis,
    Etcd,
    Zookeeper,
    Postgres,
    MariaDb,
    MySql,
    Redlock,
    Redisson,
    RedissonFenced,
}

impl Store {
    /// Whether it has a wait queue, and with it shared and fair locks.
    pub(crate) fn has_queue(self) -> bool {
        !matches!(self, Self::Redlock | Self::Redisson | Self::RedissonFenced)
    }
}

pub(crate) struct Backend {
    pub(crate) store: Store,
    /// None for SQLite, where each case has its own file; three for Redlock.
    servers: Vec<Fixture>,
}

impl Backend {
    /// Returns `None`, and reports a skip, if the server is not installed.
    pub(crate) fn start(store: Store) -> Option<Self> {
        // The cases of a sweep run side by side.
        const CONNECTIONS: &str = "max_connections = 500";
        let database = |kind, server| Some(vec![Fixture::with_server(kind, or_skip(server)?)]);
        let plain = |kind, count| (0..count).map(|_| Fixture::start(kind)).collect::<Option<Vec<_>>>();
        let servers = match store {
            Store::Sqlite => Vec::new(),
            Store::Redis | Store::Redisson | Store::RedissonFenced => plain(Kind::Redis, 1)?,
            Store::Redlock => plain(Kind::Redis, 3)?,
            Store::Etcd => plain(Kind::Etcd, 1)?,
            Store::Zookeeper => plain(Kind::Zookeeper, 1)?,
            Store::Postgres => database(Kind::Postgres, Postgres::default().line(CONNECTIONS).start())?,
            Store::MariaDb => database(Kind::Mysql, Mysqld::mariadb().line(CONNECTIONS).start())?,
            Store::MySql => database(Kind::Mysql, Mysqld::mysql().line(CONNECTIONS).start())?,
        };
        Some(Self { store, servers })
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(|fixture| fixture.server().address()).collect()
    }

    /// The store's URL with its servers at these addresses. `None` for SQLite.
    pub(crate) fn url(&self, addresses: &[SocketAddr]) -> Option<String> {
        let first = self.servers.first()?;
        let url =
            first.direct_url().replace(&first.server().address().to_string(), &addresses[0].to_string());
        Some(match self.store {
            // The nodes have only just started, and the machine may be busy.
            Store::Redlock => {
                nodes::url(addresses.iter().map(ToString::to_string), "?restart_delay=0s&node_timeout=1s")
            }
            Store::Redisson => url + "?layout=redisson",
            Store::RedissonFenced => url + "?layout=redisson-fenced",
            Store::Sqlite
            | Store::Redis
            | Store::Etcd
            | Store::Zookeeper
            | Store::Postgres
            | Store::MariaDb
            | Store::MySql => url,
        })
    }
}
