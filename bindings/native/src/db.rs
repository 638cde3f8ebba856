//! The `db` option. The binding runs the statements that each phase yields.

use leasehold::bindings::db::{self, Failure, Options, Phase, Step, StepFields, Transaction};
use leasehold::{Lost, LostReason, Result};

use crate::handles::Table;
use crate::lease::{self, Owner};
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{call, client, idempotent, lookup};

static TRANSACTIONS: Table<Transaction> = Table::new();

pub(crate) fn get(transaction: Handle) -> Result<Transaction, Lost> {
    TRANSACTIONS.read(transaction, Transaction::clone).ok_or(Lost::new(LostReason::Released))
}

/// Replies with the handle of a transaction for the lock, job or idempotent call that has this lease, and with its idle limit.
pub fn new(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let dialect = db::dialect(&request.text())?;
    let placeholders = db::placeholders(&request.text())?;
    let options = Options { placeholders, is_joined: request.flag(), max_idle: request.duration() };
    let wait = request.duration();
    let is_again = request.flag();
    let fingerprint = idempotent::read_fingerprint(&mut request);
    let canonical = request.optional_text();
    let again = is_again.then(|| (fingerprint.as_deref(), canonical.as_deref().map(str::as_bytes)));
    let transaction = lease::read(lease, |held| match &held.owner {
        Some(Owner::Job(run)) => Transaction::of_job(run, dialect, options),
        Some(Owner::Call(run)) => Transaction::of_call(run, again, dialect, options),
        None => Transaction::of_lock(&held.names, &held.leases, wait, dialect, options),
    });
    let transaction = transaction??;
    let idle_limit = transaction.idle_limit();
    Ok(Reply::done().number(TRANSACTIONS.add(transaction)).duration(idle_limit))
}

/// Takes a list of the transactions in whose work this one begins.
pub fn nest(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    get(transaction)?.nest_in(&read_open(&mut request));
    Ok(Reply::done())
}

/// Reads a list of transactions, and leaves out those that have been freed.
pub(crate) fn read_open(request: &mut Request<'_>) -> Vec<Transaction> {
    (0..request.number()).filter_map(|_| get(request.number()).ok()).collect()
}

/// Replies with the handle of a sweep.
pub fn new_sweep(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let sweep = Transaction::sweep(db::dialect(&request.text())?, db::placeholders(&request.text())?);
    Ok(Reply::done().number(TRANSACTIONS.add(sweep)))
}

/// Replies with the handle of the transaction that reads a lookup's row.
pub fn new_lookup(lookup: Handle, mut request: Request<'_>) -> Result<Reply> {
    let dialect = db::dialect(&request.text())?;
    let placeholders = db::placeholders(&request.text())?;
    Ok(Reply::done().number(TRANSACTIONS.add(lookup::transaction(lookup, dialect, placeholders)?)))
}

/// Replies with the handle of the transaction that forgets an idempotent call.
pub fn new_forget(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let client = client::get(client)?;
    let description = idempotent::read_description(&mut request)?;
    let dialect = db::dialect(&request.text())?;
    let placeholders = db::placeholders(&request.text())?;
    let transaction = Transaction::forget(&client, &description, dialect, placeholders, request.flag())?;
    Ok(Reply::done().number(TRANSACTIONS.add(transaction)))
}

/// Makes a transaction's commit depend on the lease that the request names. The binding still releases that.
pub fn keep(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    get(transaction)?.keep(&lease::views(request.number())?);
    Ok(Reply::done())
}

/// Takes the schema that an ORM maps the work's tables to. It must come before the first phase.
pub fn set_schema(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    get(transaction)?.set_schema(request.text());
    Ok(Reply::done())
}

/// Replies whether the open work could read data from before a lock without `db`.
pub fn has_snapshot(transaction: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().flag(get(transaction)?.has_snapshot()))
}

/// Replies with how long the work that has this lease may wait for a connection. The request has a lock's own wait.
pub fn connection_wait(lease: Handle, mut request: Request<'_>) -> Result<Reply> {
    let wait = request.duration();
    let wait = lease::read(lease, |held| match &held.owner {
        Some(Owner::Job(run)) => db::connection_wait_of_job(run),
        Some(Owner::Call(run)) => run.connection_wait(),
        None => db::connection_wait_of_lock(&held.leases, wait),
    });
    Ok(Reply::done().duration(Some(wait?)))
}

/// Replies with how long a sweep or a `forget` inside other work may wait for a connection.
pub fn connection_wait_without_lease(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().duration(Some(db::connection_wait_without_lease())))
}

/// Always fails, with the error for work that has got no connection in time.
pub fn refuse_connection(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    Err(db::no_connection(&request.text(), request.duration().unwrap_or_default()))
}

fn describe(step: Step) -> Reply {
    let StepFields { kind, text, params, number, result_text } = step.into();
    let reply = Reply::done().text(kind).text(&text).list(params, |reply, param| reply.text(&param));
    reply.number(number.cast_signed()).text(&result_text)
}

fn read_failure(request: &mut Request<'_>) -> Failure {
    Failure::new(request.optional_text(), request.number().try_into().unwrap_or_default(), request.text())
}

/// Starts a phase, and replies with its first step.
pub fn start(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    let phase = match request.text().as_str() {
        "diagnose" => Phase::Diagnose(read_failure(&mut request)),
        name => Phase::named(name, || idempotent::read_value(&mut request))?,
    };
    get(transaction)?.start(phase).map(describe)
}

/// Takes the result of a statement, and replies with the next step.
pub fn resume(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    let result = match request.text().as_str() {
        "rows" => {
            let count = request.number();
            let read_row = |_| (0..request.number()).map(|_| request.optional_text()).collect();
            Ok(db::Reply::Rows((0..count).map(read_row).collect()))
        }
        "changed" => Ok(db::Reply::Changed(request.number().try_into().unwrap_or_default())),
        _ => Err(read_failure(&mut request)),
    };
    get(transaction)?.resume(result).map(describe)
}

/// Starts a call whose result is the step after a wait.
pub fn wait(transaction: Handle, _: Request<'_>) -> Result<Reply> {
    let transaction = get(transaction)?;
    call::start(async move { transaction.wait().await.map(describe) })
}

/// Frees a transaction, and replies whether its connection can be used again.
pub fn end(transaction: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().flag(TRANSACTIONS.remove(transaction).is_some_and(|it| it.is_clean())))
}

/// Replies with a dialect's `done_table`, its `fence_table`, its `restore_limits`, or its query for the `isolation` level
/// or for the `blockers` of a fence.
pub fn sql(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let dialect = db::dialect(&request.text())?;
    let sql = match request.text().as_str() {
        "done_table" => db::done_table(dialect),
        "fence_table" => db::fence_table(dialect),
        "restore_limits" => &db::restore_limits(dialect).unwrap_or_default(),
        "isolation" => &db::isolation_query(dialect).unwrap_or_default(),
        _ => db::blockers(dialect).unwrap_or_default(),
    };
    Ok(Reply::done().text(sql))
}

/// Frees a worker's transactions.
pub(crate) fn end_worker(worker: &Worker) {
    drop(TRANSACTIONS.remove_all(worker));
}
