//! Leasehold's MySQL and MariaDB store, for fleets that already run one of them.
//!
//! This crate is internal to Leasehold, and has no stable API. Use the feature `mysql` of the `leasehold` crate.
//!
//! ```no_run
//! use leasehold_mysql::MySqlStore;
//!
//! let store = MySqlStore::open(&"mysql://locks@db-1/app?password_file=/etc/locks.password".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Mutual exclusion** holds among all clients of one server. A row lock protects each lock's queue, and
//!   leases expire by the server's clock, in UTC microseconds.
//! - **Names are compared as bytes.** `Job`, `job` and `job ` are different locks under any collation.
//! - **A stalled client delays others by at most two seconds.** The server aborts a frozen client's
//!   transaction after one.
//! - **User input is never sent as SQL text.** Values are sent as numbers or hex literals.
//! - **Leases are readable rows**: `SELECT * FROM leasehold_locks`.
//!
//! # Limitations
//!
//! - **A failover to a lagging replica can lose leases.** Their holders find out at the next renewal. Tokens
//!   keep increasing because they follow the clock.
//! - **Waiters poll**, because the server has no notifications: every millisecond when their turn is near, and every
//!   250 ms in a long wait.
//! - **It is not safe with multiple writers**, as in Galera or multi-primary group replication. All clients
//!   must write to one node.
//! - The only supported authentication plugins are `mysql_native_password` and, over TLS only,
//!   `caching_sha2_password` and `mysql_clear_password`.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

mod config;
mod conn;
mod database;
mod dialect;
mod doctor;
mod error;

use std::sync::Arc;

pub use config::store_identity;
pub use database::MySql;
use leasehold_core::store_support::Lookup;
use leasehold_core::{Clock, Result, Store, StoreUrl};

/// A store that keeps locks in MySQL or MariaDB tables. Clones share one connection pool.
pub type MySqlStore = leasehold_sql::SqlStore<MySql>;

/// Opens the store for `leasehold`. It is not generic, so the store's code is compiled once, in this crate.
pub fn open_dyn(
    url: &StoreUrl,
    clock: Clock,
    few_connections: bool,
    variables: Lookup<'_>,
) -> Result<Arc<dyn Store>> {
    let store = MySqlStore::of(MySql::new(url, variables)?, clock)?;
    let store = if few_connections { store.few_connections() } else { store };
    Ok(Arc::new(store))
}
