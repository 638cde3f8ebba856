//! The SQL of a fence, for `Fence.java` to run over JDBC.

use leasehold::bindings::db::{self, Dialect};
use leasehold::{Code, Result};
use leasehold_fence::{mysql, work};
use leasehold_native::message::{Reply, Request};
use leasehold_native::worker::Handle;

/// Replies with a dialect's table, its statement that records a token, any query that reads the token back, and the
/// code of a stale token.
pub(crate) fn statements(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let dialect = db::dialect(&request.text())?;
    let table = work::fence_table(dialect);
    let record = work::show_token(dialect);
    let read = if dialect == Dialect::MySql { mysql::HIGHEST_TOKEN } else { "" };
    Ok(Reply::done().text(table).text(record).text(read).text(&Code::STALE_TOKEN.to_string()))
}
