//! Deletes the rows that have expired.

use super::database::{Database, StatementKind};
use super::failure::{Fault, Stop};
use super::session::{Outcome, Session};
use super::sql::Placeholders;

/// The rows of one transaction. A caller that reuses one of their keys waits for it.
const BATCH: usize = 100;

/// The subquery lets PostgreSQL use the index.
const EXPIRED: &str = "SELECT CAST(name AS {TEXT}), CAST(slot AS {TEXT}) FROM leasehold_done WHERE expires_ms <= (SELECT {now})";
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
    let mut total = 0;
    loop {
        session.begin_writing().await.map_err(Fault::into_stop)?;
        match sweep_batch(session).await {
            Ok(0) => return Ok(total),
            Ok(deleted) => total += deleted,
            Err(fault) => {
                drop(session.run(StatementKind::Rollback, "ROLLBACK", &[]).await);
                return Err(fault.into_stop());
            }
        }
    }
}

async fn sweep_batch<D: Database>(session: &mut Session<'_, D>) -> Outcome<u64, D> {
    let mut keys = session.rows(&format!("{EXPIRED} LIMIT {BATCH}"), &[]).await?;
    // Two sweeps then lock their rows in the same order.
    keys.sort();
    let mut deleted = 0;
    for key in keys {
        if let [Some(name), Some(slot)] = &key[..] {
            deleted += session.change(DELETE, &[name, slot]).await?;
        }
    }
    session.run(StatementKind::Commit, "COMMIT", &[]).await?;
    Ok(deleted)
}
