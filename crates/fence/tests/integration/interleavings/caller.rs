//! One caller: what a binding and its user's code do around [`Transaction`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, Error, LockName, Lost, LostReason, Token};
use leasehold_fence::work::{
    Database, Dialect, Failure, Fence, Holder, Limits, Opened, Placeholders, Plan, Row, RowKey, Stop,
    Transaction, Verdict,
};

use super::paced::Paced;
use super::released::Released;
use super::scenario::{Ending, Scenario, Script};
use super::turns::Seat;
use crate::connection::{Connection, number};
use crate::kind::Kind;

/// Longer than any stall of the machine.
const LONG: Duration = Duration::from_secs(120);

/// Who calls. Its number is its token, its result, and the id of its run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// It runs alone before the others, and is forgotten.
    Past = 1,
    Older,
    Newer,
    /// It runs alone after the others.
    Retry,
}

impl Role {
    pub(super) fn token(self) -> u64 {
        self as u64
    }

    fn run(self) -> String {
        format!("{:032x}", self.token())
    }

    pub(super) fn script(self, scenario: Scenario) -> Script {
        match self {
            Self::Older => scenario.older,
            Self::Newer => scenario.newer,
            // Each release must understand the rows that the other has left.
            Self::Past | Self::Retry => Script { is_released: scenario.newer.is_released, ..Script::PLAIN },
        }
    }
}

/// What a caller believes in the end.
#[derive(Debug)]
pub(super) enum Outcome {
    Worked,
    /// The caller with this token has done the work.
    Replayed(u64),
    /// Its work has failed, crashed or been undone, as its script says.
    GaveUp,
    Stopped(Stop<Failure>),
}

#[derive(Debug)]
pub(super) struct Report {
    pub(super) outcome: Outcome,
    /// Whether it has committed an outer transaction.
    pub(super) has_committed_outer: bool,
}

pub(super) struct Caller<'a> {
    kind: Kind,
    script: Script,
    role: Role,
    key: &'a str,
    is_lost: AtomicBool,
}

impl<'a> Caller<'a> {
    pub(super) fn new(scenario: Scenario, role: Role, key: &'a str) -> Self {
        Self {
            kind: scenario.kind,
            script: role.script(scenario),
            role,
            key,
            is_lost: AtomicBool::new(false),
        }
    }

    /// Without a seat, it has the database to itself.
    pub(super) async fn run(self, connection: &mut Connection, seat: Option<Seat<'_>>) -> Report {
        let db = &mut Paced { connection, seat };
        if self.script.is_released {
            let outcome = self.call_as_released(db).await.unwrap_or_else(Outcome::Stopped);
            return Report { outcome, has_committed_outer: false };
        }
        let transaction = &mut Transaction::new(self.plan(db.dialect()));
        if self.script.is_joined {
            db.begin().await;
            // Nobody reads this row, so it needs no turn. SQLite's writer is already alone.
            db.connection.change(&self.insert("outer", 0), &[]).await.unwrap();
            self.count_effects(db).await;
        }
        let mut outcome = self.call(transaction, db).await.unwrap_or_else(Outcome::Stopped);
        let has_result = matches!(outcome, Outcome::Worked | Outcome::Replayed(_));
        // A binding discards such a connection, because Leasehold could not undo the work.
        if !has_result && !transaction.is_clean() {
            db.connection.close();
        }
        if db.connection.is_closed() {
            return Report { outcome, has_committed_outer: false };
        }
        let commits_outer = self.script.is_joined && self.script.ending != Ending::IsUndone;
        if commits_outer {
            transaction.verify(db, &self).await.unwrap();
        }
        if self.script.is_joined {
            db.change(if commits_outer { "COMMIT" } else { "ROLLBACK" }).await;
            // Elsewhere, only a row can tell whose transaction has committed.
            let may_count = commits_outer || self.kind.has_row() || db.dialect() == Dialect::Postgres;
            if has_result && !(may_count && transaction.confirm(db).await) {
                outcome = Outcome::GaveUp;
            }
        }
        transaction.leave(db).await;
        assert!(transaction.is_clean(), "{transaction:?}");
        Report { outcome, has_committed_outer: commits_outer }
    }

