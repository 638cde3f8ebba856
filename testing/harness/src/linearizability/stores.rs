//! The stores on which the random programs run.

use std::sync::Arc;
use std::time::Duration;

use leasehold::{Clock, MemoryStore, Store};
use leasehold_conformance::{Chaos, Check, FaultRates};
use leasehold_core::store_support::PROCESS_VARIABLES;
use leasehold_etcd::EtcdStore;
use leasehold_mysql::MySqlStore;
use leasehold_postgres::PostgresStore;
use leasehold_redis::{Quorum, RedisNodes, RedisStore};
use leasehold_zookeeper::ZooKeeperStore;

use super::environment::{Backend, ByUrl, RemoteWithFaults, WithFaults};
use crate::servers::cluster::{Cluster, ClusterConfig};
use crate::servers::database::Database;
use crate::servers::etcd::{Etcd, url as etcd_url};
use crate::servers::nodes::Nodes;
use crate::servers::redis::{Redis, socket_url};
use crate::servers::zookeeper::{ZooKeeper, url as zookeeper_url};
use crate::servers::{Server, StartError};
use crate::servers::{mysql, postgres};

/// Concurrent runs per server. They mostly wait.
const CONCURRENCY: usize = 16;

/// The store in memory, with faults.
#[must_use]
pub fn memory_with_faults() -> impl Backend {
    WithFaults::new("memory with faults", |clock| Arc::new(MemoryStore::with_clock(clock)) as Arc<dyn Store>)
}

/// An SQLite file for each run.
#[must_use]
pub fn sqlite() -> impl Backend {
    let url = |_| {
        let folder = tempfile::tempdir()?;
        Ok((format!("sqlite:{}", folder.path().join("locks.db").display()), folder))
    };
    ByUrl::new("sqlite", url, 8)
}

/// One Redis, with a key prefix per run.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn redis() -> Result<impl Backend, StartError> {
    let server = Redis::default().start()?;
    Ok(ByUrl::new("redis", move |seed| Ok((run_url(&server, seed), ())), CONCURRENCY))
}

/// A cluster of three masters, with a key prefix per run and names spread over the slots.
///
/// # Errors
///
/// Fails if the cluster cannot be started.
pub fn cluster() -> Result<impl Backend, StartError> {
    // Long, so that a stalled node does not take the cluster down.
    let node_timeout = Duration::from_secs(15);
    let cluster = Cluster::start(&ClusterConfig { replicas: 0, node_timeout, ..ClusterConfig::default() })?;
    let url = move |seed| Ok((cluster.url(&format!("?prefix=run{seed}:")), ()));
    Ok(ByUrl::new("redis cluster", url, CONCURRENCY))
}

/// One Redis with faults.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn redis_with_faults() -> Result<impl Backend, StartError> {
    let server = Redis::default().start()?;
    let open = move |seed, clock: Clock| {
        let store = RedisStore::open_with(&run_url(&server, seed).parse()?, clock, PROCESS_VARIABLES)?;
        Ok(Arc::new(store) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("redis with faults", open, CONCURRENCY))
}

/// The minimum lease of etcd.
const ETCD_TTL: Duration = Duration::from_secs(2);

/// Close to the test ZooKeeper's minimum session timeout.
const ZOOKEEPER_TTL: Duration = Duration::from_secs(2);

/// One etcd, with a key prefix per run.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn etcd() -> Result<impl Backend, StartError> {
    let server = Etcd::default().start()?;
    let url = move |seed| Ok((format!("{}/run{seed}", etcd_url(&server)), ()));
    Ok(ByUrl::new("etcd", url, CONCURRENCY).ttl(ETCD_TTL))
}

/// One etcd with faults.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn etcd_with_faults() -> Result<impl Backend, StartError> {
    let server = Etcd::default().start()?;
    let open = move |seed, clock: Clock| {
        let url = format!("{}/run{seed}", etcd_url(&server)).parse()?;
        Ok(Arc::new(EtcdStore::open_with(&url, clock, PROCESS_VARIABLES)?) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("etcd with faults", open, CONCURRENCY).ttl(ETCD_TTL))
}

/// One ZooKeeper, with a root node per run.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn zookeeper() -> Result<impl Backend, StartError> {
    let server = ZooKeeper::default().for_many_hosts().start()?;
    let url = move |seed| Ok((format!("{}/run{seed}", zookeeper_url(&server)), ()));
    Ok(ByUrl::new("zookeeper", url, CONCURRENCY).ttl(ZOOKEEPER_TTL))
}

/// One ZooKeeper with faults.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn zookeeper_with_faults() -> Result<impl Backend, StartError> {
    let server = ZooKeeper::default().for_many_hosts().start()?;
    let open = move |seed, clock: Clock| {
        let url = format!("{}/run{seed}", zookeeper_url(&server)).parse()?;
        Ok(Arc::new(ZooKeeperStore::open_with(&url, clock, PROCESS_VARIABLES)?) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("zookeeper with faults", open, CONCURRENCY).ttl(ZOOKEEPER_TTL))
}

