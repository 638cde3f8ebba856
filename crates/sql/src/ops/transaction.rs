//! Updates one or more queues in a short transaction of two round trips.
//!
//! The first round trip locks the rows of the locks, which excludes other writers, and reads the queues and
//! the server's time. The client then applies the [queue state machine](leasehold_core::Queue). The second
//! round trip writes the changes, sends notifications and commits. If the client stalls in between, the
//! server disconnects it after a second (three on a slow link) and rolls back.

use std::sync::Arc;

use leasehold_core::{ClaimId, Counter, LockName, Moment, Notification, Queue, WaiterTag};

use crate::conn::database::Database;
use crate::conn::pool::{Haste, Lent};
use crate::conn::run_commit;
use crate::error::{Fail, Result, What};
use crate::ops::Context;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::Beside;
use crate::schema::statement::Statement;
use crate::state::writes::Writes;
use crate::watch::filter::is_news;
use crate::watch::listener::word_of;

/// A lock to load, and the claim id whose tombstone to load with it.
pub(crate) type Asked = (LockName, Option<ClaimId>);

/// What to do if another transaction has locked a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Others {
    /// Wait for it.
    WaitedFor,
    /// Skip that lock.
    LeftOut,
}

/// A locked queue, before and after an operation.
pub(crate) struct Ruled<'a> {
    pub(crate) name: &'a LockName,
    pub(crate) before: Loaded,
    pub(crate) line: Queue,
    /// The last token issued for this lock.
    pub(crate) last: u64,
}

/// A notification to send.
struct Letter {
    ear: Arc<str>,
    called: WaiterTag,
    word: Notification,
}

impl<D: Database> Context<D> {
    /// Applies `rule` to the queues of the given locks, which must be distinct. After a conflict, `rule` runs
    /// again on freshly loaded queues.
    pub(crate) async fn step<T>(
        &self,
        haste: Haste,
        asked: &[Asked],
        rule: impl Fn(&mut [Queue], Moment, &mut Counter) -> T + Send + Sync,
    ) -> Result<T>
    where
        T: Send,
    {
        self.client.retry(|| self.try_step(haste, asked, &rule)).await
    }

    async fn try_step<T>(
        &self,
        haste: Haste,
        asked: &[Asked],
        rule: &(impl Fn(&mut [Queue], Moment, &mut Counter) -> T + Send + Sync),
    ) -> Result<T> {
        let mut lent = self.client.pool.lend(haste).await?;
        let befores = self.take(&mut lent, asked, Others::WaitedFor).await?;
        let Some(befores) = befores.into_iter().collect::<Option<Vec<_>>>() else {
            // A cleanup deleted the row while this transaction waited for it.
            return Err(Fail::away("the lock's row was deleted during the request").to_do(What::Again));
        };
        let Some(at) = befores.first().map(|loaded| loaded.at) else {
            return Err(Fail::garbled("the request has no lock"));
        };
        let mut lines: Vec<Queue> = befores.iter().map(Loaded::swept).collect();
        let highest = befores.iter().map(|before| before.last).max().unwrap_or(0);
        let mut counter = Counter { last: highest };
        let answer = rule(&mut lines, at, &mut counter);
        let ruled = asked.iter().zip(befores).zip(lines).map(|(((name, _), before), line)| {
            let last = if counter.last == highest { before.last } else { counter.last };
            Ruled { name, before, line, last }
        });
        self.settle(lent, ruled.collect()).await?;
        Ok(answer)
    }

