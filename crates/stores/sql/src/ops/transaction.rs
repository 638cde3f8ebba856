//! Updates one or more queues in a short transaction of two round trips.
//!
//! The first round trip locks the rows of the locks, which excludes other writers, and reads the queues and
//! the server's time. The client then applies the [queue state machine](leasehold_core::Queue). The second
//! round trip writes the changes, sends notifications and commits. If the client stalls in between, the
//! server disconnects it after a second (three on a slow link) and rolls back.

use leasehold_core::store_support::row_limits::MAX_QUEUE_ENTRIES;
use leasehold_core::{ClaimId, Counter, LockName, Moment, Queue, QueueEntry, WaiterTag};

use crate::conn::database::Database;
use crate::conn::pool::{PooledConnection, Priority};
use crate::conn::run_commit;
use crate::error::{Failure, Recovery, Result};
use crate::ops::Context;
use crate::ops::gate::Passage;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::ShedlockRow;
use crate::schema::statement::Statement;
use crate::state::writes::Writes;
use crate::watch::filter::is_informative;
use crate::watch::notice::Notice;

/// A lock to load, and the claim id whose tombstone to load with it.
pub(crate) type Target = (LockName, Option<ClaimId>);

/// Whose request a transaction serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// That of a holder, or of a waiter whose turn has come.
    Holder,
    /// That of a claim which is not known to get the lock, or its withdrawal.
    Waiter,
}

/// How a transaction ends.
#[derive(Debug, Default)]
pub(crate) struct Commit {
    /// Whether it need not wait for the disk, and so frees its rows sooner.
    pub(crate) is_relaxed: bool,
    /// The statement that follows it.
    pub(crate) then: Option<Statement>,
}

/// What to do if another transaction has locked a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnLocked {
    /// Wait for it.
    Wait,
    /// Skip that lock.
    Skip,
    /// Report which leases are pinned, and wait for one row at most.
    Report(WaitFor),
}

/// The row that a transaction waits for. It skips a lock whose own row is locked, unless it waits for that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitFor {
    Nothing,
    /// The lock's row, which other clients keep briefly.
    Name,
    /// This lease's row, before the lock's, so that the lock's other holders can renew meanwhile.
    Lease(ClaimId),
}

/// A locked queue, before and after an operation.
pub(crate) struct QueueUpdate<'a> {
    pub(crate) name: &'a LockName,
    pub(crate) before: Loaded,
    pub(crate) queue: Queue,
    /// The last token issued for this lock.
    pub(crate) last: u64,
}

impl QueueUpdate<'_> {
    /// Returns whether a crash may undo a waiter's request: it has changed no lease or cooldown, and reports no grant.
    pub(crate) fn concerns_only_waiters(&self, (_, id): &Target) -> bool {
        fn leases(queue: &Queue) -> impl Iterator<Item = &QueueEntry> {
            queue.members.iter().filter(|entry| entry.held.is_some())
        }
        let Self { name: _, before, queue, last } = self;
        *last == before.last
            && queue.cooldown == before.queue.cooldown
            && before.shedlock_row.is_none()
            && leases(queue).eq(leases(&before.queue))
            && leases(queue).all(|lease| Some(lease.id) != *id)
    }
}

impl<D: Database> Context<D> {
    /// Runs `apply` on the queues of the given locks, which must be distinct. After a conflict, `apply` runs
    /// again on freshly loaded queues.
    pub(crate) async fn transact<T>(
        &self,
        role: Role,
        targets: &[Target],
        apply: impl Fn(&mut [Queue], Moment, &mut Counter) -> T + Send + Sync,
    ) -> Result<T>
    where
        T: Send,
    {
        self.client.retry(|| self.try_transact(Priority::Normal, role, None, targets, &apply)).await
    }

