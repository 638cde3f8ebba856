//! The steps before and after the work, in a transaction of its own or in its caller's.

use std::time::Duration;

use leasehold_core::{BootTime, Busy, Error, LockName, Lost, fault};

use super::database::{Database, Dialect, StatementKind};
use super::done::{Found, Row, RowKey, Verdict};
use super::failure::{Cause, Fault, Stop, unusable};
use super::fence::Fence;
use super::limits::{self, Limits};
use super::session::{Outcome, Session};
use super::sql::Placeholders;

/// What a transaction must protect.
#[derive(Debug, Clone)]
pub struct Plan {
    /// The lock to name in errors.
    pub name: LockName,
    /// The row to claim, for work that must happen once.
    pub row: Option<RowKey>,
    /// The fences to pass, in the order of their names. Work with a fence is rolled back if its lease is lost.
    pub fences: Vec<Fence>,
    /// A random id of 32 hexadecimal digits.
    pub run: String,
    /// Whether the work joins a transaction that its caller has begun, and will end.
    pub is_joined: bool,
    /// How long it waits, and may be idle.
    pub limits: Limits,
    /// The driver's form of a parameter.
    pub placeholders: Placeholders,
}

/// What a transaction needs from the holder of the lease.
pub trait Holder: Sync {
    /// Returns the time.
    fn now(&self) -> BootTime;

    /// Waits for this long.
    fn sleep(&self, time: Duration) -> impl Future<Output = Result<(), Error>> + Send;

    /// Fails if a lease is lost.
    fn check(&self) -> Result<(), Lost>;

    /// Fails if a lease is lost that a lock inside the work has handed over, to last until the commit.
    fn check_kept(&self) -> Result<(), Lost> {
        Ok(())
    }

    /// Decides what the row of an earlier run means.
    fn judge(&self, row: &Row) -> impl Future<Output = Result<Verdict, Error>> + Send;
}

/// The result of [`Transaction::open`].
#[derive(Debug)]
pub enum Opened {
    /// Do the work, and then call [`close`](Transaction::close) or [`abort`](Transaction::abort).
    Work,
    /// An earlier run has done the work. The transaction is closed.
    Done(Row),
}

/// The result of [`Transaction::close`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Closed {
    /// Whether MySQL has committed in the middle of the work, as it does at DDL. A crash would have repeated that part.
    pub was_split: bool,
}

/// The statements around one run of the work.
#[derive(Debug)]
pub struct Transaction {
    plan: Plan,
    /// Whether there may be something to roll back.
    is_begun: bool,
    /// Whether the session may have our limits.
    is_limited: bool,
    /// Whether a statement has failed that leaves the connection in an unknown state.
    is_damaged: bool,
    /// The time just before the work began.
    opened_at: Option<BootTime>,
    /// The run whose row must exist for the work to count as done.
    done_by: Option<String>,
}

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

