//! Claims that write without having read: where it is likely what a look would show, the transaction has that as its
//! condition. A wrong guess costs time and nothing else, since a transaction that fails reads the line.

use std::sync::atomic::Ordering;
use std::time::Duration;

use leasehold_core::{Aftermath, PLACE_LIFE, SHORT_GRANT, fault};

use crate::claims::{Next, Stating};
use crate::client::none_before;
use crate::fail::Result;
use crate::holds::{Hold, Placed};
use crate::line::View;
use crate::store::{EtcdStore, Shared};
use crate::wake::Stage;

/// After so many claims in a row that found their line empty the next one is expected to. To be right spares a read; to be
/// wrong costs two writes.
const IN_A_ROW: usize = 8;
/// A place that was refreshed no longer ago than this outlives a short grant as it is.
const FRESH: Duration = PLACE_LIFE.saturating_sub(SHORT_GRANT).checked_div(2).unwrap();

impl EtcdStore {
    /// What comes of a claim without a look first; `None` where it has to look.
    pub(crate) async fn shortcut(&self, on: &Stating<'_>, known: Option<&Hold>) -> Result<Option<Next>> {
        if on.claim.aftermath != Aftermath::NONE {
            return Ok(None);
        }
        match known {
            None => self.take_unseen(on).await,
            Some(Hold { placed: Some(placed), granted: None, .. }) => self.confirm_unseen(on, *placed).await,
            Some(_) => Ok(None),
        }
    }

    /// Learns from what a new claim has found.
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
        // One that is there already is of another client that stated this claim, and must not be prolonged.
        let Some(leased) = link.grant_new(on.own.lease, on.claim.ttl).await? else { return Ok(None) };
        self.take_under(on, &View::default(), leased).await.map(Some)
    }

    /// The watch has told that its turn has come.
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
