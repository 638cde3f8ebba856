//! Cleans up the rows of locks that are no longer used.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::conn::database::Database;
use crate::conn::pool::{Priority, lock};
use crate::error::Result;
use crate::ops::Context;
use crate::ops::list::decode_name;
use crate::ops::transaction::WaitFor;
use crate::schema::rows::number;
use crate::schema::statement::Statement;

/// A busy client cleans up after this many operations.
const CLEANUP_EVERY: u32 = 1024;
/// A short-lived client cleans up on one operation in this many, at random. A typical cron job makes only
/// two.
const CLEANUP_ONE_IN: u32 = 256;
/// A client counts as short-lived until it has made this many operations.
const SHORT_LIVED_OPS: u32 = 32;
/// The minimum interval between a busy client's cleanups. Each reads all tombstones, and a busy client leaves
/// thousands per second.
const MIN_CLEANUP_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum interval, after a cleanup that was very slow.
const MAX_CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
/// A busy client spends at most one part in this many on cleanups. Each reads every name that was used in the last day.
const CLEANUP_SHARE: u32 = 50;
/// Maximum locks swept per cleanup.
const MAX_SWEPT_LOCKS: i64 = 100;

impl<D: Database> Context<D> {
    /// Runs a cleanup if one is due. Errors are only logged, because a later cleanup retries.
    pub(crate) async fn cleanup_if_due(&self) {
        let ops = self.ops_since_cleanup.fetch_add(1, Ordering::Relaxed);
        let by_chance = ops < SHORT_LIVED_OPS && fastrand::u32(..CLEANUP_ONE_IN) == 0;
        if by_chance || (ops >= CLEANUP_EVERY && self.interval_has_passed()) {
            self.ops_since_cleanup.store(0, Ordering::Relaxed);
            let started = self.client.clock.now();
            let result = Box::pin(self.cleanup()).await;
            let pause = self.client.clock.now().since(started).saturating_mul(CLEANUP_SHARE);
            *lock(&self.next_cleanup) =
                started.after(pause.clamp(MIN_CLEANUP_INTERVAL, MAX_CLEANUP_INTERVAL));
            if let Err(failure) = result {
                tracing::debug!(
                    target: "leasehold_sql::names",
                    why = failure.message(),
                    "cannot delete expired rows; will retry later"
                );
            }
        }
    }

    fn interval_has_passed(&self) -> bool {
        let now = self.client.clock.now();
        let mut next = lock(&self.next_cleanup);
        let due = now >= *next;
        if due {
            *next = now.after(MIN_CLEANUP_INTERVAL);
        }
        due
    }

    async fn cleanup(&self) -> Result<()> {
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        let expired = conn
            .run(&[Statement::new(&self.client.queries.expired_locks, vec![MAX_SWEPT_LOCKS.into()])])
            .await?;
        conn.recycle();
        for row in expired.into_iter().flatten() {
            // An empty operation sweeps the queue and notifies its waiters.
            self.update_unpinned(Priority::Normal, &[&decode_name(row)?], WaitFor::Nothing, |_, _, _| ())
                .await?;
        }
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        for text in &self.client.queries.cleanup {
            conn.run(&[Statement::new(text, Vec::new())]).await?;
        }
        let excess =
            conn.run(&[Statement::new(&self.client.queries.newest_excess_record, Vec::new())]).await?;
        if let Some(mut row) = excess.into_iter().flatten().next() {
            conn.run(&[Statement::new(&self.client.queries.delete_old_records, vec![number(row.count()?)])])
                .await?;
        }
        conn.recycle();
        Ok(())
    }
}
