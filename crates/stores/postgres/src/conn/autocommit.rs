//! Refuses a pooler that leaves a write uncommitted.
//!
//! In its `raw` mode, Pgpool-II opens a transaction for a write that has none, and never commits it. A grant of one
//! statement would be confirmed, and yet be invisible to other clients.

use futures_util::future::join;
use leasehold_core::StoreErrorKind;
use leasehold_sql::{Failure, Result};
use tokio_postgres::Client;

/// Changes a setting until the end of its transaction. `FOR UPDATE` locks nothing here, but makes it look like a write.
const WRITE: &str = "SELECT set_config('leasehold.in_transaction', 'on', true) FOR UPDATE";
const READ: &str = "SELECT current_setting('leasehold.in_transaction', true)";

/// Fails if a statement's transaction outlasts it. The caller's own queries report any other problem.
pub(super) async fn check(client: &Client) -> Result<()> {
    let (_, read) = join(client.query_typed(WRITE, &[]), client.query_typed(READ, &[])).await;
    let rows = read.unwrap_or_default();
    let setting: Option<&str> = rows.first().and_then(|row| row.try_get(0).ok());
    if setting != Some("on") {
        return Ok(());
    }
    let message = "the pooler does not commit writes outside a transaction, so locks would exclude nobody";
    Err(Failure::new(StoreErrorKind::Denied, message)
        .help("in Pgpool-II, set backend_clustering_mode = 'streaming_replication' in place of 'raw', also for one server"))
}
