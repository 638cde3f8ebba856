//! Opens a store from its URL. This is the only module that refers to the store crates.

use std::sync::Arc;

use leasehold_core::store_support::text_file::check_ssl_cert_file;
use leasehold_core::{Clock, Code, ConfigError, MemoryStore, Result, Scheme, Store, StoreUrl};

use crate::sys::Lookup;

/// Keeps the stores of this process ready for a `fork`, so that the child can connect again. Drop it in the parent.
#[derive(Debug)]
pub struct ForkPause(#[cfg(feature = "sqlite")] leasehold_sqlite::ForkPause);

impl ForkPause {
    /// Waits until the stores are ready.
    #[must_use]
    pub fn begin() -> Self {
        Self(
            #[cfg(feature = "sqlite")]
            leasehold_sqlite::ForkPause::begin(),
        )
    }

    /// Forgets the parent's stores.
    pub fn end_in_child(self) {
        #[cfg(feature = "sqlite")]
        self.0.end_in_child();
    }

    /// Forgets the stores of this process, whose descriptors the program has closed.
    pub(crate) fn forget_stores() {
        #[cfg(feature = "sqlite")]
        leasehold_sqlite::ForkPause::forget_stores();
    }
}

#[cfg(test)]
#[cfg(all(
    feature = "etcd",
    feature = "kubernetes",
    feature = "mongodb",
    feature = "mysql",
    feature = "postgres"
))]
#[cfg(all(feature = "redis", feature = "sqlite", feature = "zookeeper"))]
mod feature_table;
mod left_out;

/// An open store.
pub(crate) struct Opened {
    pub(crate) store: Arc<dyn Store>,
    /// The path of its file, if opening created that.
    pub(crate) created: Option<String>,
    /// The same store, if it is in memory and no other client has it.
    pub(crate) memory: Option<MemoryStore>,
}

impl Opened {
    pub(crate) fn new(store: Arc<dyn Store>) -> Self {
        Self { store, created: None, memory: None }
    }

    pub(crate) fn in_memory(clock: Clock) -> Self {
        let memory = MemoryStore::with_clock(clock);
        Self { store: Arc::new(memory.clone()), created: None, memory: Some(memory) }
    }
}

/// Opens the store at `url`. Unless `detached` is set, its leases end when this process exits, if the store
/// supports that. May block on file I/O.
#[cfg_attr(
    not(all(feature = "sqlite", any(feature = "postgres", feature = "mysql"))),
    expect(unused_variables, reason = "`detached` and `few_connections` concern only some stores")
)]
pub(crate) fn open(
    url: &StoreUrl,
    clock: Clock,
    detached: bool,
    few_connections: bool,
    variables: Lookup<'_>,
) -> Result<Opened> {
    if !matches!(url.scheme, Scheme::Memory | Scheme::Sqlite) {
        check_ssl_cert_file(variables)?;
    }
    match url.scheme {
        Scheme::Memory => Ok(Opened::in_memory(clock)),
        #[cfg(feature = "sqlite")]
        Scheme::Sqlite => {
            let store = leasehold_sqlite::SqliteStore::open_with(url, clock)?;
            let created = store.created().then(|| store.path().display().to_string());
            let store = if detached { store.detached() } else { store };
            Ok(Opened { created, ..Opened::new(Arc::new(store)) })
        }
        #[cfg(feature = "redis")]
        Scheme::Redis
        | Scheme::Rediss
        | Scheme::RedisUnix
        | Scheme::Valkey
        | Scheme::Valkeys
        | Scheme::Tair
        | Scheme::Tairs
        | Scheme::RedisSentinel
        | Scheme::RedissSentinel
        | Scheme::RedisCluster
        | Scheme::RedissCluster => {
            let store = leasehold_redis::RedisStore::open_with(url, clock, variables)?;
            Ok(Opened::new(Arc::new(store)))
        }
        #[cfg(feature = "redis")]
        Scheme::RedlockRedis | Scheme::RedlockRediss => {
            let quorum = leasehold_redis::Quorum::open_with(url, clock, variables)?;
            Ok(Opened::new(Arc::new(quorum)))
        }
        #[cfg(feature = "etcd")]
        Scheme::Etcd | Scheme::Etcds => {
            let store = leasehold_etcd::EtcdStore::open_with(url, clock, variables)?;
            Ok(Opened::new(Arc::new(store)))
        }
        #[cfg(feature = "mysql")]
        Scheme::Mysql | Scheme::Mariadb => {
            let store = leasehold_mysql::open_dyn(url, clock, few_connections, variables)?;
            Ok(Opened::new(store))
        }
        #[cfg(feature = "zookeeper")]
        Scheme::Zookeeper | Scheme::Zookeepers => {
            let store = leasehold_zookeeper::ZooKeeperStore::open_with(url, clock, variables)?;
            Ok(Opened::new(Arc::new(store)))
        }
        #[cfg(feature = "postgres")]
        Scheme::Postgres => {
            let store = leasehold_postgres::open_dyn(url, clock, few_connections, variables)?;
            Ok(Opened::new(store))
        }
        #[cfg(feature = "kubernetes-base")]
        Scheme::Kubernetes => Ok(Opened::new(leasehold_kubernetes::open_dyn(url, clock, variables)?)),
        #[cfg(feature = "mongodb-base")]
        Scheme::Mongodb | Scheme::MongodbSrv => {
            Ok(Opened::new(leasehold_mongodb::open_dyn(url, clock, variables)?))
        }
        other => Err(left_out::error(other).into()),
    }
}

