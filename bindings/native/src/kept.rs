//! The rules for locks inside work with `db`. Each operation calls the method of [`KeptLocks`] with the same name.
//!
//! The binding chooses the numbers of blocks, transactions, callers, scopes and connections. Zero stands for none.

use std::sync::{Arc, Mutex};

use leasehold::bindings::IgnorePoison as _;
use leasehold::bindings::kept::{self, Answer, BlockId, KeptLocks, Review, TransactionId, Wait};
use leasehold::{Lost, LostReason, Result};

use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};
use crate::{client, lease};

static KEPT: Table<Arc<Mutex<KeptLocks>>> = Table::new();

fn with<T>(handle: Handle, call: impl FnOnce(&mut KeptLocks) -> T) -> Result<T, Lost> {
    let kept = KEPT.read(handle, Arc::clone).ok_or(Lost::new(LostReason::Released))?;
    Ok(call(&mut kept.lock().ignore_poison()))
}

fn read_id(request: &mut Request<'_>) -> Option<u64> {
    Some(request.number().cast_unsigned()).filter(|id| *id != 0)
}

fn read_block(request: &mut Request<'_>) -> BlockId {
    BlockId(request.number().cast_unsigned())
}

fn read_transaction(request: &mut Request<'_>) -> TransactionId {
    TransactionId(request.number().cast_unsigned())
}

/// Reads a client's handle, a lock as for an acquire, its wait, whether it joins, the transactions around it, and the
/// numbers of its block, caller, scope and connection.
fn read_request(request: &mut Request<'_>) -> kept::Request {
    let client = request.number();
    let lock = lease::read_description(request);
    let wait = Wait::of(request.duration(), request.flag());
    let around = (0..request.number()).map(|_| read_transaction(request)).collect();
    // A closed client or an invalid option fails the acquire, but not a block that borrows or has its lease.
    let ttl = client::get(client).and_then(|client| lock.ttl(&client)).unwrap_or_default();
    kept::Request {
        block: read_block(request),
        around,
        own: Vec::new(),
        caller: read_id(request),
        client: client.cast_unsigned(),
        names: lock.kept_names(),
        is_exclusive: lock.is_exclusive(),
        scope: read_id(request),
        connection: read_id(request),
        wait,
        ttl,
    }
}

fn leases(ids: Vec<BlockId>) -> Reply {
    Reply::done().list(ids, |reply, id| reply.number(id.0.cast_signed()))
}

/// Replies with the handle of a machine without leases.
pub fn new(_: Handle, _: Request<'_>) -> Result<Reply> {
    Ok(Reply::done().number(KEPT.add(Arc::default())))
}

/// Frees a machine.
pub fn free(kept: Handle, _: Request<'_>) -> Result<Reply> {
    KEPT.remove(kept);
    Ok(Reply::done())
}

/// Takes a block's request, and the time for which it has taken turns. Replies with `borrow`; with `acquire`, the names, the
/// wait and whether to ask in the scope; or with `take_turns` and its limit. A refusal is an error.
pub fn enter(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    let block = read_request(&mut request);
    let waited = request.duration().unwrap_or_default();
    match with(kept, |kept| kept.enter(&block, waited))? {
        Answer::Borrow => Ok(Reply::done().text("borrow")),
        Answer::Acquire { names, wait, in_scope } => {
            let reply = Reply::done().text("acquire").list(names, |reply, name| reply.text(&name));
            Ok(reply.duration(wait).flag(in_scope))
        }
        Answer::TakeTurns(limit) => Ok(Reply::done().text("take_turns").duration(limit)),
        Answer::Refuse => Err(kept::other_connection(&block.names.join(", ")).into()),
    }
}

/// Takes a request as `enter` does. Replies with the limit of an acquire that does not enter, and then with what a block must
/// do that is waiting in the store: `go_on` or `enter_again`.
pub fn wait_limit(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    let block = read_request(&mut request);
    Ok(with(kept, |kept| {
        let limit = kept.wait_limit(&block.around, block.wait, block.ttl);
        Reply::done().duration(limit).text(match kept.review(&block) {
            Review::GoOn => "go_on",
            Review::EnterAgain => "enter_again",
        })
    })?)
}

/// Takes a block that has got its lease.
pub fn acquired(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    with(kept, |kept| kept.acquired(read_block(&mut request)))?;
    Ok(Reply::done())
}

/// Takes a request as `enter` does, for a block that has its lease already.
pub fn adopt(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    let block = read_request(&mut request);
    with(kept, |kept| kept.adopt(&block))?;
    Ok(Reply::done())
}

/// Takes a block, and replies with its leases.
pub fn leases_of(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    Ok(leases(with(kept, |kept| kept.leases_of(read_block(&mut request)))?))
}

/// Takes a block and a transaction, and replies whether that keeps the block's leases.
pub fn keep(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    let block = read_block(&mut request);
    Ok(Reply::done().flag(with(kept, |kept| kept.keep(block, read_transaction(&mut request)))?))
}

/// Takes a lease that the program has released by itself.
pub fn forget(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    with(kept, |kept| kept.forget(read_block(&mut request)))?;
    Ok(Reply::done())
}

/// Takes a block, and replies with the leases to release.
pub fn leave(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    Ok(leases(with(kept, |kept| kept.leave(read_block(&mut request)))?))
}

/// Takes a transaction, and replies with the leases to release.
pub fn end(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    Ok(leases(with(kept, |kept| kept.end(read_transaction(&mut request)))?))
}

/// Takes a block. Replies whether it may make only one attempt at its fence, and with the transactions that have passed that.
pub fn is_behind_own_fence(kept: Handle, mut request: Request<'_>) -> Result<Reply> {
    let block = read_block(&mut request);
    Ok(with(kept, |kept| {
        let reply = Reply::done().flag(kept.is_behind_own_fence(block));
        reply.list(kept.fenced_in(block), |reply, transaction| reply.number(transaction.0.cast_signed()))
    })?)
}

/// Always fails, with the error for a lock of this name whose fence its caller holds on another connection.
pub fn refuse_other_connection(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    Err(kept::other_connection(&request.text()).into())
}

/// Frees a worker's machines.
pub(crate) fn end_worker(worker: &Worker) {
    drop(KEPT.remove_all(worker));
}