    fn plan(&self, dialect: Dialect) -> Plan {
        let row = RowKey { name: self.key.to_owned(), slot: "done".to_owned(), keep: LONG };
        let fence = Fence { resource: self.key.to_owned(), token: Token::new(self.role.token()).unwrap() };
        Plan {
            name: LockName::parse(self.key).unwrap(),
            row: self.kind.has_row().then_some(row),
            fences: Vec::from_iter(self.kind.has_fence().then_some(fence)),
            run: self.role.run(),
            is_joined: self.script.is_joined,
            limits: Limits { wait: LONG, max_idle: LONG },
            placeholders: Placeholders::native(dialect),
        }
    }

    async fn call(
        &self,
        transaction: &mut Transaction,
        db: &mut Paced<'_, '_>,
    ) -> Result<Outcome, Stop<Failure>> {
        if let Opened::Done(row) = transaction.open(db, self).await? {
            return Ok(Outcome::Replayed(row.result.parse().unwrap()));
        }
        self.work(db).await;
        match self.script.ending {
            Ending::Fails => {
                assert!(transaction.abort(db, self).await.is_none());
                return Ok(Outcome::GaveUp);
            }
            Ending::Crashes => {
                db.wait_for_turn("(crash)").await;
                db.connection.close();
                return Ok(Outcome::GaveUp);
            }
            Ending::LosesLease => self.is_lost.store(true, Ordering::Relaxed),
            Ending::Succeeds | Ending::CommitsHalfway | Ending::RollsBackHalfway | Ending::IsUndone => {}
        }
        let closed = transaction.close(db, self, &self.role.token().to_string()).await?;
        assert_eq!(closed.was_split, self.script.ending == Ending::CommitsHalfway);
        Ok(Outcome::Worked)
    }

    async fn call_as_released(&self, db: &mut Paced<'_, '_>) -> Result<Outcome, Stop<Failure>> {
        let mut released = Released { plan: &self.plan(db.dialect()), db };
        if let Opened::Done(row) = released.open(self).await? {
            return Ok(Outcome::Replayed(row.result.parse().unwrap()));
        }
        self.work(released.db).await;
        released.close(&self.role.token().to_string()).await?;
        Ok(Outcome::Worked)
    }

    async fn work(&self, db: &mut Paced<'_, '_>) {
        if self.script.ending.is_halfway() {
            db.change(&self.insert("half", 0)).await;
            db.change(if self.script.ending == Ending::CommitsHalfway { "COMMIT" } else { "ROLLBACK" }).await;
            db.begin().await;
        }
        let seen = if self.kind == Kind::Lock { self.count_effects(db).await } else { 0 };
        db.change(&self.insert("work", seen)).await;
    }

    fn insert(&self, part: &str, seen: u64) -> String {
        let token = self.role.token();
        format!(
            "INSERT INTO effect (work, part, token, seen) VALUES ('{}', '{part}', {token}, {seen})",
            self.key
        )
    }

    async fn count_effects(&self, db: &mut Paced<'_, '_>) -> u64 {
        let sql = format!(
            "SELECT CAST(count(*) AS char(9)) FROM effect WHERE work = '{}' AND part = 'work'",
            self.key
        );
        number(db.try_query(&sql, &[]).await.unwrap()[0][0].as_deref())
    }
}

impl Holder for Caller<'_> {
    fn now(&self) -> BootTime {
        Clock::system().now()
    }

    async fn sleep(&self, _: Duration) -> Result<(), Error> {
        Ok(())
    }

    fn check(&self) -> Result<(), Lost> {
        if self.is_lost.load(Ordering::Relaxed) { Err(Lost::new(LostReason::Expired)) } else { Ok(()) }
    }

    async fn judge(&self, row: &Row) -> Result<Verdict, Error> {
        Ok(if row.run == Role::Past.run() { Verdict::Forgotten } else { Verdict::Done })
    }
}
