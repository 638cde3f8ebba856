//! The shared implementation of Leasehold's SQL stores: queues stored as rows, short transactions and
//! notifications.
//!
//! This crate is internal to Leasehold, and has no stable API.
//!
//! Each of those stores implements [`Database`].
//!
//! # How it works
//!
//! - **One state machine.** A transaction locks and reads a lock's rows, the client applies
//!   [`Queue`](leasehold_core::Queue) to them, and the changes are written back. This takes two round trips.
//!   The simplest cases have statements of their own, which take one.
//! - **A release only notifies.** The claim that a waiter sends when it is woken gets the full TTL.
//! - **Only the server's clock decides expiry.** It is read after the row lock is acquired. If it steps back,
//!   leases are capped at their TTL. If it steps forward, they end early and only the fencing token protects
//!   the resource.
//! - **Holders and waiters keep no connection**, so any pooler works: only rows outlive a transaction. A
//!   client uses a small pool, plus one listener for all of its waiters unless they poll.
//! - **Holders go first.** Waiters reach a lock's row one at a time, so they cannot starve a renewal or a release.
//! - **The server disconnects a client that stalls** in a transaction, after a second.
//!
//! # Limitations
//!
//! - The database does not enforce the locking rules. Rows written by other programs are trusted as they are.
//! - A failover to a lagging standby can lose leases. Their holders are notified immediately, and tokens keep
//!   increasing because they follow the clock.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

mod config;
mod conn;
mod doctor;
mod error;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod ledger;
mod ops;
mod schema;
mod state;
mod store;
mod watch;

pub use config::{TIMEOUT, aliased, connect_timeout, few_connections, invalid_option, shares_shedlock};
pub use conn::database::{Connection, Database, ListenCallback};
pub use conn::hosts::standing::{Replication, Standing, Timeline};
pub use conn::hosts::{Answer, Dial, Hosts, Precedence};
pub use conn::pace::Pace;
pub use error::{Failure, Recovery, Result};
pub use schema::Setup;
pub use schema::arrays::LedgerSql;
pub use schema::dialect::GateSql;
pub use schema::dialect::{Dialect, Migration, ShedlockSql};
pub use schema::shortcuts::{Shortcuts, SingleShortcuts};
pub use schema::statement::{Cell, Row, Statement, Value};
pub use store::SqlStore;
pub use watch::listener::PROBE;
