//! Leasehold's PostgreSQL store: for when you already run PostgreSQL, or need durable locks for critical
//! data.
//!
//! ```no_run
//! use leasehold_postgres::PostgresStore;
//!
//! let store = PostgresStore::open(&"postgres://locks@db-1/app".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # Guarantees
//!
//! - **Leases are readable rows** (`SELECT * FROM leasehold_locks`). They expire by the server's clock alone,
//!   and are committed to disk before they are granted.
//! - **Any pooler works**, including PgBouncer in transaction mode. The store uses no session locks, and
//!   prepares statements only on direct connections. Holders and waiters keep no connection of their own.
//! - **Waiters are woken by `NOTIFY`**, over one connection per process. If a pooler blocks notifications,
//!   they poll.
//! - **Tokens increase** across crashes, and across a failover because they follow the clock. A token can be
//!   checked in the same transaction as the write that it protects (`leasehold explain fencing`).
//! - **The first client creates the tables**, even if many start at once. For users without that privilege,
//!   `leasehold init` prints the SQL.
//!
//! # Limitations
//!
//! - A failover to a lagging standby can lose leases. Their holders are notified immediately.
//!   `synchronous_standby_names` prevents the loss.
//! - A forward step of the server's clock ends leases early. Tokens protect the resources that check them.
//! - libpq's environment variables supply only credentials and stricter TLS, never a host or a database.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

pub mod advisory;
mod config;
mod conn;
mod database;
mod dialect;
mod doctor;
mod error;
mod sys;
mod watch;

use std::sync::Arc;

pub use config::store_identity;
pub use database::Postgres;
use futures_util::future::BoxFuture;
use leasehold_core::store_support::Lookup;
use leasehold_core::{Clock, Result, Store, StoreUrl};

/// A store that keeps locks in PostgreSQL. Clones share one connection pool.
///
/// See the [crate] documentation for guarantees and limitations.
pub type PostgresStore = leasehold_sql::SqlStore<Postgres>;

/// Opens the store for `leasehold`. It is not generic, so the store's code is compiled once, in this crate.
#[doc(hidden)]
pub fn open_dyn(
    url: &StoreUrl,
    clock: Clock,
    few_connections: bool,
    variables: Lookup<'_>,
) -> Result<Arc<dyn Store>> {
    let store = PostgresStore::of(Postgres::new(url, variables)?, clock)?;
    let store = if few_connections { store.few_connections() } else { store };
    Ok(Arc::new(store))
}

/// Calls `PostgresStore::create_schema` for `leasehold`. The future is boxed for the same reason as in [`open_dyn`].
#[doc(hidden)]
pub fn create_schema_dyn(url: &StoreUrl) -> BoxFuture<'_, Result<()>> {
    Box::pin(async move { PostgresStore::open(url)?.create_schema().await })
}
