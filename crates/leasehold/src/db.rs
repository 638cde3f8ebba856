//! Work that commits exactly once, in your own database.
//!
//! [`Idempotent::run_in`](crate::Idempotent::run_in), [`Job::run_in`](crate::Job::run_in) and
//! [`Lock::run_in`](crate::Lock::run_in) do their work in a transaction. It also records that the work is done, or checks
//! the fencing token, or both. So no crash, lost lease or lost marker can repeat what has committed. The locks may be in any
//! store. Effects outside that database can still repeat.
//!
//! Inside that work, a lock, call or job that is given the work's `db` joins its transaction. An exclusive lock without `db` stays
//! held until the transaction ends. Neither reaches a task that the work has spawned.
//!
//! Implement [`Database`] for your driver, and create the tables of [`done_table`] and [`fence_table`] in a migration.

// Layers, from top to bottom. A module imports only from those below it.
mod run_in;

mod job_lookup;
pub(crate) mod lookup;
mod place;

pub(crate) mod guard;

mod holder;

mod tenant;

pub use leasehold_fence::work::{
    Database, Dialect, Failure, Reply, Statement, StatementKind, done_table, fence_table,
};

pub use self::run_in::sweep;
