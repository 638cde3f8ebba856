//! What a transaction is given: its plan, and the holder of its leases.

use std::time::Duration;

use leasehold_core::{BootTime, Error, LockName, Lost};

use super::done::{Row, RowKey, Verdict};
use super::fence::Fence;
use super::limits::Limits;
use super::schema::Schema;
use super::sql::Placeholders;

/// What a transaction must protect.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The lock to name in errors.
    pub name: LockName,
    /// The row to claim, for work that must happen once.
    pub row: Option<RowKey>,
    /// The fences to pass, in the order of their names. Work with a fence is rolled back if its lease is lost.
    pub fences: Vec<Fence>,
    /// A random id of 32 hexadecimal digits.
    pub run: String,
    /// Whether the work joins a transaction that its caller has begun, and will end.
    pub is_joined: bool,
    /// How long it waits, and may be idle.
    pub limits: Limits,
    /// The driver's form of a parameter.
    pub placeholders: Placeholders,
}

/// What a transaction needs from the holder of the lease.
pub trait Holder: Sync {
    /// Returns the time.
    fn now(&self) -> BootTime;

    /// Waits for this long.
    fn sleep(&self, time: Duration) -> impl Future<Output = Result<(), Error>> + Send;

    /// Fails if a lease is lost.
    fn check(&self) -> Result<(), Lost>;

    /// Fails if a lease is lost that a lock inside the work has handed over, to last until the commit.
    fn check_kept(&self) -> Result<(), Lost> {
        Ok(())
    }

    /// Is told the schema from which the row was claimed. That comes before [`judge`](Self::judge).
    fn note_schema(&self, _schema: &Schema) {}

    /// Returns the work's schema, if other callers must be able to tell that the claim is for that one.
    fn schema_to_announce(&self) -> Option<&str> {
        None
    }

    /// Is told that the work has selected another schema than that of its claim. An error rolls the work back.
    fn check_schema_change(&self, _first: &str, _second: &str) -> Result<(), Error> {
        Ok(())
    }

    /// Decides what the row of an earlier run means.
    fn judge(&self, row: &Row) -> impl Future<Output = Result<Verdict, Error>> + Send;
}
