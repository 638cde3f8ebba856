//! Ends a lease in the request that marks its work as done.

use std::convert::Infallible;

use leasehold_core::{LockDelay, Marker, MarkerOutcome, QueuePolicy, Result};
use tokio::sync::oneshot;

use super::Lease;
use crate::engine::errors;
use crate::engine::ops::combined::{self, MarkedRelease};

/// The release of a lease that has ended for its holder. Dropping it lets the release go ahead.
#[derive(Debug)]
pub(super) struct EarlyEnd {
    holds_back: oneshot::Sender<Infallible>,
    released: oneshot::Receiver<Result<()>>,
}

impl EarlyEnd {
    pub(super) async fn release(self) -> Result<()> {
        drop(self.holds_back);
        self.released.await.map_err(|_| errors::client_closed())?
    }
}

impl Lease {
    /// Sends a marker of this lock together with the release, if the store and the lease allow that. The future returns
    /// `None` if nothing was sent after all.
    ///
    /// The lease has then ended for its holder. After an error the store keeps it, until it is released or dropped.
    pub(crate) fn mark_and_release(
        &mut self,
        marker: Marker,
        may_block: bool,
    ) -> Option<impl Future<Output = Option<Result<MarkerOutcome>>> + use<>> {
        let claim = &self.shared.terms.claim;
        let is_plain = claim.queue_policy == QueuePolicy::Now
            && claim.lock_delay == LockDelay::NONE
            && !(self.released || self.keeps_on_drop || self.releases_in_background)
            && self.extras.as_ref().is_none_or(|extras| extras.scope_ref.is_none());
        if !is_plain
            || !self.client.has_combined_requests()
            || marker.name != *self.name()
            || self.check().is_err()
        {
            return None;
        }
        let (marked, outcome) = oneshot::channel();
        let (holds_back, may_release) = oneshot::channel();
        let (reply, released) = oneshot::channel();
        let channels = MarkedRelease { marked, may_release, released: reply };
        if may_block && let Some(ending) = self.client.end_for_direct_marker(&self.shared) {
            self.client.release_with_marker(ending, marker, channels);
        } else {
            let lease = self.shared.clone();
            self.client.call(move |engine| combined::release(engine, lease, marker, channels)).ok()?;
        }
        self.released = true;
        self.extras().early_end = Some(EarlyEnd { holds_back, released });
        Some(async move { outcome.await.ok() })
    }
}