    /// One attempt of [`transact`](Self::transact).
    pub(super) async fn try_transact<T>(
        &self,
        priority: Priority,
        role: Role,
        passage: Option<&Passage>,
        targets: &[Target],
        apply: &(impl Fn(&mut [Queue], Moment, &mut Counter) -> T + Send + Sync),
    ) -> Result<T> {
        let mut conn = self.client.pool.checkout(priority).await?;
        let mut begin = self.client.begin();
        if let Some(passage) = passage {
            passage.enter(&mut begin);
        }
        let originals = self.lock_queues(&mut conn, begin, targets, OnLocked::Wait).await?;
        let Some(originals) = originals.into_iter().collect::<Option<Vec<_>>>() else {
            // A sweep deleted the row while this transaction waited for it.
            return Err(Failure::disconnected("the lock's row was deleted during the request")
                .with_recovery(Recovery::Again));
        };
        let Some(at) = originals.first().map(|loaded| loaded.at) else {
            return Err(Failure::invalid_data("the request has no lock"));
        };
        let mut queues: Vec<Queue> = originals.iter().map(Loaded::swept).collect();
        let highest = originals.iter().map(|before| before.last).max().unwrap_or(0);
        let mut counter = Counter { last: highest };
        let result = apply(&mut queues, at, &mut counter);
        let updates = targets.iter().zip(originals).zip(queues).map(|(((name, _), before), queue)| {
            let last = if counter.last == highest { before.last } else { counter.last };
            QueueUpdate { name, before, queue, last }
        });
        let updates: Vec<_> = updates.collect();
        let is_relaxed = role == Role::Waiter
            && updates.iter().zip(targets).all(|(update, target)| update.concerns_only_waiters(target));
        let commit = Commit { is_relaxed, then: passage.and_then(Passage::leave) };
        self.save_and_commit(conn, updates, commit).await?;
        Ok(result)
    }

    /// Writes the changed queues, commits, and notifies the affected waiters.
    pub(crate) async fn save_and_commit(
        &self,
        mut conn: PooledConnection<'_, D>,
        updates: Vec<QueueUpdate<'_>>,
        commit: Commit,
    ) -> Result<()> {
        let Commit { is_relaxed, then } = commit;
        let mut writes = Writes::default();
        let mut statements = Vec::from_iter(D::RELAXED_COMMIT.filter(|_| is_relaxed).map(Statement::from));
        let mut local = Vec::new();
        let mut others = Vec::new();
        let grants = updates.iter().any(|update| update.last != update.before.last);
        for QueueUpdate { name, before, mut queue, last } in updates {
            // Do not filter with ShedLock: its holder is not in the stored queue, so that does not show what
            // a waiter knows.
            let affected = queue.concerns(&before.queue).filter(|affected| {
                self.client.shedlock.is_some()
                    || is_informative(&before.queue, &queue, before.at.boot, *affected)
            });
            for (entry, kind) in affected.filter(|_| !leasehold_core::fault!("sql_skips_notification")) {
                let notice = Notice { tag: WaiterTag::of(entry.id), kind };
                // An entry that names no listener polls, but may be this client's own.
                match entry.liveness_id.as_ref().filter(|id| Some(id.as_ref()) != self.watcher.address()) {
                    Some(listener_id) => others.push((listener_id.clone(), notice)),
                    None => local.push(notice),
                }
            }
            if let (Some(table), Some(row)) = (&self.client.shedlock, &before.shedlock_row) {
                statements.extend(table.sync_row(name, row, &mut queue, before.at));
            }
            rows::check_length(&queue)?;
            writes.diff(name, &before, &queue, last);
        }
        statements.extend(writes.statements(&self.client.queries));
        if let Some(notify) = &self.client.queries.notify {
            for (listener_id, notice) in &others {
                statements.push(Statement::new(
                    notify,
                    vec![(&**listener_id).into(), notice.encode().as_str().into()],
                ));
            }
        }
        let mut batch = self.client.with_commit(statements);
        batch.extend(then);
        if grants {
            batch = self.client.pool.database.with_short_lock_waits(batch);
        }
        run_commit(&mut conn, &batch).await?;
        for notice in local {
            self.watcher.deliver(notice);
        }
        conn.recycle();
        Ok(())
    }

