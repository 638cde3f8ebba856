//! What the stores of Leasehold in SQL databases share: a line as rows, a step as a short transaction, and waits.
//!
//! Whoever uses locks wants the `leasehold` crate; whoever adds a database writes a [`Database`] and has a store.
//!
//! # How it works
//!
//! - **One law.** The rows of a name are read under its lock, [`Line`](leasehold_core::Line) rules over them in this
//!   process, and what changed is written back: nothing of the law is said a second time in SQL. That takes two round trips.
//! - **The server's clock alone** judges leases, read after the wait for the lock. When it steps back, leases are cut to their
//!   ttl; when it steps forward they end early, and the token protects.
//! - **No connection is held** by those who hold or wait, so that any pooler may stand between: nothing outlives a
//!   transaction on the server but rows. A few connections serve all; one more hears for all who wait.
//! - **Whoever falls silent** in a transaction is thrown out by the server after a second.
//!
//! # What it does not do
//!
//! - It lets no database decide by itself who holds: rows that are written by others count as they stand.
//! - It cannot know of commits that a stand-by never had. After a failover to one that lags, leases may be gone; their
//!   holders are told at once, and tokens rise by the clock.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![forbid(unsafe_code)]

mod database;
mod doctor;
mod fail;
mod hearing;
mod lane;
mod ledger;
mod many;
mod names;
mod news;
mod places;
mod pool;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod properties;
mod rows;
mod schema;
mod shedlock;
mod statement;
mod step;
mod store;
mod texts;
mod writes;

pub use database::{Connection, Database, Dialect, Heard, ShedlockWords, Step, TIMEOUT};
pub use fail::{Fail, Result, What};
pub use hearing::HELLO;
pub use schema::Setup;
pub use shedlock::shares_shedlock;
pub use statement::{Cell, Row, Statement, Value};
pub use store::SqlStore;
