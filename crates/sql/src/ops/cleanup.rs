//! Cleans up the rows of locks that are no longer used.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::conn::database::Database;
use crate::conn::pool::{Haste, lock};
use crate::error::Result;
use crate::ops::Context;
use crate::ops::list::name_of;
use crate::ops::transaction::Asked;
use crate::schema::statement::Statement;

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
/// Maximum locks swept per cleanup.
const MOST_NAMES: i64 = 100;

impl<D: Database> Context<D> {
    /// Runs a cleanup if one is due. Errors are only logged, because a later cleanup retries.
    pub(crate) async fn tidy_seldom(&self) {
        let steps = self.ops_since_cleanup.fetch_add(1, Ordering::Relaxed);
        let rarely = steps < FEW && fastrand::u32(..ONE_IN) == 0;
        if rarely || (steps >= EVERY && self.may_tidy()) {
            self.ops_since_cleanup.store(0, Ordering::Relaxed);
            if let Err(fail) = self.tidy().await {
                tracing::debug!(target: "leasehold_sql::names", why = fail.message(), "cannot delete expired rows; will retry later");
            }
        }
    }

    fn may_tidy(&self) -> bool {
        let now = self.client.clock.now();
        let mut last = lock(&self.last_cleanup);
        let may = now.since(*last) >= PAUSE;
        if may {
            *last = now;
        }
        may
    }

    async fn tidy(&self) -> Result<()> {
        let mut lent = self.client.pool.lend(Haste::Usual).await?;
        let lapsed = lent.run(&[Statement::new(&self.client.texts.lapsed, vec![MOST_NAMES.into()])]).await?;
        lent.give_back();
        for row in lapsed.into_iter().flatten() {
            // An empty operation sweeps the queue and notifies its waiters.
            let asked: [Asked; 1] = [(name_of(row)?, None)];
            self.step(Haste::Usual, &asked, |_, _, _| ()).await?;
        }
        let mut lent = self.client.pool.lend(Haste::Usual).await?;
        for text in &self.client.texts.tidy {
            lent.run(&[Statement::new(text, Vec::new())]).await?;
        }
        lent.give_back();
        Ok(())
    }
}
