//! Finds out what has become of the transaction in which the work began.

use super::database::{Database, Dialect};
use super::failure::{Cause, Fault};
use super::session::{Outcome, Session};

/// Returns the [`Writer`] of a row that the statement has just written. `xmin` has only the lower 32 bits of that id.
///
/// A partitioned table cannot return `xmin`. There, the id is the newest that this session has a lock on. That query is
/// a string, so that other tables need neither its plan nor the right to read `pg_locks`.
pub(super) const WRITER: &str = "\
CAST(txid_current() + ((CAST(CASE WHEN pg_get_partition_constraintdef(tableoid) IS NULL THEN CAST(xmin AS text) \
ELSE substring(CAST(query_to_xml('SELECT transactionid AS id FROM pg_locks WHERE pid = pg_backend_pid() \
AND transactionid IS NOT NULL ORDER BY age(transactionid) LIMIT 1', false, true, '') AS text) FROM '<id>([0-9]+)') \
END AS bigint) - txid_current()) & 4294967295) AS text)";

/// Returns the expression for the [`Writer`] of a row in `leasehold_done`.
///
/// A transaction of our own claims its row outside any savepoint, and commits as soon as it has stored the result. So its own
/// id is enough, which is much quicker to plan.
pub(super) fn writer_of_row(is_joined: bool) -> &'static str {
    if is_joined { WRITER } else { "CAST(txid_current() AS text)" }
}

/// What has become of our writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// They are in the open transaction.
    Open,
    Committed,
    RolledBack,
}

impl Fate {
    /// Reads the result of PostgreSQL's `txid_status`.
    pub(super) fn of_status(status: Option<&str>) -> Self {
        match status {
            Some("in progress") => Self::Open,
            Some("committed") => Self::Committed,
            _ => Self::RolledBack,
        }
    }
}

/// PostgreSQL's id of the transaction, or of the savepoint, that has written one of our rows.
///
/// Asking for its fate reads no table. So that cannot conflict with other keys under `SERIALIZABLE`, and it works after the
/// caller has changed its `search_path` or its role.
#[derive(Debug, Clone)]
pub(super) struct Writer(pub(super) String);

/// Asks PostgreSQL. It fails in an aborted transaction, also if there is no `writer` because we have written nothing.
pub(super) async fn of_writer<D: Database>(
    session: &mut Session<'_, D>,
    writer: Option<&Writer>,
) -> Outcome<Fate, D> {
    let id = writer.map_or("", |Writer(id)| id);
    let status = session.value("SELECT txid_status(CAST(NULLIF({text}, '') AS bigint))", &[id]).await?;
    Ok(if writer.is_some() { Fate::of_status(status.as_deref()) } else { Fate::Open })
}

/// Releases a savepoint, and returns whether it still existed. The end of its transaction removes it.
pub(super) async fn release<D: Database>(session: &mut Session<'_, D>, savepoint: &str) -> Outcome<bool, D> {
    match session.change(&format!("RELEASE SAVEPOINT {savepoint}"), &[]).await {
        Ok(_) => Ok(true),
        Err(Fault::Driver(_, Cause::MissingSavepoint)) => Ok(false),
        Err(fault) => Err(fault),
    }
}

/// Returns whether a server commits each statement by itself. SQLite shows that only by refusing a rollback.
pub(super) async fn is_autocommitting<D: Database>(session: &mut Session<'_, D>) -> Outcome<bool, D> {
    const PROBE: &str = "leasehold_probe";
    if session.dialect() == Dialect::Sqlite {
        return Ok(false);
    }
    match session.change(&format!("SAVEPOINT {PROBE}"), &[]).await {
        // MySQL accepts it outside a transaction, and drops it at once.
        Ok(_) => Ok(!release(session, PROBE).await?),
        Err(Fault::Driver(_, Cause::NoTransaction)) => Ok(true),
        Err(fault) => Err(fault),
    }
}