    /// Runs `begin`, then locks and loads the given queues. An entry is `None` if its row was skipped
    /// as locked, or was deleted by a sweep during the wait.
    pub(crate) async fn lock_queues(
        &self,
        conn: &mut PooledConnection<'_, D>,
        begin: Vec<Statement>,
        targets: &[Target],
        on_locked: OnLocked,
    ) -> Result<Vec<Option<Loaded>>> {
        // Lock rows in sorted order to avoid deadlocks.
        let mut names: Vec<&LockName> = targets.iter().map(|(name, _)| name).collect();
        names.sort_unstable();
        let queries = &self.client.queries;
        let each = || names.iter().map(|name| name.as_str().into());
        // If the limit cuts the rows short, some queue is too long and is refused.
        let limited = |mut statement: Statement| {
            statement.values.push(rows::number((names.len() * MAX_QUEUE_ENTRIES + 1) as u64));
            statement
        };
        let ids = targets.iter().filter_map(|(_, id)| Some(id.as_ref()?.to_bytes().into()));
        // Lock all rows before reading any queue, because data read before waiting for a lock would be stale.
        let waits_for_name = matches!(on_locked, OnLocked::Wait | OnLocked::Report(WaitFor::Name));
        let (insert, lock_rows) = if waits_for_name {
            (&queries.insert_locks, &queries.lock_rows)
        } else {
            (&queries.insert_locks_nowait, &queries.lock_free_rows)
        };
        let mut batch = begin;
        if let OnLocked::Report(WaitFor::Lease(id)) = on_locked {
            batch.extend(
                each().map(|name| Statement::new(&queries.lock_lease, vec![name, id.to_bytes().into()])),
            );
        }
        let after_begin = batch.len();
        let new = names.iter().filter(|name| !self.known.contains(name)).map(|name| name.as_str().into());
        batch.extend(insert.of_each(new));
        let shedlock = self.client.shedlock.iter();
        batch.extend(shedlock.flat_map(|table| names.iter().flat_map(|name| table.take(name))));
        let first_result = batch.len();
        batch.extend(lock_rows.of_each(each()));
        batch.extend(queries.claims.of_each(each()).map(limited));
        if leasehold_core::fault!("sql_reads_before_row_lock") {
            let claims_query = batch.remove(first_result + 1);
            batch.insert(after_begin, claims_query);
        }
        let tombstones = queries.tombstones.of_each(ids);
        let has_ids = tombstones.is_some();
        batch.extend(tombstones);
        match on_locked {
            OnLocked::Wait => {}
            OnLocked::Skip => batch.extend(queries.lock_free_claims.of_each(each()).map(limited)),
            OnLocked::Report(_) => batch.extend(queries.lock_free_leases.of_each(each()).map(limited)),
        }
        batch.extend(
            self.client.shedlock.iter().flat_map(|table| targets.iter().map(|(name, _)| table.look(name))),
        );
        let mut results =
            conn.run(&batch).await.map_err(|failure| self.client.explain_missing_table(failure))?;
        if leasehold_core::fault!("sql_reads_before_row_lock") {
            let claims_query = results.remove(after_begin);
            results.insert(first_result + 1, claims_query);
        }
        let mut results = results.into_iter().skip(first_result);
        let mut next = || results.next().unwrap_or_default();
        let lock_rows = next();
        let claims = next();
        let tombstones = if has_ids { next() } else { Vec::new() };
        let names: Vec<&LockName> = targets.iter().map(|(name, _)| name).collect();
        let mut queues = rows::load_locked(&names, lock_rows, claims, tombstones)?;
        // A skipped row may still exist, so keep it in the cache.
        let exists = names.iter().copied().zip(queues.iter().map(Option::is_some));
        self.known.update(exists.filter(|(_, exists)| *exists || waits_for_name));
        match on_locked {
            OnLocked::Wait => {}
            OnLocked::Skip => rows::drop_contended(&names, &mut queues, next())?,
            OnLocked::Report(_) => rows::mark_pinned(&names, &mut queues, next())?,
        }
        if self.client.shedlock.is_some() {
            for (loaded, name) in queues.iter_mut().zip(names) {
                let row = ShedlockRow::read(Some(next()), name)?;
                loaded.iter_mut().for_each(|loaded| loaded.set_shedlock_row(row.clone()));
            }
        }
        Ok(queues)
    }
}
