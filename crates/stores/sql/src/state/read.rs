//! Reads a queue without locking it.

use std::sync::Arc;

use leasehold_core::LockName;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::error::Result;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::ShedlockRow;

/// Reads a queue without locking or changing it. Also returns whether it has a ShedLock holder, whose
/// release sends no notification.
pub(crate) async fn read_queue<D: Database>(
    client: &Arc<Client<D>>,
    name: &LockName,
) -> Result<(Loaded, bool)> {
    // Outside the error mapping below, which assumes that Leasehold's own tables exist.
    client.ensure_schema().await?;
    let look = || client.shedlock.iter().map(|table| table.look(name));
    let batch: Vec<_> = look().chain([rows::read_statement(&client.queries, name)]).chain(look()).collect();
    let results = client.read_all(batch).await.map_err(|failure| client.explain_missing_table(failure))?;
    let mut results = results.into_iter();
    let before = ShedlockRow::read(client.shedlock.as_ref().and_then(|_| results.next()), name)?;
    let mut loaded = rows::load(results.next().unwrap_or_default())?;
    // Without a transaction, only a row that has not changed is known to be as old as the queue.
    match ShedlockRow::read(results.next(), name)? {
        row if row == before => loaded.set_shedlock_row(row),
        row => loaded.shedlock_row = row,
    }
    let mut queue = loaded.clock_adjusted(loaded.at.boot);
    let unnotified = loaded.add_foreign_holder(&mut queue, loaded.at.boot);
    loaded.queue = queue;
    Ok((loaded, unnotified))
}
