//! Updates queues without writing to a pinned lease: one whose row a user's transaction has locked with `KEEP_LEASE`.

use leasehold_core::{LockName, Queue};

use crate::conn::database::Database;
use crate::conn::pool::{PooledConnection, Priority};
use crate::error::Result;
use crate::ops::Context;
use crate::ops::list::decode_name;
use crate::ops::transaction::{Commit, OnLocked, QueueUpdate, Target, WaitFor};
use crate::schema::rows::Loaded;

impl<D: Database> Context<D> {
    /// Sweeps the queue of each lock and runs `apply` on it, which may only renew leases that are not pinned. The names
    /// must be distinct. A lock that is skipped has no result.
    pub(crate) async fn update_unpinned<T>(
        &self,
        priority: Priority,
        expects_slow_link: bool,
        names: &[&LockName],
        wait_for: WaitFor,
        apply: impl Fn(&LockName, &Loaded, &mut Queue) -> T,
    ) -> Result<Vec<T>> {
        let mut conn = self.client.pool.checkout(priority).await?;
        let targets: Vec<Target> = if self.client.shedlock.is_some() && wait_for == WaitFor::Nothing {
            // ShedLock's rows cannot be skipped, but a transaction that keeps one for long has the lock's row too.
            self.unlocked(&mut conn, names).await?
        } else {
            names.iter().map(|name| ((*name).clone(), None)).collect()
        };
        if targets.is_empty() {
            conn.recycle();
            return Ok(Vec::new());
        }
        let begin = self.client.begin_with(expects_slow_link);
        let queues = self.lock_queues(&mut conn, begin, &targets, OnLocked::Report(wait_for)).await?;
        let mut results = Vec::new();
        let mut updates = Vec::new();
        for ((name, _), before) in targets.iter().zip(queues) {
            let Some(before) = before else { continue };
            let mut queue = before.swept();
            let mut pinned = before.queue.members.iter().filter(|entry| before.pinned.contains(&entry.id));
            let sweeps_pinned = pinned.any(|entry| !queue.members.contains(entry));
            // A step of the clock, or a change of ShedLock's row, must be applied to the whole queue or not at all.
            if sweeps_pinned
                && (before.clock_adjusted(before.at.boot) != before.queue || before.shedlock_row.is_some())
            {
                continue;
            }
            results.push(apply(name, &before, &mut queue));
            let queue = if sweeps_pinned { without_sweep(&before, &queue) } else { queue };
            updates.push(QueueUpdate { name, last: before.last, before, queue });
        }
        self.save_and_commit(conn, updates, Commit::default()).await?;
        Ok(results)
    }

    /// Returns the locks whose rows no transaction has locked at this moment.
    async fn unlocked(&self, conn: &mut PooledConnection<'_, D>, names: &[&LockName]) -> Result<Vec<Target>> {
        let mut probe = self.client.begin();
        let at = probe.len();
        probe.extend(
            self.client.queries.lock_free_rows.of_each(names.iter().map(|name| name.as_str().into())),
        );
        let rows = conn.run(&self.client.with_commit(probe)).await?.into_iter().nth(at);
        rows.into_iter().flatten().map(|row| Ok((decode_name(row)?, None))).collect()
    }
}

/// Returns the stored queue with the live leases of `after`. What has expired is left to a later sweep.
fn without_sweep(before: &Loaded, after: &Queue) -> Queue {
    let mut queue = before.queue.clone();
    for entry in queue.members.iter_mut().filter(|it| it.held.is_some() && !before.pinned.contains(&it.id)) {
        if let Some(renewed) = after.members.iter().find(|other| other.id == entry.id) {
            entry.clone_from(renewed);
        }
    }
    queue
}