/// Returns a text that is equal for different spellings of the same store. It ignores credentials and connection options.
/// Does not connect.
///
/// Returns `None` if the URL does not identify a store, or this build lacks that store.
#[must_use]
pub fn store_identity(url: &StoreUrl) -> Option<String> {
    match url.scheme {
        #[cfg(feature = "sqlite")]
        Scheme::Sqlite => leasehold_sqlite::store_identity(url),
        #[cfg(feature = "redis")]
        Scheme::Redis
        | Scheme::Rediss
        | Scheme::RedisUnix
        | Scheme::Valkey
        | Scheme::Valkeys
        | Scheme::Tair
        | Scheme::Tairs
        | Scheme::RedisSentinel
        | Scheme::RedissSentinel
        | Scheme::RedisCluster
        | Scheme::RedissCluster
        | Scheme::RedlockRedis
        | Scheme::RedlockRediss => leasehold_redis::store_identity(url),
        #[cfg(feature = "etcd")]
        Scheme::Etcd | Scheme::Etcds => Some(leasehold_etcd::store_identity(url)),
        #[cfg(feature = "mysql")]
        Scheme::Mysql | Scheme::Mariadb => leasehold_mysql::store_identity(url),
        #[cfg(feature = "zookeeper")]
        Scheme::Zookeeper | Scheme::Zookeepers => Some(leasehold_zookeeper::store_identity(url)),
        #[cfg(feature = "postgres")]
        Scheme::Postgres => Some(leasehold_postgres::store_identity(url)),
        #[cfg(feature = "kubernetes-base")]
        Scheme::Kubernetes => leasehold_kubernetes::store_identity(url),
        #[cfg(feature = "mongodb-base")]
        Scheme::Mongodb | Scheme::MongodbSrv => Some(leasehold_mongodb::store_identity(url)),
        _ => None,
    }
}

/// Returns the text that the store puts before each lock name, although `url` does not show it.
#[cfg_attr(not(feature = "redis"), expect(unused_variables, reason = "only Redis has such a prefix"))]
pub(crate) fn implied_key_prefix(url: &StoreUrl) -> Option<&'static str> {
    #[cfg(feature = "redis")]
    if ["redis", "valkey", "tair"].iter().any(|family| url.scheme.as_str().contains(family)) {
        return leasehold_redis::implied_prefix(url);
    }
    None
}

/// The SQL that an administrator runs to prepare a database when the lock user cannot create tables.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setup {
    /// The statements that create the tables.
    pub schema: String,
    /// The minimum grants for the URL's user.
    pub grants: String,
}

/// Returns the SQL that prepares the database at `url` for locks. Does not connect.
///
/// This is needed only if the URL's user cannot create tables. Otherwise the first client creates them.
///
/// # Errors
///
/// Returns an error if the URL is invalid or does not name a PostgreSQL, MySQL or MariaDB store.
///
/// ```
/// # #[cfg(feature = "postgres")] {
/// let setup = leasehold::setup(&"postgres://locks@db-1/app".parse()?)?;
/// assert!(setup.schema.contains("CREATE TABLE") && setup.grants.contains("GRANT"));
/// # }
/// # Ok::<(), leasehold::Error>(())
/// ```
pub fn setup(url: &StoreUrl) -> Result<Setup> {
    match url.scheme {
        #[cfg(feature = "mysql")]
        Scheme::Mysql | Scheme::Mariadb => {
            let setup = leasehold_mysql::MySqlStore::setup(url)?;
            Ok(Setup { schema: setup.schema, grants: setup.grants })
        }
        #[cfg(feature = "postgres")]
        Scheme::Postgres => {
            let setup = leasehold_postgres::PostgresStore::setup(url)?;
            Ok(Setup { schema: setup.schema, grants: setup.grants })
        }
        #[cfg(not(feature = "mysql"))]
        Scheme::Mysql | Scheme::Mariadb => Err(left_out::error(url.scheme).into()),
        #[cfg(not(feature = "postgres"))]
        Scheme::Postgres => Err(left_out::error(url.scheme).into()),
        other => Err(ConfigError::new(format!("{}: has no tables to set up", other.as_str()))
            .code(Code::URL)
            .help("use a database URL, such as postgres://user@host/database")
            .into()),
    }
}

/// Creates the PostgreSQL schema that `url` names, if it is missing. Does nothing on other stores. Needs a Tokio runtime.
pub(crate) async fn create_schema(url: &StoreUrl) -> Result<()> {
    match url.scheme {
        #[cfg(feature = "postgres")]
        Scheme::Postgres => leasehold_postgres::create_schema_dyn(url).await,
        _ => Ok(()),
    }
}
