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

pub use database::Postgres;

/// A store that keeps locks in PostgreSQL. Clones share one connection pool.
///
/// See the [crate] documentation for guarantees and limitations.
pub type PostgresStore = leasehold_sql::SqlStore<Postgres>;
