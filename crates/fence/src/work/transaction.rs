//! The steps before and after the work, in a transaction of its own or in its caller's.

use std::time::Duration;

use leasehold_core::{BootTime, Busy, Error, Lost, fault};

use super::database::{Database, Dialect, Failure, StatementKind};
use super::diagnostics;
use super::done::{Claimant, Claimed, Found, Row, Verdict};
use super::failure::{Cause, Fault, Stop, unusable};
use super::fate::{self, Fate, Writer};
use super::limits::{self, Limits};
use super::plan::{Holder, Plan};
use super::schema::{self, MYSQL_DATABASE};
use super::session::{Outcome, Session};
use super::sharing;
use super::sqlite_file;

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
    /// Whether there was a commit in the middle of the work, as MySQL makes at DDL. A crash would have repeated that part.
    pub was_split: bool,
}

/// The statements around one run of the work.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Transaction {
    plan: Plan,
    /// Whether the caller's transaction is known to have read nothing.
    is_fresh: bool,
    /// Whether the caller cannot read the work's errors, so that MySQL must be asked for the last one.
    has_opaque_errors: bool,
    /// Whether there may be something to roll back.
    is_begun: bool,
    /// Whether the session may have our limits.
    is_limited: bool,
    /// Whether the last claim has shown that those limits have not shortened the session's wait for locks.
    has_own_wait: bool,
    /// Whether MySQL goes on reading the data of the transaction's first read.
    has_snapshot: bool,
    /// Whether a statement has failed that leaves the connection in an unknown state.
    is_damaged: bool,
    /// Whether the idle limit has ended the transaction, as far as anyone can tell.
    was_idle: bool,
    /// Whether an earlier run has left its row without a result.
    repeats_part: bool,
    /// Whether the work has ended its transaction in a way that may have committed something, such as a rollback after which
    /// each statement commits by itself.
    may_have_committed: bool,
    /// Whether the work has ended with an error at which the server rolls back, as MySQL does at a deadlock.
    has_lost_conflict: bool,
    /// What had become of the transaction when the work ended, once that is known.
    fate: Option<Fate>,
    /// Who has last written one of our rows, on PostgreSQL.
    writer: Option<Writer>,
    /// The schema from which the row was claimed.
    schema: Option<String>,
    /// A time shortly before one of our statements. The transaction has not been idle for longer than since then.
    active_at: Option<BootTime>,
    /// The run whose row must exist for the work to count as done.
    done_by: Option<String>,
}

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(5);
const MAX_RETRY_DELAY: Duration = Duration::from_millis(500);

impl Transaction {
    /// Prepares a transaction. It runs no statement.
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self {
            plan,
            is_fresh: false,
            has_opaque_errors: false,
            is_begun: false,
            is_limited: false,
            has_own_wait: false,
            has_snapshot: false,
            is_damaged: false,
            was_idle: false,
            repeats_part: false,
            may_have_committed: false,
            has_lost_conflict: false,
            fate: None,
            writer: None,
            schema: None,
            active_at: None,
            done_by: None,
        }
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

    /// Returns whether the work has ended its transaction, so that a part of it has committed by itself, or may have.
    #[must_use]
    pub fn was_split(&self) -> bool {
        self.fate == Some(Fate::Committed) || self.may_have_committed
    }

    /// Returns whether an earlier run has committed a part of the work, which this run repeats.
    ///
    /// Refusing would block the key for good, although work that begins with MySQL's `TRUNCATE` is meant to be repeated.
    #[must_use]
    pub fn repeats_part(&self) -> bool {
        self.repeats_part
    }

    /// Returns whether the open transaction can miss what the last holder of a later lock has written, without any error.
    #[must_use]
    pub fn has_snapshot(&self) -> bool {
        self.has_snapshot
    }

    /// Returns whether the idle limit has probably ended the transaction.
    #[must_use]
    pub fn was_idle(&self) -> bool {
        self.was_idle
    }

    /// Notes that the joined transaction has read nothing so far, so that [`open`](Self::open) need not check MySQL's snapshot.
    ///
    /// That check is a read, and would itself start the snapshot. A lock inside the work would then see old data.
    pub fn note_fresh(&mut self) {
        self.is_fresh = true;
    }

