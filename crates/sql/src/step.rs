//! A step on one or several lines: one short transaction, in two round trips.
//!
//! The first takes the rows of the names, which keeps everybody else out of their lines, and reads them with the clock; the
//! [law](leasehold_core::Line) rules here; the second writes what changed, says whom it concerns, and commits. Whoever
//! falls silent between the two is thrown out by the server after a second, and nothing was done.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Called, ClaimId, Clock, Counter, Line, LockName, Moment, Word};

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

/// Between two tries, when others were in the way.
const PAUSE: Duration = Duration::from_millis(5);

/// How long somebody tries who finds others in the way.
pub(crate) struct Patience {
    until: BootTime,
}

impl Patience {
    /// Returns when it is time for another try.
    pub(crate) async fn after(&mut self, fail: Fail) -> Result<()> {
        if fail.what() != What::Again || Clock::system().now() >= self.until {
            return Err(fail);
        }
        tokio::time::sleep(PAUSE.mul_f64(0.5 + fastrand::f64())).await;
        Ok(())
    }
}

/// A name whose line is asked for, and the id whose tombstone matters.
pub(crate) type Asked = (LockName, Option<ClaimId>);

/// Who has a name that is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Others {
    /// Is waited for.
    WaitedFor,
    /// Is not: the name is left out.
    LeftOut,
}

/// What became of a line that was taken.
pub(crate) struct Ruled<'a> {
    pub(crate) name: &'a LockName,
    pub(crate) before: Loaded,
    pub(crate) line: Line,
    /// The last token that the name gave.
    pub(crate) last: u64,
}

/// One who is to be told.
struct Letter {
    ear: Arc<str>,
    called: Called,
    word: Word,
}

impl<D: Database> Core<D> {
    /// Has `rule` rule over the lines of these names, each of which stands there once. It may run again, on what others made
    /// of them meanwhile.
    pub(crate) async fn step<T>(
        &self,
        haste: Haste,
        asked: &[Asked],
        rule: impl Fn(&mut [Line], Moment, &mut Counter) -> T + Send + Sync,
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

    /// Makes sure of the tables, and begins to be patient with those who are in the way.
    pub(crate) async fn patience(&self) -> Result<Patience> {
        self.ready().await?;
        Ok(Patience { until: Clock::system().now().after(self.pool.database.timeout()) })
    }

    async fn try_step<T>(
        &self,
        haste: Haste,
        asked: &[Asked],
        rule: &(impl Fn(&mut [Line], Moment, &mut Counter) -> T + Send + Sync),
    ) -> Result<T> {
        let mut lent = self.pool.lend(haste).await?;
        let befores = self.take(&mut lent, asked, Others::WaitedFor).await?;
        let Some(befores) = befores.into_iter().collect::<Option<Vec<_>>>() else {
            // Somebody tidied it away while we waited for it.
            return Err(Fail::away("the name was removed meanwhile").to_do(What::Again));
        };
        let Some(at) = befores.first().map(|loaded| loaded.at) else {
            return Err(Fail::garbled("no line was asked for"));
        };
        let mut lines: Vec<Line> = befores.iter().map(Loaded::swept).collect();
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

    /// Writes what became of lines, ends the transaction, and tells whom it concerns.
    pub(crate) async fn settle(&self, mut lent: Lent<'_, D>, ruled: Vec<Ruled<'_>>) -> Result<()> {
        let (mut writes, mut beside, mut letters) = (Writes::default(), Vec::new(), Vec::new());
        for Ruled { name, before, mut line, last } in ruled {
            let told = line.concerns(&before.line).filter(|_| !leasehold_core::fault!("sql_says_nothing"));
            // Who has ShedLock's row stands in none of ours, so they do not say what a waiter knows.
            let told = told.filter(|told| {
                self.shedlock.is_some() || is_news(&before.line, &line, before.at.boot, *told)
            });
            letters.extend(told.filter_map(|(member, word)| {
                Some(Letter { ear: member.life.clone()?, called: Called::of(member.id), word })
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
        self.commit_and_ring(&mut lent, beside, others).await?;
        for Letter { ear: _, called, word } in mine {
            self.waits.tell(called, word);
        }
        lent.give_back();
        Ok(())
    }

    /// Begins a transaction that has the lines of these names to itself. `None` stands for what somebody else has, if that
    /// is not waited for, and for a name that was tidied away while it was.
    pub(crate) async fn take(
        &self,
        lent: &mut Lent<'_, D>,
        asked: &[Asked],
        others: Others,
    ) -> Result<Vec<Option<Loaded>>> {
        // In one order, or two who want the same names would wait for each other.
        let mut names: Vec<&LockName> = asked.iter().map(|(name, _)| name).collect();
        names.sort_unstable();
        let texts = &self.texts;
        let each = || names.iter().map(|name| name.as_str().into());
        let ids = asked.iter().filter_map(|(_, id)| Some(id.as_ref()?.to_bytes().into()));
        // All of them are taken before any line is read: what is seen before the wait for a name is no longer so.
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
        // What is left out may be there all the same.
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

    /// What begins a transaction.
    pub(crate) fn begin(&self) -> Vec<Statement> {
        self.texts.begin.iter().map(|text| Statement::new(text, Vec::new())).collect()
    }

    /// What keeps everybody else out of the line of a name.
    pub(crate) fn take_name(&self, name: &LockName) -> impl Iterator<Item = Statement> {
        let take = [&self.texts.make_names, &self.texts.heads];
        take.into_iter().filter_map(|text| text.of_each([name.as_str().into()]))
    }

    /// Writes, and ends the transaction.
    pub(crate) async fn commit(
        &self,
        lent: &mut Lent<'_, D>,
        writes: Vec<Statement>,
    ) -> Result<Vec<Vec<Row>>> {
        self.commit_and_ring(lent, writes, Vec::new()).await
    }

    /// The same, and what else it takes to be heard where a word that is written is not heard by itself.
    async fn commit_and_ring(
        &self,
        lent: &mut Lent<'_, D>,
        mut writes: Vec<Statement>,
        letters: Vec<Letter>,
    ) -> Result<Vec<Vec<Row>>> {
        writes.extend(self.texts.commit.iter().map(|text| Statement::new(text, Vec::new())));
        if let Some(ring) = &self.texts.ring {
            let mut ears: Vec<_> = letters.into_iter().map(|letter| letter.ear).collect();
            ears.sort_unstable();
            ears.dedup();
            writes.extend(ears.into_iter().map(|ear| Statement::new(ring, vec![(&*ear).into()])));
        }
        lent.run(&writes).await.map_err(|fail| match fail.what() {
            // The commit may have arrived.
            What::Away => fail.unknown(),
            _ => fail,
        })
    }
}
