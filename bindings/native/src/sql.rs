//! What the application's own SQL does.

use leasehold::Result;
use leasehold::bindings::db::{self, Control, Effects, InnerTransaction};

use crate::message::{Reply, Request};
use crate::worker::Handle;

/// Reads a dialect and SQL. Replies with how the SQL begins or ends a transaction (`begin`, `commit`, `rollback`, `other`, or
/// an empty text if it does neither), and with whether it writes.
///
/// With the handle of a transaction, it also reads whether the SQL runs in that. The reply goes on with the name of a table that it
/// writes there after the work has read it on another connection, or with an empty text. After that comes whether MySQL
/// commits at it.
pub fn effects(transaction: Handle, mut request: Request<'_>) -> Result<Reply> {
    let dialect = db::dialect(&request.text())?;
    let sql = request.text();
    let effects = Effects::of(&sql, dialect);
    let table = crate::db::get(transaction).ok().and_then(|work| work.note_statement(&sql, request.flag()));
    let control = match effects.control() {
        Some(Control::Begin) => "begin",
        Some(Control::Commit) => "commit",
        Some(Control::Rollback) => "rollback",
        Some(Control::Other) => "other",
        None => "",
    };
    Ok(Reply::done()
        .text(control)
        .flag(effects.writes())
        .text(&table.unwrap_or_default())
        .flag(effects.commits_implicitly()))
}

/// Reads the number of a savepoint. Replies with the statements that stand in for `BEGIN`, `COMMIT` and `ROLLBACK`.
pub fn savepoint(_: Handle, mut request: Request<'_>) -> Result<Reply> {
    let InnerTransaction { begin, commit, rollback } =
        InnerTransaction::new(request.number().cast_unsigned());
    Ok(Reply::done().text(&begin).text(&commit).text(&rollback))
}
