//! Finds a sequence of record ids that is behind its table, as on a promoted logical subscriber.

use leasehold_core::{Check, Health};
use leasehold_sql::{Connection as _, Result};

use crate::conn::PostgresLink;

/// Returns a failure if the next record would get an id that is too low, and this user may not set the sequence.
pub(super) async fn lagging_sequence(conn: &mut PostgresLink, tables: &str) -> Result<Option<Check>> {
    // Other checks report missing tables and missing grants.
    let is_exposed = format!(
        "SELECT count(*) FROM pg_catalog.pg_class WHERE oid = to_regclass('{tables}record')
           AND has_table_privilege(oid, 'SELECT') AND has_table_privilege(oid, 'INSERT')
           AND current_setting('transaction_read_only') = 'off'
           AND NOT coalesce(has_sequence_privilege(to_regclass('{tables}record_id_seq'), 'USAGE')
                            AND has_sequence_privilege(to_regclass('{tables}record_id_seq'), 'UPDATE'), true)"
    );
    if conn.query_row(is_exposed.as_str().into()).await?.int()? == 0 {
        return Ok(None);
    }
    // A user needs no privilege on the sequence, so only an insert is sure to show its next value.
    let trial = format!(
        "INSERT INTO {tables}record (kind, name, made_by, body, made) VALUES ('', '', '', '', 0)
         ON CONFLICT (id) DO NOTHING RETURNING id"
    );
    let highest = format!("SELECT coalesce(max(id), 0) FROM {tables}record");
    let batch = ["BEGIN ISOLATION LEVEL READ COMMITTED", &highest, &trial, "ROLLBACK"].map(Into::into);
    let mut ids = Vec::new();
    for mut row in conn.run(&batch).await?.into_iter().flatten() {
        ids.push(row.int()?);
    }
    if matches!(ids[..], [highest, next] if next > highest) {
        return Ok(None);
    }
    let message = "the sequence of the history's ids is behind its table, as after logical replication: new records \
                   can be refused, or sort as the oldest";
    let fix =
        format!("as its owner, run `SELECT setval('{tables}record_id_seq', max(id)) FROM {tables}record`");
    let mut check = Check::unknown("sequence", message, fix);
    // No error code is about the history.
    check.health = Health::Failed;
    Ok(Some(check))
}
