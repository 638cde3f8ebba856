//! Updates one or more queues in a short transaction of two round trips.
//!
//! The first round trip locks the rows of the locks, which excludes other writers, and reads the queues and
//! the server's time. The client then applies the [queue state machine](leasehold_core::Queue). The second
//! round trip writes the changes, sends notifications and commits. If the client stalls in between, the
//! server disconnects it after a second (three on a slow link) and rolls back.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, ClaimId, Clock, Counter, LockName, Moment, Notification, Queue, WaiterTag};

use crate::database::Database;
use crate::fail::{Fail, Result, What};
use crate::hearing::word_of;
use crate::news::is_news;
use crate::pool::{Haste, Lent};
use crate::rows::{self, Loaded};
use crate::shedlock::Beside;
use crate::statement::{Row, Statement};
use crate::store::Core;
use crate::writes::Writes;

/// The delay before retrying after a conflict.
const PAUSE: Duration = Duration::from_millis(5);

/// The deadline for retrying after conflicts.
pub(crate) struct Patience {
    until: BootTime,
}

impl Patience {
    /// Sleeps before the next attempt. Returns `fail` if it is not retryable or the deadline has passed.
    pub(crate) async fn after(&mut self, fail: Fail) -> Result<()> {
        if fail.what() != What::Again || Clock::system().now() >= self.until {
            return Err(fail);
        }
        tokio::time::sleep(PAUSE.mul_f64(0.5 + fastrand::f64())).await;
        Ok(())
    }
}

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

impl<D: Database> Core<D> {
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
        let mut patience = self.patience().await?;
        loop {
            match self.try_step(haste, asked, &rule).await {
                Ok(answer) => return Ok(answer),
                Err(fail) => patience.after(fail).await?,
            }
        }
    }

    /// Ensures that the tables exist, and starts the retry deadline.
    pub(crate) async fn patience(&self) -> Result<Patience> {
        self.ready().await?;
        Ok(Patience { until: Clock::system().now().after(self.pool.database.timeout()) })
    }

    async fn try_step<T>(
        &self,
        haste: Haste,
        asked: &[Asked],
        rule: &(impl Fn(&mut [Queue], Moment, &mut Counter) -> T + Send + Sync),
    ) -> Result<T> {
        let mut lent = self.pool.lend(haste).await?;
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
                self.shedlock.is_some() || is_news(&before.line, &line, before.at.boot, *told)
            });
            letters.extend(told.filter_map(|(member, word)| {
                Some(Letter { ear: member.life.clone()?, called: WaiterTag::of(member.id), word })
            }));
            if let (Some(table), Some(row)) = (&self.shedlock, &before.beside) {
                beside.extend(table.part(name, row, &mut line, before.at));
            }
            writes.note(name, &before, &line, last);
        }
        let (mine, others): (Vec<_>, Vec<_>) =
            letters.into_iter().partition(|letter| *letter.ear == *self.ear);
        beside.extend(writes.statements(&self.texts));
        for Letter { ear, called, word } in &others {
            beside.push(Statement::new(
                &self.texts.say,
                vec![(&**ear).into(), word_of(*called, *word).as_str().into()],
            ));
        }
        let mut batch = self.with_commit(beside, others);
        if grants {
            batch = self.pool.database.with_short_lock_waits(batch);
        }
        run_commit(&mut lent, &batch).await?;
        for Letter { ear: _, called, word } in mine {
            self.waits.tell(called, word);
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
        let texts = &self.texts;
        let each = || names.iter().map(|name| name.as_str().into());
        let ids = asked.iter().filter_map(|(_, id)| Some(id.as_ref()?.to_bytes().into()));
        // Lock all rows before reading any queue, because data read before waiting for a lock would be stale.
        let (make, heads) = match others {
            Others::WaitedFor => (&texts.make_names, &texts.heads),
            Others::LeftOut => (&texts.make_free_names, &texts.free_heads),
        };
        let mut batch = self.begin();
        let begun = batch.len();
        let new = names.iter().filter(|name| !self.known.has(name)).map(|name| name.as_str().into());
        batch.extend(make.of_each(new));
        let shedlock = self.shedlock.iter();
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
        batch.extend(self.shedlock.iter().flat_map(|table| asked.iter().map(|(name, _)| table.look(name))));
        let mut answers = lent.run(&batch).await.map_err(|fail| self.explain(fail))?;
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
        if self.shedlock.is_some() {
            for (loaded, name) in lines.iter_mut().zip(names) {
                let beside = Beside::read(Some(next()), name)?;
                loaded.iter_mut().for_each(|loaded| loaded.beside.clone_from(&beside));
            }
        }
        Ok(lines)
    }

    /// Returns the statements that begin a transaction.
    pub(crate) fn begin(&self) -> Vec<Statement> {
        let texts = if self.pool.is_slow() { &self.texts.begin_slow } else { &self.texts.begin };
        texts.iter().map(|text| Statement::new(text, Vec::new())).collect()
    }

    /// Returns the statements that lock one queue against other writers.
    pub(crate) fn take_name(&self, name: &LockName) -> impl Iterator<Item = Statement> {
        let take = [&self.texts.make_names, &self.texts.heads];
        take.into_iter().filter_map(|text| text.of_each([name.as_str().into()]))
    }

    /// Runs `writes` and commits.
    pub(crate) async fn commit(
        &self,
        lent: &mut Lent<'_, D>,
        writes: Vec<Statement>,
    ) -> Result<Vec<Vec<Row>>> {
        run_commit(lent, &self.with_commit(writes, Vec::new())).await
    }

    /// Appends the commit, and the wake-ups for databases that do not deliver notifications by themselves.
    fn with_commit(&self, mut writes: Vec<Statement>, letters: Vec<Letter>) -> Vec<Statement> {
        writes.extend(self.texts.commit.iter().map(|text| Statement::new(text, Vec::new())));
        if let Some(ring) = &self.texts.ring {
            let mut ears: Vec<_> = letters.into_iter().map(|letter| letter.ear).collect();
            ears.sort_unstable();
            ears.dedup();
            writes.extend(ears.into_iter().map(|ear| Statement::new(ring, vec![(&*ear).into()])));
        }
        writes
    }
}

/// Runs a batch that contains a commit.
async fn run_commit<D: Database>(lent: &mut Lent<'_, D>, batch: &[Statement]) -> Result<Vec<Vec<Row>>> {
    lent.run(batch).await.map_err(|fail| match fail.what() {
        // The commit may have reached the server.
        What::Away => fail.unknown(),
        _ => fail,
    })
}
