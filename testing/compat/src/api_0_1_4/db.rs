//! `leasehold::db`, the methods that take a database, and the tables of `leasehold_fence`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::fmt::{Debug, Display};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::time::Duration;

use leasehold::db::{self, Database, Dialect, Failure, Reply, Statement, StatementKind};
use leasehold::{Idempotent, Job, JobOutcome, JobRun, Lease, LeaseSet, Lock, LockAll};

fn database_supertraits<D: Database>(value: D) -> impl Send { value }
fn database_error_bounds<D: Database>(value: D::Error) -> impl Send { value }
fn database_dialect<D: Database>(this: &D) -> Dialect { Database::dialect(this) }
fn database_execute<'a, D: Database>(this: &'a mut D, statement: &'a Statement) -> impl Future<Output = Result<Reply, D::Error>> + Send { Database::execute(this, statement) }
fn database_describe<D: Database>(error: &D::Error) -> Failure { D::describe(error) }
fn database_release<D: Database>(this: &mut D, is_clean: bool) { Database::release(this, is_clean) }
fn database_max_idle<D: Database>(this: &D) -> Option<Duration> { Database::max_idle(this) }
/// It is only `Send`: it borrows, and is not `Sync`. It is also its own error, which therefore has no other trait either.
struct MinimalDatabase<'a>(&'a mut std::cell::Cell<u8>);
impl Database for MinimalDatabase<'_> {
    type Error = Self;
    fn dialect(&self) -> Dialect { unreachable!() }
    async fn execute(&mut self, _: &Statement) -> Result<Reply, Self::Error> { unreachable!() }
    fn describe(_: &Self::Error) -> Failure { unreachable!() }
    fn release(&mut self, _: bool) { unreachable!() }
}
struct FullDatabase;
impl Database for FullDatabase {
    type Error = std::io::Error;
    fn dialect(&self) -> Dialect { unreachable!() }
    fn execute(&mut self, _: &Statement) -> impl Future<Output = Result<Reply, Self::Error>> + Send { std::future::pending() }
    fn describe(_: &Self::Error) -> Failure { unreachable!() }
    fn release(&mut self, _: bool) { unreachable!() }
    fn max_idle(&self) -> Option<Duration> { unreachable!() }
}

const _: [Dialect; 3] = [Dialect::Postgres, Dialect::MySql, Dialect::Sqlite];
implements!(Dialect: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn failure_fields(this: Failure) -> (Option<String>, u32, String) { (this.sqlstate, this.number, this.message) }
fn failure_new(sqlstate: Option<String>, number: u32, message: String) -> Failure { Failure::new(sqlstate, number, message) }
implements!(Failure: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Default + PartialEq + Eq);

fn reply_variants(rows: Vec<Vec<Option<String>>>, count: u64) -> [Reply; 2] { [Reply::Rows(rows), Reply::Changed(count)] }
implements!(Reply: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

fn statement_fields(this: Statement) -> (StatementKind, String, Vec<String>) { (this.kind, this.sql, this.params) }
implements!(Statement: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + PartialEq + Eq);

const _: [StatementKind; 5] = [StatementKind::Query, StatementKind::Change, StatementKind::Begin, StatementKind::Commit, StatementKind::Rollback];
implements!(StatementKind: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq);

fn call_done_table(dialect: Dialect) -> &'static str { db::done_table(dialect) }
fn call_fence_table(dialect: Dialect) -> &'static str { db::fence_table(dialect) }
fn call_sweep<D: Database>(db: &mut D) -> impl Future<Output = leasehold::Result<Result<u64, D::Error>>> + Send { db::sweep::<D>(db) }

fn idempotent_run_in<D: Database, T, E: From<D::Error>>(this: &Idempotent, db: &mut D, work: impl AsyncFnOnce(&Lease, &mut D) -> Result<T, E>) -> impl Future<Output = leasehold::Result<Result<T, E>>> where T: serde::Serialize + serde::de::DeserializeOwned { Idempotent::run_in::<D, T, E>(this, db, work) }
fn job_run_in<D: Database, T, E: From<D::Error>>(this: &Job, db: &mut D, work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone) -> impl Future<Output = leasehold::Result<JobOutcome<T, E>>> { Job::run_in::<D, T, E>(this, db, work) }
fn job_schedule_in<D: Database, T, E: From<D::Error> + Display>(this: &Job, db: &mut D, work: impl AsyncFnOnce(&JobRun, &mut D) -> Result<T, E> + Clone) -> impl Future<Output = leasehold::Result<()>> { Job::schedule_in::<D, T, E>(this, db, work) }
fn lock_run_in<D: Database, T, E: From<D::Error>>(this: &Lock, wait: Duration, db: &mut D, work: impl AsyncFnOnce(&Lease, &mut D) -> Result<T, E>) -> impl Future<Output = leasehold::Result<Result<T, E>>> { Lock::run_in::<D, T, E>(this, wait, db, work) }
fn lock_all_run_in<D: Database, T, E: From<D::Error>>(this: &LockAll, wait: Duration, db: &mut D, work: impl AsyncFnOnce(&LeaseSet, &mut D) -> Result<T, E>) -> impl Future<Output = leasehold::Result<Result<T, E>>> { LockAll::run_in::<D, T, E>(this, wait, db, work) }

fn idempotent_run_in_is_send(this: &Idempotent, db: &mut FullDatabase) -> impl Future + Send { Idempotent::run_in::<_, u8, std::io::Error>(this, db, async |_, _| unreachable!()) }
fn job_run_in_is_send(this: &Job, db: &mut FullDatabase) -> impl Future + Send { Job::run_in::<_, u8, std::io::Error>(this, db, async |_, _| unreachable!()) }
fn job_schedule_in_is_send(this: &Job, db: &mut FullDatabase) -> impl Future + Send { Job::schedule_in::<_, u8, std::io::Error>(this, db, async |_, _| unreachable!()) }
fn lock_run_in_is_send(this: &Lock, wait: Duration, db: &mut FullDatabase) -> impl Future + Send { Lock::run_in::<_, u8, std::io::Error>(this, wait, db, async |_, _| unreachable!()) }
fn lock_all_run_in_is_send(this: &LockAll, wait: Duration, db: &mut FullDatabase) -> impl Future + Send { LockAll::run_in::<_, u8, std::io::Error>(this, wait, db, async |_, _| unreachable!()) }

const _: &str = leasehold_fence::mysql::DONE_TABLE;
const _: &str = leasehold_fence::postgres::DONE_TABLE;
const _: &str = leasehold_fence::sqlite::DONE_TABLE;
