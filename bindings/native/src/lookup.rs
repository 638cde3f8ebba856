//! The begin of a call or a job with `db`, while it waits for the binding to read its row.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use leasehold::bindings::db::{Dialect, Placeholders, Transaction};
use leasehold::bindings::job::{self, Lookups, Progress};
use leasehold::{Lost, LostReason, Result};

use crate::call;
use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};

/// What a result starts with if the binding must read the row. Every other one starts with 0 or 1.
const LOOKUP: i64 = 2;

static LOOKUPS: Table<Box<dyn Lookup>> = Table::new();

/// A begin that has been interrupted.
pub(crate) trait Lookup: Send {
    fn transaction(&self, dialect: Dialect, placeholders: Placeholders) -> Result<Transaction>;

    fn go_on(self: Box<Self>) -> BoxFuture<'static, Result<Reply>>;
}

impl Lookup for job::Lookup<Result<Reply>> {
    fn transaction(&self, dialect: Dialect, placeholders: Placeholders) -> Result<Transaction> {
        Transaction::of_job_lookup(self, dialect, placeholders)
    }

    fn go_on(self: Box<Self>) -> BoxFuture<'static, Result<Reply>> {
        job::Lookup::go_on(*self).map(describe_progress).boxed()
    }
}

/// Keeps a lookup for the binding, and writes its handle and its wait for a connection.
pub(crate) fn describe(lookup: impl Lookup + 'static, connection_wait: Duration) -> Reply {
    Reply::done().number(LOOKUP).number(LOOKUPS.add(Box::new(lookup))).duration(Some(connection_wait))
}

/// Returns the result of a future that begins the run of a job, or else its first lookup.
pub(crate) async fn drive(
    lookups: Lookups,
    begin: impl Future<Output = Result<Reply>> + Send + 'static,
) -> Result<Reply> {
    describe_progress(lookups.drive(begin).await)
}

fn describe_progress(progress: Progress<Result<Reply>>) -> Result<Reply> {
    match progress {
        Progress::Ready(reply) => reply,
        Progress::Lookup(lookup) => {
            let wait = lookup.connection_wait();
            Ok(describe(lookup, wait))
        }
    }
}

/// Prepares the read of a lookup's row.
pub(crate) fn transaction(
    lookup: Handle,
    dialect: Dialect,
    placeholders: Placeholders,
) -> Result<Transaction> {
    let transaction = LOOKUPS.read(lookup, |lookup| lookup.transaction(dialect, placeholders));
    transaction.ok_or(Lost::new(LostReason::Released))?
}

/// Frees a lookup whose row has been read, and starts a call with a result like that of the call that gave it.
pub fn go_on(lookup: Handle, _: Request<'_>) -> Result<Reply> {
    call::start(LOOKUPS.remove(lookup).ok_or(Lost::new(LostReason::Released))?.go_on())
}

/// Frees a lookup. It does nothing a second time.
pub fn end(lookup: Handle, _: Request<'_>) -> Result<Reply> {
    drop(LOOKUPS.remove(lookup));
    Ok(Reply::done())
}

/// Frees a worker's lookups.
pub(crate) fn end_worker(worker: &Worker) {
    drop(LOOKUPS.remove_all(worker));
}
