//! Closes the connections that a client no longer uses. A server has room for few, and most processes are mostly idle.

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::BootTime;
use leasehold_core::poison::IgnorePoison as _;
use tokio::task::JoinHandle;

use super::{Idle, Pool};
use crate::conn::database::{Connection as _, Database};

/// A spare connection, or the listener's, is closed after this long without use.
pub(crate) const MAX_SPARE_IDLE: Duration = Duration::from_secs(30);
/// The last connection is closed after this long without use, unless the client holds a lease.
const MAX_LAST_IDLE: Duration = Duration::from_secs(180);

impl<D: Database> Pool<D> {
    /// Starts the task that closes unused connections on the current runtime, unless it is already running.
    pub(super) fn start_closing_unused(self: &Arc<Self>) {
        let mut task = self.closing_task.lock().ignore_poison();
        if task.as_ref().is_none_or(JoinHandle::is_finished) {
            *task = Some(tokio::spawn(close_unused(Arc::downgrade(self))));
        }
    }

    /// Returns how many connections stay open however long they are unused. A holder keeps one, because a full server
    /// would refuse the login for its next renewal. On a slow link it also keeps the spare one.
    fn reserved_connections(&self) -> usize {
        if !self.leases.is_any_held() {
            return 0;
        }
        if self.pace.is_slow() { 2 } else { 1 }
    }

    /// Removes the idle connections that have been unused for too long.
    fn take_unused(&self, now: BootTime) -> Vec<Idle<D::Connection>> {
        let reserved = self.reserved_connections();
        let mut idle = self.idle.lock().ignore_poison();
        let mut newest_first: Vec<usize> = (0..idle.len()).collect();
        newest_first.sort_by_key(|&index| Reverse((idle[index].used, index)));
        let mut unused = Vec::new();
        for (rank, index) in newest_first.into_iter().enumerate().skip(reserved) {
            let limit = if rank == 0 { MAX_LAST_IDLE } else { MAX_SPARE_IDLE };
            if now.since(idle[index].used) >= limit {
                unused.push(index);
            }
        }
        unused.sort_unstable();
        unused.into_iter().rev().map(|index| idle.remove(index)).collect()
    }

    /// Returns when to look for unused connections again. That is soon enough for one that is in use now.
    fn next_idle_check(&self, now: BootTime) -> BootTime {
        let idle = self.idle.lock().ignore_poison();
        let deadlines = idle.iter().map(|idle| idle.used.after(MAX_SPARE_IDLE));
        deadlines.filter(|deadline| *deadline > now).min().unwrap_or(now.after(MAX_SPARE_IDLE))
    }
}

/// Closes unused connections until the pool is dropped.
async fn close_unused<D: Database>(pool: Weak<Pool<D>>) {
    while let Some(pool) = pool.upgrade() {
        let clock = pool.clock.clone();
        let timeout = pool.database.timeout();
        let now = clock.now();
        let unused = pool.take_unused(now);
        let next_check = pool.next_idle_check(now);
        drop(pool);
        let closing = join_all(unused.into_iter().map(|idle| idle.connection.close_gracefully()));
        drop(tokio::time::timeout(timeout, closing).await);
        clock.sleep_until(next_check).await;
    }
}
