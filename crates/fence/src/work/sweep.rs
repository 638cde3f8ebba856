//! Deletes the rows that have expired.

use super::database::{Database, Dialect, StatementKind};
use super::failure::{Fault, Stop};
use super::session::{Outcome, Session};
use super::sql::Placeholders;

/// The rows of one transaction. A caller that reuses one of their keys waits for it.
const BATCH: usize = 1000;
/// The same, if each row needs a statement of its own.
const SLOW_BATCH: usize = 100;

/// The subquery lets PostgreSQL use the index.
const EXPIRED: &str = "FROM leasehold_done WHERE expires_ms <= (SELECT {now})";
/// A `DELETE` of a range would lock the gaps into which MySQL's callers insert, and they would deadlock.
const DELETE: &str =
    "DELETE FROM leasehold_done WHERE name = {text} AND slot = {text} AND expires_ms <= {now}";

/// Deletes the expired rows in short transactions, and returns their number.
///
/// # Errors
///
/// The first error. It has tried to roll back; earlier transactions stay committed.
pub async fn sweep<D: Database>(database: &mut D, placeholders: Placeholders) -> Result<u64, Stop<D::Error>> {
    let session = &mut Session { database, placeholders };
    let mut is_row_by_row = session.dialect() == Dialect::MySql;
    let mut total = 0;
    loop {
        session.begin_writing().await.map_err(Fault::into_stop)?;
        let fault = match sweep_batch(session, is_row_by_row).await {
            Ok(0) => return Ok(total),
            Ok(deleted) => {
                total += deleted;
                continue;
            }
            Err(fault) => fault,
        };
        drop(session.run(StatementKind::Rollback, "ROLLBACK", &[]).await);
        if is_row_by_row || !matches!(fault, Fault::Refused(_)) {
            return Err(fault.into_stop());
        }
        // A user who only sweeps may lack the UPDATE privilege, which PostgreSQL needs to lock a batch.
        is_row_by_row = true;
    }
}

async fn sweep_batch<D: Database>(session: &mut Session<'_, D>, is_row_by_row: bool) -> Outcome<u64, D> {
    let deleted = if is_row_by_row { delete_each(session).await? } else { delete_at_once(session).await? };
    session.run(StatementKind::Commit, "COMMIT", &[]).await?;
    Ok(deleted)
}

async fn delete_at_once<D: Database>(session: &mut Session<'_, D>) -> Outcome<u64, D> {
    // A locked row belongs to another sweep, or to a caller that is reusing its key.
    let lock = if session.dialect() == Dialect::Postgres { " FOR UPDATE SKIP LOCKED" } else { "" };
    let batch = format!("SELECT name, slot {EXPIRED} LIMIT {BATCH}{lock}");
    session.change(&format!("DELETE FROM leasehold_done WHERE (name, slot) IN ({batch})"), &[]).await
}

async fn delete_each<D: Database>(session: &mut Session<'_, D>) -> Outcome<u64, D> {
    let columns = "CAST(name AS {TEXT}), CAST(slot AS {TEXT})";
    let mut keys = session.rows(&format!("SELECT {columns} {EXPIRED} LIMIT {SLOW_BATCH}"), &[]).await?;
    // Two sweeps then lock their rows in the same order.
    keys.sort();
    let mut deleted = 0;
    for key in keys {
        if let [Some(name), Some(slot)] = &key[..] {
            deleted += session.change(DELETE, &[name, slot]).await?;
        }
    }
    Ok(deleted)
}
