//! The SQL of a fence, for `Fence.java` to run over JDBC.

use leasehold::{Code, Result};
use leasehold_fence::{mysql, postgres, sqlite};
use leasehold_native::message::{Reply, Request};
use leasehold_native::worker::Handle;

/// Replies with a dialect's table, its statement that records a token, any query that reads the token back, and the
/// code of a stale token.
pub(crate) fn statements(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let (table, record, read) = match request.text().as_str() {
        "POSTGRES" => (postgres::TABLE, postgres::SHOW_TOKEN, ""),
        "MYSQL" => (mysql::TABLE, mysql::SHOW_TOKEN, mysql::HIGHEST_TOKEN),
        "SQLITE" => (sqlite::TABLE, sqlite::SHOW_TOKEN, ""),
        other => panic!("{other} is not a dialect"),
    };
    Ok(Reply::done().text(table).text(record).text(read).text(&Code::STALE_TOKEN.to_string()))
}
