//! Scopes, within which locks are reentrant.

use leasehold::{Result, Scope};

use crate::client;
use crate::handles::Table;
use crate::message::{Reply, Request};
use crate::worker::{Handle, Worker};

static SCOPES: Table<Scope> = Table::new();

/// Returns `None` for the handle 0, which stands for no scope.
pub(crate) fn get(scope: Handle) -> Option<Scope> {
    if scope == 0 {
        return None;
    }
    SCOPES.read(scope, Scope::clone)
}

/// Creates a scope with a label, and replies with its handle.
pub fn new(client: Handle, mut request: Request<'_>) -> Result<Reply> {
    let scope = client::get(client)?.scope(request.text());
    Ok(Reply::done().number(SCOPES.add(scope)))
}

/// Gives up a scope that the binding can no longer use. Its leases stay valid.
pub fn forget(scope: Handle, _: Request<'_>) -> Result<Reply> {
    SCOPES.remove(scope);
    Ok(Reply::done())
}

/// Gives up a worker's scopes.
pub(crate) fn end_worker(worker: &Worker) {
    drop(SCOPES.remove_all(worker));
}
