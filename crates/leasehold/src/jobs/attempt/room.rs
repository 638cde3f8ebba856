//! Stops a run before its work if the store has no room for its marker. It would otherwise run at every attempt.

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Ledger, Marker, Result, StoreErrorKind};

use super::{Attempt, Runner};
use crate::client::Leasehold;
use crate::client::ledger::AsyncLedger;
use crate::config::OnceAfter;

pub(super) fn is_full(error: &Error) -> bool {
    matches!(error, Error::Store(error) if error.kind == StoreErrorKind::Full)
}

impl Attempt {
    /// Fails if the marker that follows the work could not be stored.
    pub(super) async fn make_room(&self, client: &Leasehold, runner: Runner<'_>) -> Result<()> {
        if !self.marks_after(OnceAfter::Success) {
            return Ok(());
        }
        let Some(marker) = self.marker(client, runner, None)? else { return Ok(()) };
        client.read_ledger(MakeRoom(marker.into_markers())).await?
    }
}

/// A full store is its result, so that only an outage is waited out.
#[derive(Clone)]
struct MakeRoom(Vec<Marker>);

impl AsyncLedger<Result<()>> for MakeRoom {
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<Result<()>>> {
        Box::pin(async move {
            match ledger.make_room_for(&self.0).await {
                Err(error) if !is_full(&error) => Err(error),
                result => Ok(result),
            }
        })
    }
}
