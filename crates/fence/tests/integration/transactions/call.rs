//! A caller whose steps a test takes one at a time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use leasehold_core::{BootTime, Clock, Code, Error, LockName, Lost, LostReason, Token};
use leasehold_fence::work::{
    Closed, Database, Dialect, Failure, Fence, Holder, Limits, Opened, Placeholders, Plan, Reply, Row,
    RowKey, Schema, Statement, StatementKind, Stop, Transaction, Verdict,
};

use crate::connection::{Connection, Isolation, Place, number};
use crate::kind::Kind;

/// Longer than any stall of the machine.
const LONG: Duration = Duration::from_secs(120);

/// Makes consecutive keys, which are neighbours in an index.
#[derive(Default)]
pub(super) struct Keys(u32);

impl Keys {
    pub(super) fn fresh(&mut self) -> String {
        self.0 += 1;
        format!("order:{:05}", self.0)
    }
}

/// A connection that lists its statements.
pub(super) struct Db {
    pub(super) connection: Connection,
    pub(super) sent: Vec<String>,
}

impl Db {
    pub(super) async fn connect(place: &Place) -> Self {
        Self::at(Isolation::RepeatableRead, place).await
    }

    pub(super) async fn at(isolation: Isolation, place: &Place) -> Self {
        Self { connection: place.connect(isolation).await, sent: Vec::new() }
    }

    /// Runs one of the user's statements.
    pub(super) async fn run(&mut self, sql: &str) {
        self.sent.push(sql.to_owned());
        self.connection.change(sql, &[]).await.unwrap();
    }

    /// Runs a statement that fails on PostgreSQL, and ignores its error.
    pub(super) async fn swallow_error(&mut self) {
        self.connection.change("SELECT 1 / 0", &[]).await.unwrap_err();
    }

    pub(super) async fn value(&mut self, sql: &str) -> String {
        self.connection.query(sql, &[]).await.unwrap()[0][0].clone().unwrap()
    }

    pub(super) async fn effects(&mut self, key: &str) -> u64 {
        let sql = format!("SELECT CAST(count(*) AS char(9)) FROM effect WHERE work = '{key}'");
        number(Some(&self.value(&sql).await))
    }
}

impl Database for Db {
    type Error = Failure;

    fn dialect(&self) -> Dialect {
        self.connection.dialect()
    }

    async fn execute(&mut self, statement: &Statement) -> Result<Reply, Failure> {
        let Statement { kind, sql, params, .. } = statement;
        self.sent.push(sql.clone());
        if *kind == StatementKind::Query {
            self.connection.query(sql, params).await.map(Reply::Rows)
        } else {
            self.connection.change(sql, params).await.map(Reply::Changed)
        }
    }

    fn describe(error: &Failure) -> Failure {
        error.clone()
    }

    fn release(&mut self, _is_clean: bool) {}
}

#[derive(Default)]
pub(super) struct Leases {
    pub(super) is_lost: bool,
    pub(super) is_kept_lost: bool,
    /// Whether every earlier run was forgotten.
    pub(super) forgets: bool,
    /// The schemas of the claims.
    pub(super) schemas: Mutex<Vec<Schema>>,
    /// The changes of schema that the work has made.
    pub(super) changes: Mutex<Vec<String>>,
}

impl Holder for Leases {
    fn now(&self) -> BootTime {
        Clock::system().now()
    }

    async fn sleep(&self, _: Duration) -> Result<(), Error> {
        Ok(())
    }

    fn check(&self) -> Result<(), Lost> {
        if self.is_lost { Err(Lost::new(LostReason::Expired)) } else { Ok(()) }
    }

    fn check_kept(&self) -> Result<(), Lost> {
        if self.is_kept_lost { Err(Lost::new(LostReason::Expired)) } else { Ok(()) }
    }

    fn note_schema(&self, schema: &Schema) {
        self.schemas.lock().unwrap().push(schema.clone());
    }

    fn check_schema_change(&self, first: &str, second: &str) -> Result<(), Error> {
        self.changes.lock().unwrap().push(format!("{first} to {second}"));
        Ok(())
    }

    async fn judge(&self, _: &Row) -> Result<Verdict, Error> {
        Ok(if self.forgets { Verdict::Forgotten } else { Verdict::Done })
    }
}

pub(super) struct Call {
    pub(super) transaction: Transaction,
    pub(super) leases: Leases,
    pub(super) key: String,
}

impl Call {
    pub(super) fn new(kind: Kind, key: &str, is_joined: bool, db: &Db) -> Self {
        Self::waiting(LONG, kind, key, is_joined, db)
    }

    pub(super) fn waiting(wait: Duration, kind: Kind, key: &str, is_joined: bool, db: &Db) -> Self {
        static NEXT_TOKEN: AtomicU64 = AtomicU64::new(1);
        let token = NEXT_TOKEN.fetch_add(1, Ordering::Relaxed);
        let row = RowKey { name: key.to_owned(), slot: "done".to_owned(), keep: LONG };
        let fence = Fence { resource: key.to_owned(), token: Token::new(token).unwrap() };
        let plan = Plan {
            name: LockName::parse(key).unwrap(),
            row: kind.has_row().then_some(row),
            fences: Vec::from_iter(kind.has_fence().then_some(fence)),
            run: format!("{token:032x}"),
            is_joined,
            limits: Limits { wait, max_idle: LONG },
            placeholders: Placeholders::native(db.dialect()),
        };
        Self { transaction: Transaction::new(plan), leases: Leases::default(), key: key.to_owned() }
    }

    pub(super) async fn open(&mut self, db: &mut Db) -> Result<Opened, Stop<Failure>> {
        self.transaction.open(db, &self.leases).await
    }

    /// Opens, which must ask for the work, and writes one effect.
    pub(super) async fn work(&mut self, db: &mut Db) {
        let opened = self.open(db).await;
        assert!(matches!(opened, Ok(Opened::Work)), "{opened:?} {:?}", self.transaction);
        self.write(db).await;
    }

    /// Opens, which must find the result of an earlier run.
    pub(super) async fn replay(&mut self, db: &mut Db) {
        let opened = self.open(db).await;
        assert!(matches!(&opened, Ok(Opened::Done(row)) if row.result == RESULT), "{opened:?}");
    }

    pub(super) async fn write(&self, db: &mut Db) {
        db.run(&format!("INSERT INTO effect (work) VALUES ('{}')", self.key)).await;
    }

    pub(super) async fn close(&mut self, db: &mut Db) -> Result<Closed, Stop<Failure>> {
        self.transaction.close(db, &self.leases, RESULT).await
    }

    pub(super) async fn abort(&mut self, db: &mut Db) -> Option<String> {
        self.transaction.abort(db, &self.leases).await.map(|note| note.to_string())
    }

    pub(super) async fn verify(&mut self, db: &mut Db) -> Result<(), Stop<Failure>> {
        self.transaction.verify(db, &self.leases).await
    }
}

const RESULT: &str = r#"{"note": "it's  paid, 100% \\"}"#;

/// Returns every kind of transaction, and whether it is joined.
pub(super) fn every_form() -> impl Iterator<Item = (Kind, bool)> {
    Kind::ALL.into_iter().flat_map(|kind| [(kind, false), (kind, true)])
}

#[track_caller]
pub(super) fn assert_refused<T: std::fmt::Debug>(result: Result<T, Stop<Failure>>, text: &str) {
    match result {
        Err(Stop::Refused(error)) if error.code() == Code::DATABASE && error.to_string().contains(text) => {}
        other => panic!("expected an error that says {text:?}: {other:?}"),
    }
}
