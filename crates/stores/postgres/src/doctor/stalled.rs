//! Finds sessions that keep rows of the lock tables while they wait for their client.
//!
//! The server's timeout for idle transactions does not run between the messages of one statement. A link that stalls
//! there leaves the session, and its row locks, until the connection ends.

use leasehold_core::{Check, Health};
use leasehold_sql::{Connection as _, Result};

use crate::conn::PostgresLink;

/// Longer than a working client ever leaves its transaction waiting.
const STALLED_AFTER_SECONDS: u32 = 5;

/// Returns a failure that names the stalled sessions. Those of other roles are visible only with `pg_read_all_stats`.
pub(super) async fn stalled_sessions(conn: &mut PostgresLink, tables: &str) -> Result<Option<Check>> {
    let query = format!(
        "SELECT pid, coalesce(host(client_addr), 'a Unix socket'),
                extract(epoch FROM clock_timestamp() - state_change)::bigint
         FROM pg_catalog.pg_stat_activity
         WHERE datname = current_database() AND wait_event = 'ClientRead'
           AND state_change < clock_timestamp() - interval '{STALLED_AFTER_SECONDS} seconds'
           AND pid IN (SELECT pid FROM pg_catalog.pg_locks
                       WHERE granted AND mode <> 'AccessShareLock'
                         AND relation IN (to_regclass('{tables}name'), to_regclass('{tables}layout')))
         ORDER BY state_change LIMIT 10"
    );
    let mut sessions = Vec::new();
    let mut calls = Vec::new();
    for mut row in conn.run(&[query.as_str().into()]).await?.into_iter().flatten() {
        let pid = row.int()?;
        let address = row.text()?;
        let seconds = row.int()?;
        sessions.push(format!("pid {pid} from {address}, silent for {seconds} s"));
        calls.push(format!("pg_terminate_backend({pid})"));
    }
    if sessions.is_empty() {
        return Ok(None);
    }
    let message = format!(
        "a transaction keeps rows of the lock tables while it waits for its client, so their locks are blocked: {}",
        sessions.join("; ")
    );
    let mut check =
        Check::unknown("sessions", message, format!("to roll it back, run `SELECT {}`", calls.join(", ")));
    // No error code is about a blocked row.
    check.health = Health::Failed;
    Ok(Some(check))
}