impl Transaction {
    /// Prepares a transaction. It runs no statement.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self { plan, is_begun: false, is_limited: false, is_damaged: false, opened_at: None, done_by: None }
    }

    /// Returns what it protects.
    #[must_use]
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns whether the connection is as it was found, and can be used again.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        !self.is_begun && !self.is_limited && !self.is_damaged
    }

    /// Begins, claims the row and passes the fences. A transaction of its own is retried after a conflict.
    ///
    /// # Errors
    ///
    /// It has rolled back. The error is `Busy` if another transaction has stayed open for the whole wait.
    pub async fn open<D: Database>(
        &mut self,
        database: &mut D,
        holder: &impl Holder,
    ) -> Result<Opened, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let deadline = holder.now().after(self.plan.limits.wait);
        let mut limits = self.plan.limits;
        let mut delay = FIRST_RETRY_DELAY;
        loop {
            let fault = match self.try_open(session, holder, limits).await {
                Ok(opened) => return Ok(opened),
                Err(fault) => fault,
            };
            self.roll_back(session).await;
            limits.wait = deadline.since(holder.now());
            let can_retry = !self.plan.is_joined && !self.is_damaged && limits.wait > delay;
            match fault.cause() {
                Some(Cause::Conflict | Cause::Blocked) if can_retry => {
                    holder.sleep(delay).await.map_err(Stop::Refused)?;
                    delay = (delay * 2).min(MAX_RETRY_DELAY);
                }
                Some(Cause::Blocked) => return Err(Stop::Refused(self.busy())),
                _ => return Err(fault.into_stop()),
            }
        }
    }

    async fn try_open<D: Database>(
        &mut self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
        limits: Limits,
    ) -> Outcome<Opened, D> {
        self.begin(session).await?;
        self.is_limited = session.dialect() == Dialect::MySql;
        let users_wait = limits.set(session).await?;
        if let Some(row) = self.claim(session, holder).await? {
            if self.plan.is_joined {
                users_wait.restore(session).await?;
            }
            self.commit(session).await?;
            self.done_by = Some(row.run.clone());
            return Ok(Opened::Done(row));
        }
        self.pass_first_fences(session).await?;
        // The server counts from its last reply, which is read here a little later.
        self.opened_at = Some(holder.now());
        users_wait.restore(session).await?;
        if session.dialect() == Dialect::MySql {
            session.change(&format!("SAVEPOINT {}", self.savepoint("work")), &[]).await?;
        }
        self.check(holder)?;
        Ok(Opened::Work)
    }

    /// Returns the row of an earlier run that has done the work. Otherwise the row, if there is one, is this run's.
    async fn claim<D: Database>(
        &mut self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
    ) -> Outcome<Option<Row>, D> {
        let Plan { row: Some(key), run, .. } = &mut self.plan else { return Ok(None) };
        loop {
            let row = match key.claim(session, run).await? {
                Found::Own => return Ok(None),
                Found::Free => break,
                Found::Finished(row) => row,
            };
            match holder.judge(&row).await? {
                Verdict::Done => return Ok(Some(row)),
                Verdict::Forgotten => break,
                Verdict::OtherSlot(slot) => key.slot = slot,
            }
        }
        key.take(session, run).await.map(|()| None)
    }

    async fn pass_first_fences<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        if self.plan.is_joined && session.dialect() == Dialect::MySql {
            // The first plain read starts the snapshot, so every wait must be over by then.
            for fence in &self.plan.fences {
                fence.lock_row(session).await?;
            }
            for fence in &self.plan.fences {
                fence.check_snapshot(session, &self.plan.name).await?;
            }
        }
        self.pass_fences(session).await
    }

    async fn pass_fences<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        for fence in &self.plan.fences {
            fence.pass(session).await?;
        }
        Ok(())
    }

    /// Work without a fence needs no lease: its row excludes every other run.
    fn check(&self, holder: &impl Holder) -> Result<(), Lost> {
        if self.plan.fences.is_empty() { Ok(()) } else { holder.check() }
    }

    /// Passes the fences again, stores `result`, which is JSON, and commits. A joined transaction is left to its caller.
    ///
    /// # Errors
    ///
    /// It has rolled back, unless the commit itself has failed with an unknown outcome. The row then decides a retry.
    pub async fn close<D: Database>(
        &mut self,
        database: &mut D,
        holder: &impl Holder,
        result: &str,
    ) -> Result<Closed, Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let closed = match self.prepare(session, holder, result).await {
            Ok(closed) => closed,
            Err(fault) => {
                self.roll_back(session).await;
                let was_idle = match fault.cause() {
                    Some(Cause::Idle) => true,
                    Some(Cause::Other) => self.may_have_been_idle(session, holder),
                    _ => false,
                };
                if !was_idle {
                    return Err(fault.into_stop());
                }
                // A process that was frozen has lost its lease too, and may simply try again.
                return Err(Stop::Refused(holder.check().map_or_else(Error::from, |()| self.idle_error())));
            }
        };
        if let Err(fault) = self.commit(session).await {
            self.roll_back(session).await;
            return Err(fault.into_stop());
        }
        self.done_by = Some(self.plan.run.clone());
        Ok(closed)
    }

    async fn prepare<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
        result: &str,
    ) -> Outcome<Closed, D> {
        self.check(holder)?;
        let was_split = self.has_lost_savepoint(session).await?;
        // MySQL also drops a savepoint when it rolls back the loser of a deadlock.
        if was_split
            && let Some(fence) = self.plan.fences.first()
            && !fence.is_reached(session).await?
        {
            return Err(rolled_back());
        }
        // The work may have committed halfway, which has let a newer holder in.
        if !fault!("db_without_closing_fence") {
            self.pass_fences(session).await?;
        }
        if let Some(key) = &self.plan.row
            && !key.store(session, &self.plan.run, result).await?
        {
            return Err(rolled_back());
        }
        self.check(holder)?;
        holder.check_kept()?;
        Ok(Closed { was_split })
    }

    async fn has_lost_savepoint<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        if session.dialect() != Dialect::MySql {
            return Ok(false);
        }
        match session.change(&format!("RELEASE SAVEPOINT {}", self.savepoint("work")), &[]).await {
            Err(Fault::Driver(_, Cause::MissingSavepoint)) => Ok(true),
            released => released.map(|_| false),
        }
    }

    /// Undoes work that has failed. Returns an error that explains the failure, if the server has probably ended the
    /// transaction because it was idle.
    pub async fn abort<D: Database>(&mut self, database: &mut D, holder: &impl Holder) -> Option<Error> {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        self.roll_back(session).await;
        self.may_have_been_idle(session, holder).then(|| self.idle_error())
    }

    /// Makes sure that the caller's commit, which must follow at once, includes the work of a joined transaction.
    ///
    /// # Errors
    ///
    /// The transaction is aborted or no longer has the work, or a lease is lost. The caller must roll back.
    pub async fn verify<D: Database>(
        &mut self,
        database: &mut D,
        holder: &impl Holder,
    ) -> Result<(), Stop<D::Error>> {
        if self.done_by.is_some() && !self.confirm(database).await {
            return Err(rolled_back().into_stop());
        }
        self.check(holder).and_then(|()| holder.check_kept()).map_err(|lost| Stop::Refused(lost.into()))
    }

    /// Returns whether a part of the work has committed by itself, or may have.
    #[must_use]
    pub fn was_split(&self) -> bool {
        false
    }

    /// Returns whether an earlier run has committed a part of the work that this one repeats.
    #[must_use]
    pub fn repeats_part(&self) -> bool {
        false
    }

    /// Returns whether the work of a joined transaction is still there, just before or after the caller's commit.
    /// Frameworks also report a commit that PostgreSQL has turned into a rollback.
    pub async fn confirm<D: Database>(&self, database: &mut D) -> bool {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let Some(run) = &self.done_by else { return false };
        match (&self.plan.row, self.plan.fences.first()) {
            (Some(key), _) => {
                matches!(key.read(session, run).await, Ok(Found::Finished(row)) if row.run == *run)
            }
            (None, Some(fence)) => fence.is_reached(session).await.unwrap_or(false),
            (None, None) => true,
        }
    }

    /// Restores the session's limits. Call it once the outermost transaction has ended, and before the connection is reused.
    pub async fn leave<D: Database>(&mut self, database: &mut D) {
        self.restore(&mut Session { database, placeholders: self.plan.placeholders }).await;
    }

    async fn begin<D: Database>(&mut self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        let sql = match session.dialect() {
            _ if self.plan.is_joined => format!("SAVEPOINT {}", self.savepoint("call")),
            Dialect::Postgres => "BEGIN".to_owned(),
            Dialect::MySql => "START TRANSACTION".to_owned(),
            Dialect::Sqlite => "BEGIN IMMEDIATE".to_owned(),
        };
        // It stays set if this future is dropped.
        self.is_begun = true;
        let begun = self.control(session, StatementKind::Begin, &sql).await;
        self.is_begun = begun.is_ok();
        self.is_damaged |= matches!(begun, Err(Fault::Driver(_, Cause::Other | Cause::Idle)));
        begun
    }

    async fn commit<D: Database>(&mut self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        let release = format!("RELEASE SAVEPOINT {}", self.savepoint("call"));
        let sql = if self.plan.is_joined { &release } else { "COMMIT" };
        self.control(session, StatementKind::Commit, sql).await?;
        self.is_begun = false;
        Ok(())
    }

    async fn roll_back<D: Database>(&mut self, session: &mut Session<'_, D>) {
        if self.is_begun {
            let to_savepoint = format!("ROLLBACK TO SAVEPOINT {}", self.savepoint("call"));
            let sql = if self.plan.is_joined { &to_savepoint } else { "ROLLBACK" };
            self.is_damaged |= self.control(session, StatementKind::Rollback, sql).await.is_err();
            self.is_begun = false;
        }
        self.restore(session).await;
    }

    async fn control<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        kind: StatementKind,
        sql: &str,
    ) -> Outcome<(), D> {
        if self.plan.is_joined && fault!("db_without_savepoint") {
            return Ok(());
        }
        session.run(kind, sql, &[]).await.map(drop)
    }

    async fn restore<D: Database>(&mut self, session: &mut Session<'_, D>) {
        if self.is_limited {
            self.is_damaged |= limits::restore(session).await.is_err();
            self.is_limited = false;
        }
    }

    /// Calls may be nested, so each has names of its own.
    fn savepoint(&self, purpose: &str) -> String {
        format!("leasehold_{purpose}_{}", self.plan.run)
    }

    /// A driver may report only that its connection is closed.
    fn may_have_been_idle<D: Database>(&self, session: &Session<'_, D>, holder: &impl Holder) -> bool {
        let took = self.opened_at.map(|opened_at| holder.now().since(opened_at));
        self.is_damaged && session.dialect() != Dialect::Sqlite && took >= Some(self.plan.limits.max_idle)
    }

    fn idle_error(&self) -> Error {
        let problem = format!(
            "the database has ended the transaction of {}, probably because it was idle for longer than max_idle ({:?}) or \
             the server's own limit",
            self.plan.name, self.plan.limits.max_idle
        );
        unusable(&problem, "move slow steps out of the transaction, or raise max_idle")
    }

    fn busy(&self) -> Error {
        let mut busy = Busy::unknown(self.plan.name.clone(), None);
        busy.is_open_transaction = true;
        Error::Busy(Box::new(busy))
    }
}

fn rolled_back<E>() -> Fault<E> {
    unusable(
        "the transaction has ended in the middle of the work",
        "do not commit or roll back inside the work, and let database errors through",
    )
    .into()
}
