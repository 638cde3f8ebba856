//! Changes several markers with one commit, on stores that can.

use futures_util::future::BoxFuture;
use leasehold_core::{Ledger, Marker, MarkerOutcome, Removal, Result, Unsupported};

use super::slot::SlotMarker;
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::engine::context::admission::Urgency;

/// Changes that are made together or not at all.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) removals: Vec<Removal>,
    pub(crate) markers: Vec<Marker>,
}

impl Transaction {
    /// Writes the marker of a slot.
    pub(crate) fn of_slot(marker: SlotMarker) -> Self {
        Self { removals: Vec::new(), markers: vec![marker.into_marker()] }
    }

    /// Sends it once, and returns whether each of its markers is new. Returns `None` if the store has no transactions, or
    /// one request would do as well.
    pub(crate) async fn commit(self, client: &Leasehold) -> Option<Result<bool>> {
        if self.removals.len() + self.markers.len() < 2 || !client.has_marker_transactions() {
            return None;
        }
        Some(client.with_urgency(Urgency::Result).with_ledger(self).await)
    }
}

impl AsyncLedger<bool> for Transaction {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let transactions = ledger.transactions().ok_or_else(|| Unsupported::here("transactions"))?;
            let outcomes = transactions.change_markers(&self.removals, &self.markers).await?;
            Ok(outcomes.iter().all(|outcome| *outcome == MarkerOutcome::Made))
        })
    }
}
