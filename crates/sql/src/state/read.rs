//! Reads a queue without locking it.

use leasehold_core::LockName;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::Result;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::ShedlockRow;

/// Reads a queue without locking or changing it. Also returns whether it has a ShedLock holder, whose
/// release sends no notification.
pub(crate) async fn read_queue<D: Database>(client: &Client<D>, name: &LockName) -> Result<(Loaded, bool)> {
    // Outside the error mapping below, which assumes that Leasehold's own tables exist.
    client.ensure_schema().await?;
    let mut batch = vec![rows::read_statement(&client.queries, name)];
    batch.extend(client.shedlock.iter().map(|table| table.look(name)));
    let results = client.read_all(&batch).await.map_err(|failure| client.explain_missing_table(failure))?;
    let mut results = results.into_iter();
    let mut loaded = rows::load(results.next().unwrap_or_default())?;
    loaded.shedlock_row = ShedlockRow::read(results.next(), name)?;
    let mut queue = loaded.clock_adjusted(loaded.at.boot);
    let unnotified = loaded.add_foreign_holder(&mut queue, loaded.at.boot);
    loaded.queue = queue;
    Ok((loaded, unnotified))
}
