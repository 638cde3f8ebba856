//! Removes the records that a lock has too many.

use std::sync::Arc;

use leasehold_core::store_support::retention::{MAX_RECORDS_PER_TRIM, excess_with_headroom};
use leasehold_core::{LockName, RecordKind};

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::Result;
use crate::schema::rows::number;
use crate::schema::statement::{Statement, Value};

/// Records that arrive between the read and the delete only add to the excess, so the read needs no lock.
pub(super) async fn remove_excess<D: Database>(client: &Arc<Client<D>>, name: &LockName) -> Result<()> {
    let queries = &client.queries;
    let values = vec![name.as_str().into(), number(0), number(MAX_RECORDS_PER_TRIM as u64)];
    let rows = client.read(Statement::new(&queries.record_kinds, values)).await?;
    let mut records = Vec::new();
    for mut row in rows.into_iter().rev() {
        let id = row.int()?;
        let kind = RecordKind::parse(&row.text()?);
        records.push((id, kind));
    }
    let excess = excess_with_headroom(&records, |(_, kind)| *kind);
    let ids: Vec<_> = excess.into_iter().map(|(id, _)| Value::from(*id)).collect();
    let Some(delete) = queries.delete_records.of_each(ids) else { return Ok(()) };
    // Without the history's lock, two clients could deadlock on the same rows.
    client.write(vec![Statement::new(&queries.lock_records, Vec::new()), delete]).await
}
