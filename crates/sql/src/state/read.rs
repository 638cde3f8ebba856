//! Reads a queue without locking it.

use leasehold_core::LockName;

use crate::conn::Client;
use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::Result;
use crate::schema::rows::{self, Loaded};
use crate::schema::shedlock::ShedlockRow;

/// Reads a queue without locking or changing it. Also returns whether it has a ShedLock holder, whose
/// release sends no notification.
pub(crate) async fn read_queue<D: Database>(client: &Client<D>, name: &LockName) -> Result<(Loaded, bool)> {
    let mut deadline = client.retry_deadline().await?;
    loop {
        let mut conn = client.pool.checkout(Priority::Normal).await?;
        let mut batch = vec![rows::read_statement(&client.queries, name)];
        batch.extend(client.shedlock.iter().map(|table| table.look(name)));
        match conn.run(&batch).await {
            Ok(results) => {
                conn.recycle();
                let mut results = results.into_iter();
                let mut loaded = rows::load(results.next().unwrap_or_default())?;
                loaded.shedlock_row = ShedlockRow::read(results.next(), name)?;
                let mut queue = loaded.clock_adjusted(loaded.at.boot);
                let unnotified = loaded.add_foreign_holder(&mut queue, loaded.at.boot);
                loaded.queue = queue;
                return Ok((loaded, unnotified));
            }
            Err(failure) => deadline.sleep_or_fail(client.explain_missing_table(failure)).await?,
        }
    }
}