    /// Notes that the caller cannot pass the work's error to [`diagnose`](Self::diagnose), as in Rust, where it has any type.
    /// After a failure, MySQL is then asked how the last statement has ended.
    pub fn note_opaque_errors(&mut self) {
        self.has_opaque_errors = true;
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
            if self.plan.is_joined {
                self.has_lost_conflict =
                    session.dialect() == Dialect::MySql && fault.cause() == Some(Cause::Conflict);
            }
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
        // The server counts from its last reply, so this must not be later than that.
        self.active_at = Some(holder.now());
        match session.dialect() {
            // Its upserts set the limits themselves.
            Dialect::Postgres => {}
            Dialect::MySql => {
                self.is_limited = true;
                let joined = if self.plan.is_joined { Some(self.plan.run.as_str()) } else { None };
                limits.set_on_mysql(session, joined).await?;
            }
            Dialect::Sqlite => sqlite_file::lock(session, self.plan.row.is_some()).await?,
        }
        if let Some(row) = self.claim(session, holder, limits).await? {
            if self.plan.is_joined {
                self.restore_wait(session).await?;
            }
            self.commit(session).await?;
            self.done_by = Some(row.run.clone());
            return Ok(Opened::Done(row));
        }
        if let Some((key, schema)) = self.plan.row.as_ref().zip(holder.schema_to_announce()) {
            sharing::announce(session, key, schema).await?;
        }
        self.check_snapshot(session).await?;
        self.pass_fences(session, limits).await?;
        self.restore_wait(session).await?;
        if session.dialect() != Dialect::Postgres {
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
        limits: Limits,
    ) -> Outcome<Option<Row>, D> {
        let Some(key) = &mut self.plan.row else { return Ok(None) };
        let claimant = Claimant { run: &self.plan.run, is_joined: self.plan.is_joined };
        loop {
            let Claimed { found, writer, has_own_wait, has_snapshot, schema } =
                key.claim(session, claimant, limits).await?;
            if let Some(schema) = schema {
                holder.note_schema(&schema);
                self.schema = Some(schema.name);
            }
            self.has_own_wait = has_own_wait;
            self.has_snapshot = has_snapshot;
            self.writer = writer;
            self.repeats_part = matches!(found, Found::Unfinished);
            let row = match found {
                Found::Own => return Ok(None),
                Found::Unfinished | Found::Free => break,
                Found::Finished(row) => row,
            };
            match holder.judge(&row).await? {
                Verdict::Done => return Ok(Some(row)),
                Verdict::Forgotten => break,
                Verdict::OtherSlot(slot) => key.slot = slot,
            }
        }
        self.writer = key.take(session, claimant, limits).await?;
        Ok(None)
    }

    async fn restore_wait<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        if self.has_own_wait { Ok(()) } else { limits::restore_wait(session).await }
    }