/// A longer TTL, since the commits of all runs wait for the same disk.
const DATABASE_TTL: Duration = Duration::from_secs(1);

/// One PostgreSQL, with a schema per run.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn postgres() -> Result<impl Backend, StartError> {
    let server = Database::Postgres.start(&[Database::MANY_CLIENTS], false)?;
    let url = move |seed| Ok((schema_url(&server, seed)?, ()));
    Ok(ByUrl::new("postgres", url, CONCURRENCY / 2).ttl(DATABASE_TTL))
}

/// One PostgreSQL with faults.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn postgres_with_faults() -> Result<impl Backend, StartError> {
    let server = Database::Postgres.start(&[Database::MANY_CLIENTS], false)?;
    let open = move |seed, clock: Clock| {
        let url = schema_url(&server, seed)?.parse()?;
        Ok(Arc::new(PostgresStore::open_with(&url, clock)?) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("postgres with faults", open, CONCURRENCY / 2).ttl(DATABASE_TTL))
}

fn schema_url(server: &Server, seed: u64) -> Check<String> {
    // This runs once per host, so it must be idempotent.
    postgres::query(server, &format!("CREATE SCHEMA IF NOT EXISTS run{seed} AUTHORIZATION locks"))?;
    Ok(format!("{}?schema=run{seed}", postgres::url(server)))
}

/// One MariaDB or MySQL, with a database per run.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn mysql(database: Database) -> Result<impl Backend, StartError> {
    let server = database.start(&[Database::MANY_CLIENTS], false)?;
    let url = move |seed| Ok((database_url(&server, seed)?, ()));
    Ok(ByUrl::new("mysql", url, CONCURRENCY / 2).ttl(DATABASE_TTL))
}

/// One MariaDB or MySQL with faults.
///
/// # Errors
///
/// Fails if the server cannot be started.
pub fn mysql_with_faults(database: Database) -> Result<impl Backend, StartError> {
    let server = database.start(&[Database::MANY_CLIENTS], false)?;
    let open = move |seed, clock: Clock| {
        let url = database_url(&server, seed)?.parse()?;
        Ok(Arc::new(MySqlStore::open_with(&url, clock)?) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("mysql with faults", open, CONCURRENCY / 2).ttl(DATABASE_TTL))
}

fn database_url(server: &Server, seed: u64) -> Check<String> {
    mysql::query(
        server,
        &format!("CREATE DATABASE IF NOT EXISTS run{seed}; GRANT ALL ON run{seed}.* TO 'locks'@'127.0.0.1'"),
    )?;
    Ok(format!("mysql://{}{}/run{seed}", server.login(), server.address()))
}

/// The TTL for Redlock. A node must respond within a tenth of it.
const QUORUM_TTL: Duration = Duration::from_secs(1);

/// Redlock with five nodes, with a key prefix per run.
///
/// # Errors
///
/// Fails if the servers cannot be started.
pub fn quorum() -> Result<impl Backend, StartError> {
    let nodes = Nodes::start(5, &Redis::default())?;
    let backend = ByUrl::new("quorum", move |seed| Ok((nodes.url(&run_query(seed)), ())), CONCURRENCY / 2);
    Ok(backend.ttl(QUORUM_TTL))
}

/// Redlock with faults on the client's requests, plus frequent faults on up to two nodes.
///
/// # Errors
///
/// Fails if the servers cannot be started.
pub fn quorum_with_faults() -> Result<impl Backend, StartError> {
    let nodes = Nodes::start(5, &Redis::default())?;
    let open = move |seed: u64, clock: Clock| {
        let opened = RedisNodes::open_with(&nodes.url(&run_query(seed)).parse()?, &clock, PROCESS_VARIABLES)?;
        let rates =
            FaultRates { loses_reply: 20, loses_request: 10, refused: 10, late: (20, QUORUM_TTL / 4) };
        let two = [seed, seed / 5 + 1].map(|number| usize::try_from(number % 5).unwrap_or_default());
        let node = |(number, store): (usize, RedisStore)| {
            let store = Arc::new(store) as Arc<dyn Store>;
            if two.contains(&number) {
                Arc::new(Chaos::new(store, clock.clone(), rates, seed))
            } else {
                store
            }
        };
        let stores = opened.stores.into_iter().enumerate().map(node).collect();
        Ok(Arc::new(Quorum::builder(stores).clock(clock.clone()).build()?) as Arc<dyn Store>)
    };
    Ok(RemoteWithFaults::new("quorum with faults", open, CONCURRENCY / 2).ttl(QUORUM_TTL))
}

fn run_query(seed: u64) -> String {
    format!("?restart_delay=0s&prefix=run{seed}:")
}

fn run_url(server: &Server, seed: u64) -> String {
    format!("{}?prefix=run{seed}:", socket_url(server))
}
