//! Reads the marker of a run's slot, and makes sure that none comes and goes unseen while the run waits.

use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use leasehold_core::{BootTime, Marker, Result, Token, fault};

use super::Attempt;
use crate::client::Leasehold;
use crate::config::OnFail;
use crate::markers;

/// By how much a store may overstate the time that a marker has left. etcd reports whole seconds.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(2);
/// Limits the reads for a marker with a very short lifetime.
const MIN_REREAD_INTERVAL: Duration = Duration::from_millis(250);

/// What a run has learnt from its reads of the marker.
#[derive(Debug, Default)]
pub(super) struct Reads {
    last: Option<BootTime>,
    /// The marker, as of the last read that found it, and the time of that read.
    seen: Option<(Marker, BootTime)>,
    /// Whether the slot is over, and two reads were so far apart that a marker may have expired between them.
    pub(super) has_gap: bool,
}

/// The result of a read.
#[derive(Debug, Default)]
pub(super) struct Marked {
    /// The marker that says that the slot is done.
    pub(super) done: Option<Marker>,
    /// Whether a later slot is done. Only a job that stores attempts looks for that.
    pub(super) has_later: bool,
}

impl Attempt {
    /// Returns how long the marker of its slot lasts.
    pub(super) fn marker_lifetime(&self) -> Option<Duration> {
        self.settings.once.as_ref()?.keep.or_else(|| Some(self.slot.as_ref()?.keep()))
    }

    /// Returns how often a run must read the marker in order to miss none.
    pub(super) fn reread_interval(&self) -> Duration {
        self.marker_lifetime().map_or(Duration::MAX, |keep| (keep / 3).max(MIN_REREAD_INTERVAL))
    }

    pub(super) fn is_due_to_reread(&self, now: BootTime) -> bool {
        let last = self.state().reads.last;
        last.is_none_or(|last| now.since(last) >= self.reread_interval())
    }

    /// The start marker of the lease with the token `own` does not count: its request is being repeated.
    pub(super) async fn read_marker(&self, client: &Leasehold, own: Option<Token>) -> Result<Marked> {
        let (Some(slot), Some(once)) = (&self.slot, &self.settings.once) else {
            return Ok(Marked::default());
        };
        let markers = markers::list_for(client, &self.marker_name.within(client.namespace())?, slot).await?;
        let wall = client.clock().wall_micros();
        let now = client.clock().now();
        let found = slot.find(&markers, wall).filter(|marker| !markers::is_start_of(marker, own));
        let has_later = self.settings.recovery.is_some() && slot.has_later_marker(&markers, wall);
        let lifetime = self.marker_lifetime().unwrap_or_default();
        let reads = &mut self.state().reads;
        let is_late = reads.last.replace(now).is_some_and(|last| now.since(last) > lifetime);
        reads.has_gap |= is_late && once.slot(wall).key() != slot.key();
        // A marker that is gone before its time was withdrawn or forgotten. One that has expired still counts.
        let may_be_withdrawn = self.settings.on_fail == OnFail::Release;
        let tolerance = if may_be_withdrawn { Duration::ZERO } else { EXPIRY_TOLERANCE.min(lifetime / 2) };
        let has_expired = |(marker, at): &(Marker, BootTime)| now.since(*at) + tolerance >= marker.lasting;
        let expired = reads.seen.take().filter(has_expired).filter(|_| !fault!("waiter_forgets_marker"));
        reads.seen = found.map(|marker| (marker.clone(), now)).or(expired);
        let done =
            reads.seen.clone().map(|(marker, at)| Marker { age: marker.age + now.since(at), ..marker });
        Ok(Marked { done: done.filter(|_| !fault!("once_ignores_marker")), has_later })
    }

    /// Awaits the acquire of a run that may wait, and meanwhile reads the marker often enough to miss none.
    pub async fn while_waiting<T>(&self, client: &Leasehold, acquire: impl Future<Output = T>) -> T {
        if self.slot.is_none() || self.settings.wait.is_none() {
            return acquire.await;
        }
        let reread = Box::pin(async {
            while client.client.sleep(self.reread_interval()).await.is_ok() {
                // The acquire reports an outage.
                drop(self.read_marker(client, None).await);
            }
            std::future::pending::<Infallible>().await
        });
        match select(pin!(acquire), reread).await {
            Either::Left((acquired, _)) => acquired,
            Either::Right((never, _)) => match never {},
        }
    }
}