    async fn check_snapshot<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        if self.plan.is_joined && !self.is_fresh && session.dialect() == Dialect::MySql {
            // The first plain read starts the snapshot, so every wait must be over by then.
            for fence in &self.plan.fences {
                fence.lock_row(session).await?;
            }
            for fence in &self.plan.fences {
                fence.check_snapshot(session, &self.plan.name).await?;
            }
        }
        Ok(())
    }

    async fn pass_fences<D: Database>(
        &mut self,
        session: &mut Session<'_, D>,
        limits: Limits,
    ) -> Outcome<(), D> {
        for fence in &self.plan.fences {
            let passed = fence.pass(session, limits).await?;
            self.writer = passed.writer;
            self.has_snapshot = passed.has_snapshot;
        }
        Ok(())
    }

    /// Work without a fence needs no lease: its row excludes every other run.
    fn check(&self, holder: &impl Holder) -> Result<(), Lost> {
        if self.plan.fences.is_empty() { Ok(()) } else { holder.check() }
    }

    /// Makes sure that the transaction still has the work, stores `result`, which is JSON, and commits. A joined transaction
    /// is left to its caller.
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
        if self.was_idle {
            return Err(Stop::Refused(self.idle_error()));
        }
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let closed = match self.prepare(session, holder, result).await {
            Ok(closed) => closed,
            Err(fault) => {
                self.undo(session).await;
                if !self.note_failure(fault.cause(), session.dialect(), holder) {
                    return Err(fault.into_stop());
                }
                // A process that was frozen has lost its lease too, and may simply try again.
                return Err(Stop::Refused(holder.check().map_or_else(Error::from, |()| self.idle_error())));
            }
        };
        self.active_at = Some(holder.now());
        if let Err(fault) = self.commit(session).await {
            self.roll_back(session).await;
            return Err(fault.into_stop());
        }
        self.done_by = Some(self.plan.run.clone());
        Ok(closed)
    }

    async fn prepare<D: Database>(
        &mut self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
        result: &str,
    ) -> Outcome<Closed, D> {
        self.check(holder)?;
        holder.check_kept()?;
        let was_split = self.store(session, holder, result).await? == Fate::Committed;
        // The commit has unlocked the fences, which may have let a newer holder in.
        if was_split && !fault!("db_without_closing_fence") {
            self.pass_fences(session, self.plan.limits).await?;
        }
        self.check(holder)?;
        holder.check_kept()?;
        Ok(Closed { was_split })
    }

    /// Stores the result, if there is a row. Fails if the transaction is aborted, or was rolled back.
    ///
    /// Work that has committed by itself still gets its result stored, because a retry would repeat it otherwise.
    async fn store<D: Database>(
        &mut self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
        result: &str,
    ) -> Outcome<Fate, D> {
        if let (Some(key), Some(writer)) = (&self.plan.row, &self.writer) {
            let claimant = Claimant { run: &self.plan.run, is_joined: self.plan.is_joined };
            let stored = key.store_on_postgres(session, claimant, result, writer).await?;
            let Some(stored) = stored else { return Err(rolled_back()) };
            let change = self.schema_change(stored.schema.as_deref());
            if !stored.has_result {
                return Err(missing_row(change));
            }
            // Refusing work of which a part has committed would repeat that part.
            if let Some((first, second)) = change
                && stored.fate == Fate::Open
            {
                holder.check_schema_change(first, second)?;
            }
            self.fate = Some(stored.fate);
            self.writer = Some(stored.writer);
            return Ok(stored.fate);
        }
        let fate = self.learn_fate(session).await?;
        if fate == Fate::RolledBack {
            return Err(rolled_back());
        }
        if let Some(key) = &self.plan.row
            && !key.store(session, &self.plan.run, result).await?
        {
            let mut database = None;
            if session.dialect() == Dialect::MySql {
                database = session.value(&format!("SELECT {MYSQL_DATABASE}"), &[]).await?;
            }
            return Err(missing_row(self.schema_change(database.as_deref())));
        }
        Ok(fate)
    }

    /// Returns the schema of the claim and the `current` one, if they differ.
    fn schema_change<'a>(&'a self, current: Option<&'a str>) -> Option<(&'a str, &'a str)> {
        self.schema.as_deref().zip(current).filter(|(first, second)| first != second)
    }

    /// Returns whether the work has committed a part by itself, which a rollback would make a retry repeat.
    pub async fn has_committed<D: Database>(&mut self, database: &mut D) -> bool {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        !self.was_idle && matches!(self.learn_fate(session).await, Ok(Fate::Committed))
    }

    /// Finds out what the work has done to its transaction. It asks only once, because that uses up the savepoint.
    async fn learn_fate<D: Database>(&mut self, session: &mut Session<'_, D>) -> Outcome<Fate, D> {
        let fate = match self.fate {
            Some(fate) => fate,
            None if session.dialect() == Dialect::Postgres => {
                fate::of_writer(session, self.writer.as_ref()).await?
            }
            None if fate::release(session, &self.savepoint("work")).await? => Fate::Open,
            None if self.has_first_writes(session).await? => Fate::Committed,
            None => Fate::RolledBack,
        };
        self.fate = Some(fate);
        Ok(fate)
    }

    /// Returns whether MySQL or SQLite still has what was written before the work. A newer holder may have overwritten it.
    async fn has_first_writes<D: Database>(&self, session: &mut Session<'_, D>) -> Outcome<bool, D> {
        match (self.plan.fences.first(), &self.plan.row) {
            (Some(fence), _) => fence.is_reached(session).await,
            (None, Some(key)) => {
                Ok(key.read(session).await?.is_some_and(|record| record.run == self.plan.run))
            }
            (None, None) => Ok(false),
        }
    }

    /// Undoes work that has failed. Returns what its caller must know: that a part of it has committed by itself, or that
    /// the server has probably ended the transaction because it was idle.
    pub async fn abort<D: Database>(&mut self, database: &mut D, holder: &impl Holder) -> Option<Error> {
        if self.was_idle {
            return Some(self.idle_error());
        }
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        self.undo(session).await;
        if self.was_split() {
            return Some(self.split_error());
        }
        if self.is_damaged && self.note_failure(Some(Cause::Closed), session.dialect(), holder) {
            return Some(self.idle_error());
        }
        None
    }

    /// Takes the failure of a statement that the caller has sent in its joined transaction. Returns the explanation, if the
    /// idle limit has probably ended that transaction. Our limit stays on it after the work has returned.
    ///
    /// Before [`abort`](Self::abort), it takes the failure of the work's last statement instead, and returns nothing. That
    /// tells MySQL's rollback at a deadlock from one after which the work has gone on.
    pub fn diagnose(&mut self, failure: &Failure, dialect: Dialect, holder: &impl Holder) -> Option<Error> {
        let cause = Cause::of(failure, dialect);
        if self.is_begun {
            self.has_lost_conflict = dialect == Dialect::MySql && cause == Cause::Conflict;
            return None;
        }
        if self.note_failure(Some(cause), dialect, holder) {
            return Some(self.idle_error());
        }
        None
    }

    /// Notes that the client has enforced the idle limit itself, and is ending the transaction. Returns the error for the work.
    pub fn end_as_idle(&mut self) -> Error {
        self.was_idle = true;
        self.is_damaged = true;
        self.idle_error()
    }

    /// Rolls the work back, and notes whether a part of it is beyond that.
    async fn undo<D: Database>(&mut self, session: &mut Session<'_, D>) {
        if !self.is_begun {
            return self.roll_back(session).await;
        }
        if self.has_opaque_errors && session.dialect() == Dialect::MySql {
            self.has_lost_conflict = diagnostics::has_conflict(session).await.unwrap_or(false);
        }
        let fate = self.learn_fate(session).await.ok();
        if fate == Some(Fate::RolledBack) && !self.has_lost_conflict {
            self.may_have_committed = fate::is_autocommitting(session).await.unwrap_or(false);
        }
        self.roll_back(session).await;
        // An aborted transaction answers no question, and neither does one that a framework has marked for a rollback.
        if fate.is_some() || self.plan.is_joined || self.is_damaged {
            return;
        }
        // Some of PostgreSQL's drivers would begin a transaction by themselves, and leave it open.
        if session.dialect() != Dialect::Postgres || self.begin(session).await.is_ok() {
            drop(self.learn_fate(session).await);
            self.roll_back(session).await;
        }
    }

    /// Makes sure that the caller's commit, which must follow at once, includes the work of a joined transaction. Work that
    /// has failed and was undone needs nothing.
    ///
    /// # Errors
    ///
    /// If the transaction is aborted or no longer has the work, or if a lease is lost. The caller must then roll back.
    pub async fn verify<D: Database>(
        &mut self,
        database: &mut D,
        holder: &impl Holder,
    ) -> Result<(), Stop<D::Error>> {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let Err(fault) = self.try_verify(session, holder).await else { return Ok(()) };
        if self.note_failure(fault.cause(), session.dialect(), holder) {
            return Err(Stop::Refused(self.idle_error()));
        }
        Err(fault.into_stop())
    }

    async fn try_verify<D: Database>(
        &self,
        session: &mut Session<'_, D>,
        holder: &impl Holder,
    ) -> Outcome<(), D> {
        if self.is_begun || self.is_damaged {
            let problem = format!("the transaction has work of {} that has not finished", self.plan.name);
            return Err(
                unusable(&problem, "do not commit inside the work, and roll back after its error").into()
            );
        }
        let Some(run) = &self.done_by else { return Ok(()) };
        let has_work = match (session.dialect(), &self.plan.row, self.plan.fences.first()) {
            // A higher token would show that the transaction has ended.
            (Dialect::MySql | Dialect::Sqlite, None, Some(fence)) => fence.is_recorded(session).await?,
            _ => self.has_work(session, run).await?,
        };
        if !has_work {
            let problem = format!("the work of {} was rolled back after it had returned", self.plan.name);
            return Err(
                unusable(&problem, "let database errors through, and retry the whole transaction").into()
            );
        }
        // A replay has passed no fence.
        if *run == self.plan.run {
            self.check(holder)?;
        }
        Ok(holder.check_kept()?)
    }

    /// Returns whether the work of a joined transaction is still there, after the caller's commit. Frameworks also report a
    /// commit that PostgreSQL has turned into a rollback.
    pub async fn confirm<D: Database>(&self, database: &mut D) -> bool {
        let session = &mut Session { database, placeholders: self.plan.placeholders };
        let Some(run) = &self.done_by else { return false };
        self.has_work(session, run).await.unwrap_or(false)
    }

    async fn has_work<D: Database>(&self, session: &mut Session<'_, D>, run: &str) -> Outcome<bool, D> {
        if session.dialect() == Dialect::Postgres {
            return Ok(fate::of_writer(session, self.writer.as_ref()).await? != Fate::RolledBack);
        }
        match (&self.plan.row, self.plan.fences.first()) {
            (Some(key), _) => {
                let record = key.read(session).await?;
                Ok(record.is_some_and(|record| record.run == run && record.result.is_some()))
            }
            (None, Some(fence)) => fence.is_reached(session).await,
            (None, None) => Ok(true),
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
        self.is_damaged |= matches!(begun, Err(Fault::Driver(_, cause)) if !cause.is_refusal());
        begun
    }

    async fn commit<D: Database>(&mut self, session: &mut Session<'_, D>) -> Outcome<(), D> {
        let release = format!("RELEASE SAVEPOINT {}", self.savepoint("call"));
        let sql = if self.plan.is_joined { &release } else { "COMMIT" };
        match self.control(session, StatementKind::Commit, sql).await {
            // The work has left SQLite nothing to commit.
            Err(Fault::Driver(_, Cause::NoTransaction)) if self.was_split() && !self.plan.is_joined => {}
            committed => committed?,
        }
        self.is_begun = false;
        Ok(())
    }

    async fn roll_back<D: Database>(&mut self, session: &mut Session<'_, D>) {
        if self.is_begun {
            let to_savepoint = format!("ROLLBACK TO SAVEPOINT {}", self.savepoint("call"));
            let sql = if self.plan.is_joined { &to_savepoint } else { "ROLLBACK" };
            match self.control(session, StatementKind::Rollback, sql).await {
                Ok(()) => {}
                Err(Fault::Driver(_, Cause::NoTransaction)) if !self.plan.is_joined => {
                    self.may_have_committed |= self.fate == Some(Fate::RolledBack);
                }
                Err(fault) => {
                    self.is_damaged = true;
                    // Only the work can have removed the savepoint, where MySQL also does that after a deadlock.
                    self.may_have_committed |= self.fate.is_none()
                        && session.dialect() == Dialect::Postgres
                        && fault.cause() == Some(Cause::MissingSavepoint);
                }
            }
            self.is_begun = false;
        }
        if self.plan.is_joined && self.is_limited {
            self.is_damaged |= limits::restore_if_first(session, &self.plan.run).await.is_err();
            self.is_limited = false;
        }
        self.restore(session).await;
        // The enclosing work is rolled back too, and will ask for the reason in its turn.
        if self.plan.is_joined && self.has_opaque_errors && self.has_lost_conflict {
            drop(diagnostics::restore_conflict(session).await);
        }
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

    /// Notes why a statement has failed, and returns whether the idle limit has ended the transaction.
    ///
    /// A driver may report only that its connection is closed. That counts if the limit has had the time to pass.
    fn note_failure(&mut self, cause: Option<Cause>, dialect: Dialect, holder: &impl Holder) -> bool {
        let may_have_passed = match (self.active_at, self.plan.limits.idle_limit(dialect)) {
            (Some(active_at), Some(limit)) => holder.now().since(active_at) >= limit,
            _ => false,
        };
        self.was_idle |= match cause {
            Some(Cause::Idle) => true,
            Some(Cause::Closed) => may_have_passed,
            Some(Cause::Other) => may_have_passed && self.is_damaged,
            _ => false,
        };
        self.was_idle
    }

    fn idle_error(&self) -> Error {
        let limit = self.plan.limits.idle_text().map(|limit| format!(" ({limit})")).unwrap_or_default();
        let problem = format!(
            "the database has ended the transaction of {}, probably because it was idle for longer than max_idle{limit} or \
             the server's own limit",
            self.plan.name
        );
        unusable(&problem, "move slow steps out of the transaction, or raise max_idle")
    }

    fn split_error(&self) -> Error {
        let name = &self.plan.name;
        let problem = if self.fate == Some(Fate::Committed) {
            format!("a part of the work of {name} has committed by itself, so a retry repeats that part")
        } else {
            format!(
                "the transaction of {name} has ended in the middle of the work, so a part of that may have committed by \
                 itself, which a retry repeats"
            )
        };
        unusable(
            &problem,
            "do not commit or roll back inside the work, also not through an ORM or MySQL's DDL",
        )
    }

    fn busy(&self) -> Error {
        let mut busy = Busy::unknown(self.plan.name.clone(), None);
        busy.is_open_transaction = true;
        Error::Busy(Box::new(busy))
    }
}

/// Explains why the claimed row is gone. `change` has the schemas at the claim and now, if they differ.
fn missing_row<E>(change: Option<(&str, &str)>) -> Fault<E> {
    change.map_or_else(rolled_back, |(first, second)| schema::left_behind(first, second).into())
}

fn rolled_back<E>() -> Fault<E> {
    unusable(
        "the transaction has ended in the middle of the work",
        "do not commit or roll back inside the work, and let database errors through",
    )
    .into()
}
