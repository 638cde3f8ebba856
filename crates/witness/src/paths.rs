//! Counts a client's leases by the path on which they reached their callers.

use leasehold::Leasehold;
use leasehold::bindings::{Paths, paths};
use leasehold_core::TokenSource;

/// Returns the name and count of each path that exists on the client's store.
#[must_use]
pub fn counts(client: &Leasehold) -> Vec<(&'static str, u64)> {
    let Paths { direct, batched, queued, handed_off, stale, has_direct } = paths(client);
    // A local handoff takes its token from a reserved range.
    let has_ranges = client.capabilities().token_source == TokenSource::Counter;
    let all = [
        has_direct.then_some(("direct", direct)),
        Some(("batched", batched)),
        Some(("queued", queued)),
        has_ranges.then_some(("handed off", handed_off)),
        Some(("stale", stale)),
    ];
    all.into_iter().flatten().collect()
}
