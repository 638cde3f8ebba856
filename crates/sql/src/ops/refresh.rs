//! A fast path that refreshes a waiter's queue entry without locking the whole queue. Otherwise waiters would
//! serialize on the lock's row, and delay the holder's renewals and release.

use std::time::Duration;

use leasehold_core::{Claim, Counter, State, WAITER_TTL};

use crate::conn::database::Database;
use crate::conn::pool::Haste;
use crate::error::Result;
use crate::ops::Context;
use crate::schema::rows::{self, Loaded, micros};
use crate::schema::statement::Statement;
use crate::state::status::Stands;

impl<D: Database> Context<D> {
    /// Refreshes a waiter's queue entry and returns its status if it must keep waiting. Returns `None` in
    /// every other case, which needs a full transaction.
    pub(crate) async fn still_waits(&self, claim: &Claim, allowance: Duration) -> Result<Option<Stands>> {
        if !self.watcher.places.has(claim.id) || leasehold_core::fault!("sql_takes_the_line_to_wait") {
            return Ok(None);
        }
        let mut lent = self.client.pool.lend(Haste::Usual).await?;
        let mut batch: Vec<_> =
            self.client.texts.lightly.iter().map(|text| Statement::new(text, Vec::new())).collect();
        // Refresh the entry only if it has neither expired nor been granted.
        let values = vec![
            micros(WAITER_TTL.max(allowance)),
            (&*self.watcher.ear).into(),
            claim.name.as_str().into(),
            claim.id.to_bytes().into(),
        ];
        batch.push(Statement::new(&self.client.texts.refresh, values));
        batch.push(rows::look(&self.client.texts, &claim.name));
        let looked = batch.len() - 1;
        let mut answers = self.client.commit(&mut lent, batch).await?;
        lent.give_back();
        let loaded = rows::load(answers.swap_remove(looked))?;
        Ok(goes_on_waiting(&loaded, claim))
    }
}

/// Returns what a full transaction would respond, or `None` if it would do more than refresh the entry.
fn goes_on_waiting(loaded: &Loaded, claim: &Claim) -> Option<Stands> {
    let at = loaded.at;
    let mut line = loaded.present(at.boot);
    line.sweep(at.boot, |_| false);
    let waits = line.members.iter().any(|member| member.id == claim.id && member.held.is_none());
    let state = waits.then(|| line.claim(at, claim, &mut Counter { last: loaded.last }, None))?.ok()?;
    matches!(state, State::Waiting { .. } | State::Closed(_)).then(|| Stands::new(&line, claim.id, state, at))
}
