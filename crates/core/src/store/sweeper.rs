//! The removal of expired data and of old history, in short steps.

use std::time::Duration;

use async_trait::async_trait;

use crate::{LockName, Result};

/// The result of one step of a pass over a store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Swept {
    /// The number of items that the step examined.
    pub examined: u64,
    /// The number of items that it removed, or in a dry run would have removed.
    pub removed: u64,
    /// The position of the next step, or `None` after the last.
    pub next: Option<String>,
}

impl Swept {
    /// Creates the result of a step.
    #[must_use]
    pub fn new(examined: u64, removed: u64, next: Option<String>) -> Self {
        Self { examined, removed, next }
    }
}

/// Removes what a store would otherwise keep forever.
///
/// A pass begins at the empty position, and each step returns the next. A step does a bounded amount of work, however
/// much the store holds. Any client may continue from a position, at any time, and steps may be repeated or dropped. A
/// position that the store cannot read begins a new pass.
#[async_trait]
pub trait Sweeper: Send + Sync {
    /// Returns whether expired data stays until [`sweep`](Self::sweep) removes it. The default is `false`.
    fn needs_sweeping(&self) -> bool {
        false
    }

    /// Takes one step of removing expired claims, tombstones, cooldowns, markers and counters. It never lowers a token,
    /// and removes nothing that still has an effect. The default does nothing.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn sweep(&self, from: &str, dry_run: bool) -> Result<Swept> {
        let _ = (from, dry_run);
        Ok(Swept::default())
    }

    /// Takes one step of finding the locks that have a record of at least this age. Returns at most a few hundred, which
    /// later steps may repeat, and the next position.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried.
    async fn old_records(&self, age: Duration, from: &str) -> Result<(Vec<LockName>, Option<String>)>;

    /// Removes each lock's records of at least the given age, and returns their number.
    ///
    /// # Errors
    ///
    /// Fails if the store cannot be queried. Some records may have been removed.
    async fn remove_records(&self, locks: &[(LockName, Duration)], dry_run: bool) -> Result<u64>;
}
