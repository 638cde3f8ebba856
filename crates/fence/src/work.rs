//! Work that commits exactly once: every statement and decision of the `db` option. It does no I/O itself.
//!
//! The work's transaction claims a row in `leasehold_done`, checks the fences of its locks, or does both. So the record that
//! the work is done commits or rolls back with the work.
//!
//! Leasehold's library uses this module, and exports the stable part of it as `leasehold::db`.

// Layers, from top to bottom. A module imports only from those below it.
mod effects;
mod lookup;
mod sweep;
mod tables;

mod contention;
mod transaction;

mod plan;
mod sharing;

mod done;
mod fence;

mod limits;

mod diagnostics;
mod fate;
mod schema;
mod sqlite_file;

mod session;

mod failure;
mod sql;
mod tokens;

mod database;

pub use self::contention::Contention;
pub use self::database::{Database, Dialect, Failure, Reply, Statement, StatementKind};
pub use self::done::{Row, RowKey, Verdict};
pub use self::effects::{Control, Effects, InnerTransaction, SavepointUse};
pub use self::failure::Stop;
pub use self::fence::Fence;
pub use self::limits::{Limits, restore_limits};
pub use self::lookup::{OwnTable, RowAccess, probe};
pub use self::plan::{Holder, Plan};
pub use self::schema::Schema;
pub use self::sql::{
    POSTGRES_PROCESS, Placeholders, blockers, done_table, fence_table, isolation_query, show_token,
};
pub use self::sweep::sweep;
pub use self::tables::ReadsElsewhere;
pub use self::transaction::{Closed, Opened, Transaction};
