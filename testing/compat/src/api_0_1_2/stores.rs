//! The store crates.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_core::{Check, Clock, Store, StoreUrl, Sweeper};
use leasehold_etcd::EtcdStore;
use leasehold_redis::RedisStore;
use leasehold_sql::{Connection, Database, SqlStore};
use leasehold_sqlite::{ForkPause, SqliteStore};
use leasehold_zookeeper::ZooKeeperStore;

implements!(EtcdStore: Sweeper);

fn kubernetes_open(url: &StoreUrl) -> leasehold_core::Result<impl Store + use<>> { leasehold_kubernetes::open(url) }

fn kubernetes_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<impl Store + use<>> { leasehold_kubernetes::open_with(url, clock) }

fn mongodb_open(url: &StoreUrl) -> leasehold_core::Result<impl Store + use<>> { leasehold_mongodb::open(url) }

fn mongodb_open_with(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<impl Store + use<>> { leasehold_mongodb::open_with(url, clock) }

implements!(RedisStore: Sweeper);

fn connection_may_be_pooled<S: Connection>(this: &S) -> bool { Connection::may_be_pooled(this) }

fn database_list_shedlock<S: Database>() -> Option<&'static str> { S::LIST_SHEDLOCK }
fn database_create_schema<S: Database>(this: &S) -> Option<String> { Database::create_schema(this) }
fn database_warnings<S: Database>(this: &S) -> Vec<Check> { Database::warnings(this) }

fn sql_store_create_schema<D: Database>(this: &SqlStore<D>) -> impl Future<Output = leasehold_core::Result<()>> + Send { SqlStore::create_schema(this) }
implements!(SqlStore<leasehold_postgres::Postgres>: Sweeper);

fn fork_pause_forget_stores() { ForkPause::forget_stores() }

implements!(SqliteStore: Sweeper);

implements!(ZooKeeperStore: Sweeper);
