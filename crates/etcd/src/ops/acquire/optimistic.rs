//! Optimistic claims that skip the initial read and make the expected state a condition of the write. A wrong
//! guess only costs time, because a failed transaction reads the queue.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::{LockDelay, SHORT_GRANT, WAITER_TTL, fault};

use crate::claims::{Next, Stating};
use crate::client::none_before;
use crate::fail::Result;
use crate::holds::{Hold, Placed};
use crate::line::View;
use crate::store::{EtcdStore, Shared};
use crate::wake::Stage;

/// After this many consecutive claims found an empty queue, the next one assumes the same. A correct guess
/// saves a read, and a wrong one costs two writes.
const IN_A_ROW: usize = 8;
/// A queue entry refreshed within this time outlives a short grant without another refresh.
const FRESH: Duration = WAITER_TTL.saturating_sub(SHORT_GRANT).checked_div(2).unwrap();

impl EtcdStore {
    /// Tries a claim without reading first. Returns `None` if no shortcut applies.
    pub(crate) async fn shortcut(&self, on: &Stating<'_>, known: Option<&Hold>) -> Result<Option<Next>> {
        if on.claim.aftermath != LockDelay::NONE {
            return Ok(None);
        }
        match known {
            None => self.take_unseen(on).await,
            Some(Hold { placed: Some(placed), granted: None, .. }) => self.confirm_unseen(on, *placed).await,
            Some(_) => Ok(None),
        }
    }

    /// Updates the count of consecutive empty queues with what a new claim found.
    pub(crate) fn found(&self, view: &View) {
        if view.members.is_empty() && view.is_open() {
            self.0.empty.fetch_add(1, Ordering::Relaxed);
        } else {
            self.0.empty.store(0, Ordering::Relaxed);
        }
    }

    async fn take_unseen(&self, on: &Stating<'_>) -> Result<Option<Next>> {
        let Shared { link, holds, empty, .. } = &*self.0;
        if empty.load(Ordering::Relaxed) < IN_A_ROW {
            return Ok(None);
        }
        holds.note(on.claim.id, |hold| hold.lease = true);
        // If the lease already exists, another client submitted this claim, and its lease must not be
        // extended.
        let Some(leased) = link.grant_new(on.own.lease, on.claim.ttl).await? else { return Ok(None) };
        self.take_under(on, &View::default(), leased).await.map(Some)
    }

    /// Acquires the lock without reading, if the watch has reported that the waiter is first.
    async fn confirm_unseen(&self, on: &Stating<'_>, placed: Placed) -> Result<Option<Next>> {
        let Stating { claim, keys, asked, .. } = on;
        let told = matches!(self.0.wakes.turn(&keys.line, claim.id), Some(Stage::Ready { first: true }));
        let fresh = asked.since(placed.refreshed) <= FRESH || fault!("etcd_turn_by_an_old_place");
        if !(told && fresh && placed.share == claim.share) {
            return Ok(None);
        }
        let first = none_before(&keys.line, &keys.end, placed.created);
        self.confirm(on, &View::default(), Some(first), placed.created, placed.term).await.map(Some)
    }
}
