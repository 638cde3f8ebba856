//! Locks in PostgreSQL: the store of Leasehold for whoever has a database already, and for money.
//!
//! ```no_run
//! use leasehold_postgres::PostgresStore;
//!
//! let store = PostgresStore::open(&"postgres://locks@db-1/app".parse()?)?;
//! # Ok::<(), leasehold_core::Error>(())
//! ```
//!
//! # What it promises
//!
//! - **Leases are rows** that people can read (`SELECT * FROM leasehold_locks`), judged by the server's clock alone, and
//!   committed to disk before anybody believes in them.
//! - **Any pooler may stand between**, PgBouncer in transaction mode too: there are no session locks, and statements are
//!   prepared only where the server itself answers. Nobody who holds or waits keeps a connection.
//! - **Waiters are told** by `NOTIFY`, over one connection for each process; where a pooler keeps that from them they look.
//! - **Tokens rise** over crashes, and over a failover by the clock. The token can be checked in the very transaction that
//!   writes (`leasehold explain fencing`).
//! - **The tables are made by whoever comes first**, ten at once included; `leasehold init` prints them for those who may not.
//!
//! # What it does not do
//!
//! - It cannot keep what a stand-by never had: after a failover to one that lags, leases may be gone. Their holders are told
//!   at once; `synchronous_standby_names` closes the gap.
//! - A server clock that steps forward ends leases early. Tokens protect what checks them.
//! - It takes no password from `~/.pgpass` or the environment: `password_file=` in the URL.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

pub mod advisory;
mod config;
mod database;
mod dialect;
mod direct;
mod doctor;
mod fail;
mod link;
mod prepared;
mod session;
mod tls;

pub use database::Postgres;

/// Locks in a PostgreSQL. Clones share its connections.
///
/// See the [crate] for what it promises and what it cannot.
pub type PostgresStore = leasehold_sql::SqlStore<Postgres>;