    /// Writes the changed queues, commits, and notifies the affected waiters.
    pub(crate) async fn settle(&self, mut lent: Lent<'_, D>, ruled: Vec<Ruled<'_>>) -> Result<()> {
        let (mut writes, mut beside, mut letters) = (Writes::default(), Vec::new(), Vec::new());
        let grants = ruled.iter().any(|ruled| ruled.last != ruled.before.last);
        for Ruled { name, before, mut line, last } in ruled {
            let told = line.concerns(&before.line).filter(|_| !leasehold_core::fault!("sql_says_nothing"));
            // Do not filter with ShedLock: its holder is not in the stored queue, so that does not show what
            // a waiter knows.
            let told = told.filter(|told| {
                self.client.shedlock.is_some() || is_news(&before.line, &line, before.at.boot, *told)
            });
            letters.extend(told.filter_map(|(member, word)| {
                Some(Letter { ear: member.life.clone()?, called: WaiterTag::of(member.id), word })
            }));
            if let (Some(table), Some(row)) = (&self.client.shedlock, &before.beside) {
                beside.extend(table.part(name, row, &mut line, before.at));
            }
            writes.note(name, &before, &line, last);
        }
        let (mine, others): (Vec<_>, Vec<_>) =
            letters.into_iter().partition(|letter| *letter.ear == *self.watcher.ear);
        beside.extend(writes.statements(&self.client.texts));
        for Letter { ear, called, word } in &others {
            beside.push(Statement::new(
                &self.client.texts.say,
                vec![(&**ear).into(), word_of(*called, *word).as_str().into()],
            ));
        }
        let mut batch =
            self.client.with_commit(beside, others.into_iter().map(|letter| letter.ear).collect());
        if grants {
            batch = self.client.pool.database.with_short_lock_waits(batch);
        }
        run_commit(&mut lent, &batch).await?;
        for Letter { ear: _, called, word } in mine {
            self.watcher.waits.tell(called, word);
        }
        lent.give_back();
        Ok(())
    }

    /// Begins a transaction, then locks and loads the given queues. An entry is `None` if its row was skipped
    /// as locked, or was deleted by a cleanup during the wait.
    pub(crate) async fn take(
        &self,
        lent: &mut Lent<'_, D>,
        asked: &[Asked],
        others: Others,
    ) -> Result<Vec<Option<Loaded>>> {
        // Lock rows in sorted order to avoid deadlocks.
        let mut names: Vec<&LockName> = asked.iter().map(|(name, _)| name).collect();
        names.sort_unstable();
        let texts = &self.client.texts;
        let each = || names.iter().map(|name| name.as_str().into());
        let ids = asked.iter().filter_map(|(_, id)| Some(id.as_ref()?.to_bytes().into()));
        // Lock all rows before reading any queue, because data read before waiting for a lock would be stale.
        let (make, heads) = match others {
            Others::WaitedFor => (&texts.make_names, &texts.heads),
            Others::LeftOut => (&texts.make_free_names, &texts.free_heads),
        };
        let mut batch = self.client.begin();
        let begun = batch.len();
        let new = names.iter().filter(|name| !self.known.has(name)).map(|name| name.as_str().into());
        batch.extend(make.of_each(new));
        let shedlock = self.client.shedlock.iter();
        batch.extend(shedlock.flat_map(|table| names.iter().flat_map(|name| table.take(name))));
        let taken = batch.len();
        batch.extend(heads.of_each(each()));
        batch.extend(texts.claims.of_each(each()));
        if leasehold_core::fault!("sql_reads_too_early") {
            let early = batch.remove(taken + 1);
            batch.insert(begun, early);
        }
        let ended = texts.ended.of_each(ids);
        let buried = ended.is_some();
        batch.extend(ended);
        match others {
            Others::WaitedFor => {}
            Others::LeftOut => batch.extend(texts.free_claims.of_each(each())),
        }
        batch.extend(
            self.client.shedlock.iter().flat_map(|table| asked.iter().map(|(name, _)| table.look(name))),
        );
        let mut answers = lent.run(&batch).await.map_err(|fail| self.client.explain(fail))?;
        if leasehold_core::fault!("sql_reads_too_early") {
            let early = answers.remove(begun);
            answers.insert(taken + 1, early);
        }
        let mut answers = answers.into_iter().skip(taken);
        let mut next = || answers.next().unwrap_or_default();
        let (heads, claims) = (next(), next());
        let ended = if buried { next() } else { Vec::new() };
        let names: Vec<&LockName> = asked.iter().map(|(name, _)| name).collect();
        let mut lines = rows::load_taken(&names, heads, claims, ended)?;
        // A skipped row may still exist, so keep it in the cache.
        let there = names.iter().copied().zip(lines.iter().map(Option::is_some));
        self.known.note(there.filter(|(_, there)| *there || others == Others::WaitedFor));
        if others == Others::LeftOut {
            rows::leave_out(&names, &mut lines, next())?;
        }
        if self.client.shedlock.is_some() {
            for (loaded, name) in lines.iter_mut().zip(names) {
                let beside = Beside::read(Some(next()), name)?;
                loaded.iter_mut().for_each(|loaded| loaded.beside.clone_from(&beside));
            }
        }
        Ok(lines)
    }
}
