//! Lists lock names, and cleans up the rows of locks that are no longer used.

use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::LockName;

use crate::database::Database;
use crate::fail::{Fail, Result};
use crate::pool::{Haste, lock};
use crate::statement::{Row, Statement, Value};
use crate::step::Asked;
use crate::store::Core;

/// A busy client cleans up after this many operations.
const EVERY: u32 = 1024;
/// A short-lived client cleans up on one operation in this many, at random. A typical cron job makes only
/// two.
const ONE_IN: u32 = 256;
/// A client counts as short-lived until it has made this many operations.
const FEW: u32 = 32;
/// The minimum interval between a busy client's cleanups. Each reads all tombstones, and a busy client leaves
/// thousands per second.
const PAUSE: Duration = Duration::from_secs(5);
/// Maximum size of the cache of locks that have a row.
const MOST_KNOWN: usize = 10_000;
/// Maximum locks swept per cleanup.
const MOST_NAMES: i64 = 100;

/// The locks that had a row when last accessed. The insert is skipped for them.
#[derive(Debug, Default)]
pub(crate) struct Known(Mutex<HashSet<LockName>>);

impl Known {
    pub(crate) fn has(&self, name: &LockName) -> bool {
        lock(&self.0).contains(name)
    }

    /// Adds the locks that have a row, and removes those that do not.
    pub(crate) fn note<'a>(&self, names: impl Iterator<Item = (&'a LockName, bool)>) {
        let mut known = lock(&self.0);
        for (name, there) in names {
            if !there {
                known.remove(name);
            } else if !known.contains(name) {
                if known.len() >= MOST_KNOWN {
                    known.clear();
                }
                known.insert(name.clone());
            }
        }
    }
}

impl<D: Database> Core<D> {
    /// Returns up to `most` names in use that start with `prefix` and sort after `after`, in byte order.
    pub(crate) async fn names(
        &self,
        prefix: &str,
        after: Option<&LockName>,
        most: i64,
    ) -> Result<Vec<LockName>> {
        let now = self.read(Statement::new(&self.texts.now, Vec::new())).await?;
        let now = now.into_iter().next().ok_or_else(|| Fail::garbled("the server time is missing"))?.int()?;
        let after: Value = after.map_or("", LockName::as_str).into();
        let (prefixed, now): (Value, Value) = (prefix.into(), now.into());
        let holders = [after.clone(), prefixed.clone(), now.clone(), now.clone(), now.clone()];
        let values = holders.into_iter().chain([after, prefixed, now, most.into()]).collect();
        let rows = self.read(Statement::new(&self.texts.names, values)).await?;
        let names = rows.into_iter().map(name_of).collect::<Result<Vec<_>>>()?;
        Ok(names.into_iter().take_while(|name| name.as_str().starts_with(prefix)).collect())
    }

    /// Runs a cleanup if one is due. Errors are only logged, because a later cleanup retries.
    pub(crate) async fn tidy_seldom(&self) {
        let steps = self.steps.fetch_add(1, Ordering::Relaxed);
        let rarely = steps < FEW && fastrand::u32(..ONE_IN) == 0;
        if rarely || (steps >= EVERY && self.may_tidy()) {
            self.steps.store(0, Ordering::Relaxed);
            if let Err(fail) = self.tidy().await {
                tracing::debug!(why = fail.message(), "cannot delete expired rows; will retry later");
            }
        }
    }

    fn may_tidy(&self) -> bool {
        let now = self.clock.now();
        let mut last = lock(&self.tidied);
        let may = now.since(*last) >= PAUSE;
        if may {
            *last = now;
        }
        may
    }

    async fn tidy(&self) -> Result<()> {
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let lapsed = lent.run(&[Statement::new(&self.texts.lapsed, vec![MOST_NAMES.into()])]).await?;
        lent.give_back();
        for row in lapsed.into_iter().flatten() {
            // An empty operation sweeps the queue and notifies its waiters.
            let asked: [Asked; 1] = [(name_of(row)?, None)];
            self.step(Haste::Usual, &asked, |_, _, _| ()).await?;
        }
        let mut lent = self.pool.lend(Haste::Usual).await?;
        for text in &self.texts.tidy {
            lent.run(&[Statement::new(text, Vec::new())]).await?;
        }
        lent.give_back();
        Ok(())
    }
}

fn name_of(mut row: Row) -> Result<LockName> {
    LockName::parse(&row.text()?).map_err(|error| Fail::garbled(&error.to_string()))
}
