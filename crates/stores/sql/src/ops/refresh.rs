//! A fast path that refreshes a waiter's queue entry without locking the whole queue. Otherwise waiters would
//! serialize on the lock's row, and delay the holder's renewals and release.

use std::time::Duration;

use leasehold_core::{Claim, Counter, State, WAITER_TTL};

use crate::conn::database::Database;
use crate::conn::pool::Priority;
use crate::error::Result;
use crate::ops::Context;
use crate::schema::rows::{self, Loaded, micros};
use crate::schema::statement::Statement;
use crate::state::status::TimedStatus;

impl<D: Database> Context<D> {
    /// Refreshes a waiter's queue entry and returns its status if it must keep waiting. Returns `None` in every
    /// other case, which needs the lock's row.
    pub(crate) async fn refresh_waiter(
        &self,
        claim: &Claim,
        allowance: Duration,
    ) -> Result<Option<TimedStatus>> {
        let mut conn = self.client.pool.checkout(Priority::Normal).await?;
        let mut batch: Vec<_> =
            self.client.queries.begin_relaxed.iter().map(|text| Statement::new(text, Vec::new())).collect();
        // Refresh the entry only if it has neither expired nor been granted.
        let values = vec![
            micros(WAITER_TTL.max(allowance)),
            self.watcher.address().into(),
            claim.name.as_str().into(),
            claim.id.to_bytes().into(),
        ];
        batch.push(Statement::new(&self.client.queries.refresh, values));
        batch.push(rows::read_statement(&self.client.queries, &claim.name));
        let read_index = batch.len() - 1;
        let mut results = self.client.commit(&mut conn, batch).await?;
        conn.recycle();
        let loaded = rows::load(results.swap_remove(read_index))?;
        let status = status_of_entry(&loaded, claim);
        if status.as_ref().is_some_and(|timed| matches!(timed.status.state, State::Granted(_))) {
            self.watcher.waiters.set_ready(claim.id);
        }
        Ok(status.filter(|timed| matches!(timed.status.state, State::Waiting { .. } | State::Closed(_))))
    }
}

/// Returns what a full transaction would respond, or `None` if the claim has no waiting entry or is rejected.
fn status_of_entry(loaded: &Loaded, claim: &Claim) -> Option<TimedStatus> {
    let at = loaded.at;
    let mut queue = loaded.clock_adjusted(at.boot);
    queue.sweep(at.boot, |_| false);
    queue.members.iter().find(|entry| entry.id == claim.id && entry.held.is_none())?;
    let state = queue.claim(at, claim, &mut Counter { last: loaded.last }, None).ok()?;
    Some(TimedStatus::new(&queue, claim.id, state, at))
}
