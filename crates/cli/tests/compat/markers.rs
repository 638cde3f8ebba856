//! Reads and changes the markers that no command shows.

use std::pin::Pin;

use leasehold::backend::{Ledger, Marker, MarkerKind};
use leasehold::blocking::Leasehold;
use leasehold::{LockName, Result};

pub(crate) const EPOCH: &str = "lh:epoch";

type Request<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

fn ask<T: Send + 'static>(
    client: &Leasehold,
    request: impl for<'a> FnOnce(&'a dyn Ledger) -> Request<'a, T> + Clone + Send + Sync + 'static,
) -> T {
    client.read_ledger(request).unwrap()
}

/// `name` includes its namespace.
pub(crate) fn list(client: &Leasehold, kind: MarkerKind, name: &str) -> Vec<Marker> {
    let name = LockName::parse(name).unwrap();
    ask(client, move |ledger| Box::pin(async move { ledger.markers(kind, &name).await }))
}

#[track_caller]
pub(crate) fn only(client: &Leasehold, kind: MarkerKind, name: &str) -> Marker {
    let mut found = list(client, kind, name);
    assert_eq!(found.len(), 1, "{name}: {found:?}");
    found.remove(0)
}

pub(crate) fn write(client: &Leasehold, marker: Marker) {
    ask(client, move |ledger| Box::pin(async move { ledger.mark(&marker).await }));
}

pub(crate) fn remove(client: &Leasehold, marker: Marker) {
    ask(client, move |ledger| {
        Box::pin(async move { ledger.unmark(marker.kind, &marker.name, &marker.key).await })
    });
}

/// Makes the servers of a namespace believe that the store has lost its data. `prefix` is empty or ends with a colon.
pub(crate) fn remove_epoch(client: &Leasehold, prefix: &str) {
    remove(client, only(client, MarkerKind::Job, &format!("{prefix}{EPOCH}")));
}
