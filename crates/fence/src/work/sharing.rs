//! Shows which schema is working on a row, if several schemas of PostgreSQL share one `leasehold_done`.
//!
//! Nobody can read a claim before its commit. So work in a schema without its own table also takes a shared advisory lock,
//! which blocks nothing, ends with the transaction, and is visible in `pg_locks`.

use super::database::{Database, Dialect};
use super::done::RowKey;
use super::schema::{POSTGRES_SCHEMA, Schema};
use super::session::{Outcome, Session};

const ANNOUNCE: &str = "\
SELECT CAST(pg_try_advisory_xact_lock_shared(hashtext({text}), hashtext({text})) AS text)";
/// It is null if no schema is announced for the name. An empty schema stands for the connection's.
const IS_ANNOUNCED: &str = "\
SELECT CAST(bool_or(objid = CAST(hashtext(COALESCE(NULLIF({text}, ''), current_schema())) AS oid)) AS text) \
FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 2 AND classid = CAST(hashtext({text}) AS oid) \
AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

/// Says that this transaction works on the row for `schema`.
pub(super) async fn announce<D: Database>(
    session: &mut Session<'_, D>,
    key: &RowKey,
    schema: &str,
) -> Outcome<(), D> {
    if session.dialect() == Dialect::Postgres {
        session.value(ANNOUNCE, &[&key.name, schema]).await?;
    }
    Ok(())
}

/// Returns whether a claim of the row can be that of the caller's schema, which is `mapped` or else the connection's.
pub(super) async fn may_be_own_claim<D: Database>(
    session: &mut Session<'_, D>,
    key: &RowKey,
    mapped: Option<&Schema>,
) -> Outcome<bool, D> {
    if session.dialect() != Dialect::Postgres {
        return Ok(true);
    }
    let query = format!("SELECT ({IS_ANNOUNCED}), {POSTGRES_SCHEMA}");
    let name = mapped.map_or("", |schema| &schema.name);
    let mut cells = session.rows(&query, &[name, &key.name]).await?.into_iter().flatten();
    if let Some(is_own) = cells.next().flatten() {
        return Ok(is_own == "true");
    }
    // Only the schema that has the table claims a row without saying so.
    let selected = cells.next().flatten().as_deref().and_then(Schema::parse);
    Ok(mapped.or(selected.as_ref()).is_none_or(|schema| schema.has_own_table))
}
