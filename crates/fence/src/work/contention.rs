//! Finds out whether some work has claimed a row and has yet to end, without waiting for it.
//!
//! The statements work with and without autocommit, and need none of a driver's own methods for transactions.

use super::database::{Database, Dialect};
use super::done::RowKey;
use super::failure::{Cause, Fault};
use super::session::{Outcome, Session};
use super::sqlite_file::LOCK_DONE;

const UNFINISHED: &str = "\
SELECT CAST(run AS {TEXT}) FROM leasehold_done WHERE name = {text} AND slot = {text} AND result IS NULL AND expires_ms > 0";
/// Only an insert notices the uncommitted insert of another transaction. The row that it may leave has expired, and belongs to
/// no run. The idle limit is for a driver that begins a transaction by itself, and then freezes.
const POSTGRES_INSERT: &str = "\
INSERT INTO leasehold_done (name, slot, run, result, expires_ms) SELECT {text}, {text}, '', NULL, 0 \
WHERE set_config('lock_timeout', '100', true) || set_config('idle_in_transaction_session_timeout', '10000', true) IS NOT NULL \
ON CONFLICT (name, slot) DO NOTHING";
/// It applies to the next transaction only, and fails inside one.
const MYSQL_READ_UNCOMMITTED: &str = "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED";
const SAVEPOINT: &str = "SAVEPOINT leasehold_look";

/// Whether a transaction is working on a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contention {
    /// None is.
    Free,
    /// One has claimed the row.
    Claimed,
    /// One has SQLite's write lock, for this row or for anything else.
    FileLocked,
    /// The question has met a serialization failure. The row has committed since the snapshot, or under SERIALIZABLE another
    /// row of its page has.
    Conflict,
    /// MySQL and SQLite cannot tell inside the caller's transaction. It would keep locks that the row's claim must wait for.
    Unknown,
}

/// Asks about a row. The session `is_joined` if its caller has an open transaction.
pub(super) async fn of_row<D: Database>(
    session: &mut Session<'_, D>,
    key: &RowKey,
    is_joined: bool,
) -> Outcome<Contention, D> {
    let dialect = session.dialect();
    if dialect == Dialect::MySql && !is_joined {
        return on_mysql(session, key).await;
    }
    if dialect == Dialect::Sqlite && !is_joined {
        return on_sqlite(session, key).await;
    }
    // The caller's own transaction may have the claim.
    if is_unfinished(session, key).await? {
        return Ok(Contention::Claimed);
    }
    if dialect != Dialect::Postgres {
        return Ok(Contention::Unknown);
    }
    if is_joined {
        session.change(SAVEPOINT, &[]).await?;
    }
    let inserted = session.change(POSTGRES_INSERT, &[&key.name, &key.slot]).await;
    if is_joined {
        session.change(&format!("ROLLBACK TO {SAVEPOINT}"), &[]).await?;
        session.change(&format!("RELEASE {SAVEPOINT}"), &[]).await?;
    }
    match inserted {
        Ok(_) => Ok(Contention::Free),
        Err(Fault::Driver(_, Cause::Blocked)) => Ok(Contention::Claimed),
        Err(Fault::Driver(_, Cause::Conflict)) => Ok(Contention::Conflict),
        Err(fault) => Err(fault),
    }
}

async fn is_unfinished<D: Database>(session: &mut Session<'_, D>, key: &RowKey) -> Outcome<bool, D> {
    Ok(session.value(UNFINISHED, &[&key.name, &key.slot]).await?.is_some())
}

/// A locking read or an insert would leave a gap lock, which blocks the claims of other keys.
async fn on_mysql<D: Database>(session: &mut Session<'_, D>, key: &RowKey) -> Outcome<Contention, D> {
    if session.change(MYSQL_READ_UNCOMMITTED, &[]).await.is_err() {
        return Ok(Contention::Unknown);
    }
    let is_claimed = is_unfinished(session, key).await;
    session.change("ROLLBACK", &[]).await?;
    Ok(if is_claimed? { Contention::Claimed } else { Contention::Free })
}

/// A transaction that has read something does not wait for the write lock.
async fn on_sqlite<D: Database>(session: &mut Session<'_, D>, key: &RowKey) -> Outcome<Contention, D> {
    session.change(SAVEPOINT, &[]).await?;
    let found = match is_unfinished(session, key).await {
        Ok(true) => Ok(Contention::Claimed),
        Ok(false) => session.change(LOCK_DONE, &[]).await.map(|_| Contention::Free),
        Err(fault) => Err(fault),
    };
    session.change(&format!("RELEASE {SAVEPOINT}"), &[]).await?;
    match found {
        Err(Fault::Driver(_, Cause::Blocked)) => Ok(Contention::FileLocked),
        found => found,
    }
}
