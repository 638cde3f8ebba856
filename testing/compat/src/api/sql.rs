//! `leasehold_sql`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{
    Check, Clock, Code, Doctor, Error, Ledger, LockName, Op, Store, StoreErrorKind, StoreUrl, UrlError,
};
use leasehold_postgres::Postgres;
use leasehold_sql::{
    Cell, Connection, Database, Dialect, Fail, HELLO, Heard, Row, Setup, ShedlockWords, SqlStore, Statement,
    Step, TIMEOUT, Value, What,
};

fn cell_variants(this: &Cell) {
    match this {
        Cell::Null => {}
        Cell::Int(f0) => { let _: &i64 = f0; }
        Cell::Text(f0) => { let _: &String = f0; }
        Cell::Bytes(f0) => { let _: &Vec<u8> = f0; }
    }
}
implements!(Cell: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const _: Option<&dyn Connection> = None;
fn connection_supertraits<T: Connection>(value: T) -> impl Debug + Send + 'static { value }
#[derive(Debug)]
struct MinimalConnection;
#[async_trait::async_trait]
impl Connection for MinimalConnection {
    async fn run(&mut self, _: &[Statement]) -> leasehold_sql::Result<Vec<Vec<Row>>> { unreachable!() }
    fn server(&self) -> &str { unreachable!() }
    fn is_closed(&self) -> bool { unreachable!() }
}

fn database_supertraits<T: Database>(value: T) -> impl Debug + Send + Sync + Sized + 'static { value }
#[derive(Debug)]
struct MinimalDatabase;
#[async_trait::async_trait]
impl Database for MinimalDatabase {
    type Connection = MinimalConnection;
    const DIALECT: Dialect = unreachable!();
    fn from_url(_: &StoreUrl) -> leasehold_sql::Result<Self, UrlError> { unreachable!() }
    fn label(&self) -> &str { unreachable!() }
    fn timeout(&self) -> Duration { unreachable!() }
    fn tables(&self) -> &str { unreachable!() }
    fn shedlock(&self) -> Option<String> { unreachable!() }
    async fn connect(&self) -> leasehold_sql::Result<Self::Connection> { unreachable!() }
    async fn hear(&self, _: &str, _: Heard<'_>) -> leasehold_sql::Result<()> { unreachable!() }
    async fn greet(&self, _: &mut Self::Connection) -> leasehold_sql::Result<String> { unreachable!() }
    async fn checkup(&self, _: &mut Self::Connection) -> Vec<Check> { unreachable!() }
}

fn dialect_literal(now: &'static str, begin: &'static [&'static str], lightly: &'static [&'static str], make: &'static str, make_free: &'static str, free: &'static str, commit: &'static [&'static str], moved: &'static str, later: &'static str, anew: &'static str, number: &'static str, say: &'static str, ring: Option<&'static str>, bare: (&'static [&'static str], &'static str), build: &'static [&'static str], built: &'static [&'static str], shedlock: ShedlockWords, schema: &'static [Step], grants: &'static str) -> Dialect { Dialect { now, begin, lightly, make, make_free, free, commit, moved, later, anew, number, say, ring, bare, build, built, shedlock, schema, grants } }
implements!(Dialect: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy);

fn fail_new(kind: StoreErrorKind, message: impl Into<String>) -> Fail { Fail::new(kind, message) }
fn fail_away(message: impl Into<String>) -> Fail { Fail::away(message) }
fn fail_garbled(what: &str) -> Fail { Fail::garbled(what) }
fn fail_code(this: Fail, code: Code) -> Fail { Fail::code(this, code) }
fn fail_help(this: Fail, help: impl Into<String>) -> Fail { Fail::help(this, help) }
fn fail_to_do(this: Fail, what: What) -> Fail { Fail::to_do(this, what) }
fn fail_because(this: Fail, source: impl std::error::Error + Send + Sync + 'static) -> Fail { Fail::because(this, source) }
fn fail_unknown(this: Fail) -> Fail { Fail::unknown(this) }
fn fail_what(this: &Fail) -> What { Fail::what(this) }
fn fail_message(this: &Fail) -> &str { Fail::message(this) }
fn fail_into_error(this: Fail, op: Op, name: Option<&LockName>, store: &str) -> Error { Fail::into_error(this, op, name, store) }
implements!(Fail: Send + Sync + Unpin + Debug + Clone);

fn heard_alias<'a>(value: Heard<'a>) -> &'a (dyn Fn(Option<&str>) + Send + Sync) { value }

const _: &str = HELLO;

same_type!(leasehold_sql::Result<u8, u16>, Result<u8, u16>);
same_type!(leasehold_sql::Result<u8>, Result<u8, Fail>);

fn row_new(cells: Vec<Cell>) -> Row { Row::new(cells) }
fn row_maybe_int(this: &mut Row) -> leasehold_sql::Result<Option<i64>> { Row::maybe_int(this) }
fn row_maybe_text(this: &mut Row) -> leasehold_sql::Result<Option<String>> { Row::maybe_text(this) }
fn row_int(this: &mut Row) -> leasehold_sql::Result<i64> { Row::int(this) }
fn row_count<T: TryFrom<i64>>(this: &mut Row) -> leasehold_sql::Result<T> { Row::count::<T>(this) }
fn row_text(this: &mut Row) -> leasehold_sql::Result<String> { Row::text(this) }
fn row_id(this: &mut Row) -> leasehold_sql::Result<[u8; 16]> { Row::id(this) }
implements!(Row: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn setup_literal(schema: String, grants: String) -> Setup { Setup { schema, grants } }
implements!(Setup: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn call_shares_shedlock(url: &StoreUrl) -> leasehold_sql::Result<bool, UrlError> { leasehold_sql::shares_shedlock(url) }

fn shedlock_words_literal(take: &'static [&'static str], look: &'static str, write: &'static str) -> ShedlockWords { ShedlockWords { take, look, write } }
implements!(ShedlockWords: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy);

fn sql_store_open<D: Database>(url: &StoreUrl) -> leasehold_core::Result<SqlStore<D>> { SqlStore::<D>::open(url) }
fn sql_store_open_with<D: Database>(url: &StoreUrl, clock: Clock) -> leasehold_core::Result<SqlStore<D>> { SqlStore::<D>::open_with(url, clock) }
fn sql_store_setup<D: Database>(url: &StoreUrl) -> leasehold_core::Result<Setup> { SqlStore::<D>::setup(url) }
implements!(SqlStore<Postgres>: Send + Sync + Unpin + Doctor + Ledger + Store + Clone + Display + Debug);

fn statement_literal(text: Arc<str>, values: Vec<Value>) -> Statement { Statement { text, values } }
fn statement_new(text: &Arc<str>, values: Vec<Value>) -> Statement { Statement::new(text, values) }
implements!(Statement: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + From<&'static str>);

fn step_literal(sql: &'static str, compatible: i64) -> Step { Step { sql, compatible } }
implements!(Step: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy);

const _: Duration = TIMEOUT;

fn value_variants(this: &Value) {
    match this {
        Value::Int(f0) => { let _: &Option<i64> = f0; }
        Value::Text(f0) => { let _: &Option<String> = f0; }
        Value::Bytes(f0) => { let _: &Vec<u8> = f0; }
    }
}
implements!(Value: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq + From<i64> + From<Option<i64>> + From<u32> + From<&'static str> + From<Option<&'static str>> + From<&'static String> + From<[u8; 16]>);

fn what_variants(this: &What) {
    match this {
        What::Final => {}
        What::Away => {}
        What::Again => {}
        What::Missing => {}
    }
}
implements!(What: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);
