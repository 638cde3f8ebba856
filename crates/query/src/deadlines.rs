//! Shows when a run gives up its wait or stops its command, and [what keeps its lock](crate::leftovers) after that has ended.
//!
//! A claim has no room for these times, so the run writes a marker that expires at each. Errors are ignored, because
//! they only make the output less complete.

use std::cell::RefCell;
use std::time::Duration;

use leasehold::history::Leftovers;
use leasehold::{BootTime, Entry, Leasehold, LockName, Marker, MarkerKind};

use crate::ledger::{DeleteMarker, WriteMarker, full_name};

/// A wait or command that ends sooner than this costs no write.
pub(crate) const PUBLISH_AFTER: Duration = Duration::from_secs(1);
/// The lifetime of a marker about leftover processes. It is then written again.
const LEFTOVERS_TTL: Duration = Duration::from_secs(24 * 3600);

/// A time limit of a run.
#[derive(Debug, Clone, Copy)]
pub enum Deadline {
    Wait,
    AtMost,
}

impl Deadline {
    fn word(self) -> &'static str {
        match self {
            Self::Wait => "wait",
            Self::AtMost => "at-most",
        }
    }

    /// Returns the time left for this holder or waiter, given its lock's deadline markers.
    pub(crate) fn left(self, markers: &[Marker], entry: &Entry) -> Option<Duration> {
        let own = markers.iter().filter(|marker| marker.text == self.word() && marker.by == entry.owner.id());
        own.map(|marker| marker.lasting).max()
    }
}

/// The markers that one run has written.
#[derive(Debug, Default)]
pub struct Published(RefCell<Vec<DeleteMarker>>);

impl Published {
    /// Writes a deadline for each lock, unless it is dropped within a second.
    pub async fn publish(
        &self,
        client: &Leasehold,
        names: impl Iterator<Item = &LockName>,
        deadline: Deadline,
        at: BootTime,
    ) {
        tokio::time::sleep(PUBLISH_AFTER).await;
        self.write(client, names, deadline.word(), at).await;
    }

    /// Shows that these processes keep the locks until it is dropped, unless that happens within a second.
    pub async fn publish_leftovers(&self, client: &Leasehold, names: &[&LockName], leftovers: &Leftovers) {
        tokio::time::sleep(PUBLISH_AFTER).await;
        let text = serde_json::to_string(leftovers).unwrap_or_default();
        loop {
            self.write(client, names.iter().copied(), &text, client.clock().now().after(LEFTOVERS_TTL)).await;
            tokio::time::sleep(LEFTOVERS_TTL).await;
        }
    }

    /// Writes a marker for each lock that expires at `at`.
    async fn write(
        &self,
        client: &Leasehold,
        names: impl Iterator<Item = &LockName>,
        text: &str,
        at: BootTime,
    ) {
        for name in names.filter_map(|name| full_name(client, name).ok()) {
            let kind = MarkerKind::Deadline;
            let by = client.owner().id();
            let lasting = at.since(client.clock().now());
            if lasting < PUBLISH_AFTER {
                return;
            }
            let key = format!("{}-{}", client.owner().tag, at.as_nanos());
            self.0.borrow_mut().push(DeleteMarker { kind, name: name.clone(), key: key.clone() });
            let marker = Marker { kind, name, key, by, text: text.to_owned(), lasting, age: Duration::ZERO };
            drop(client.with_ledger(WriteMarker(marker)).await);
        }
    }

    /// Deletes the markers, so that those of frequent runs with long limits do not pile up.
    pub async fn withdraw(&self, client: &Leasehold) {
        for delete in self.0.take() {
            drop(client.with_ledger(delete).await);
        }
    }
}
