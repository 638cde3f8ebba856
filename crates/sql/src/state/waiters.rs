//! A fast path that refreshes a waiter's queue entry without locking the whole queue. Otherwise waiters would
//! serialize on the lock's row, and delay the holder's renewals and release.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::{
    BootTime, Claim, ClaimId, Counter, NotificationCounts, QueuePolicy, State, Subscription, WAITER_TTL,
    WaiterTag,
};

use crate::database::Database;
use crate::fail::Result;
use crate::pool::{Haste, lock};
use crate::rows::{self, Loaded, micros};
use crate::statement::Statement;
use crate::store::{Core, Stands};

/// This client's claims that were waiting at their last response, each with its notification subscription.
#[derive(Debug, Default)]
pub(crate) struct Places(Mutex<HashMap<ClaimId, Option<Since>>>);

/// A subscription made before a claim was sent, so that no notification after the response is missed.
#[derive(Debug)]
pub(crate) struct Since {
    pub(crate) listening: Subscription,
    pub(crate) told: NotificationCounts,
    /// How long the response stays valid if no notification arrives.
    pub(crate) stands: BootTime,
}

impl Places {
    /// Records the outcome of a claim.
    pub(crate) fn note(&self, claim: &Claim, stands: Option<&Stands>, since: Option<Since>) {
        let state = stands.map(|stands| &stands.standing.state);
        let waits = matches!(state, Some(State::Waiting { .. } | State::Closed(_)));
        if waits && claim.turn != QueuePolicy::Now && claim.succeeds.is_none() {
            let ends = stands.map(|stands| stands.ends).unwrap_or_default();
            let since = since.map(|since| Since { stands: since.stands.after(ends), ..since });
            lock(&self.0).insert(claim.id, since);
        } else {
            self.forget(claim.id);
        }
    }

    /// Takes the claim's subscription, which serves one wait.
    pub(crate) fn since(&self, id: ClaimId) -> Option<Since> {
        lock(&self.0).get_mut(&id)?.take()
    }

    pub(crate) fn forget(&self, id: ClaimId) {
        lock(&self.0).remove(&id);
    }

    fn has(&self, id: ClaimId) -> bool {
        lock(&self.0).contains_key(&id)
    }
}

impl<D: Database> Core<D> {
    /// Subscribes for a claim that may have to wait, if that would save its first poll.
    pub(crate) fn hears_since(&self, claim: &Claim) -> Option<Since> {
        let hears = claim.turn != QueuePolicy::Now && self.shedlock.is_none() && self.hearing.hears();
        hears.then(|| {
            let listening = self.waits.begin(WaiterTag::of(claim.id));
            Since { told: listening.mark(), listening, stands: self.clock.now() }
        })
    }

    /// Refreshes a waiter's queue entry and returns its status if it must keep waiting. Returns `None` in
    /// every other case, which needs a full transaction.
    pub(crate) async fn still_waits(&self, claim: &Claim, allowance: Duration) -> Result<Option<Stands>> {
        if !self.places.has(claim.id) || leasehold_core::fault!("sql_takes_the_line_to_wait") {
            return Ok(None);
        }
        let mut lent = self.pool.lend(Haste::Usual).await?;
        let mut batch: Vec<_> =
            self.texts.lightly.iter().map(|text| Statement::new(text, Vec::new())).collect();
        // Refresh the entry only if it has neither expired nor been granted.
        let values = vec![
            micros(WAITER_TTL.max(allowance)),
            (&*self.ear).into(),
            claim.name.as_str().into(),
            claim.id.to_bytes().into(),
        ];
        batch.push(Statement::new(&self.texts.refresh, values));
        batch.push(rows::look(&self.texts, &claim.name));
        let looked = batch.len() - 1;
        let mut answers = self.commit(&mut lent, batch).await?;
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
