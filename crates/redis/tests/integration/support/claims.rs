//! The default claim for these tests. Each test overrides the fields that it cares about.

use leasehold_conformance::direct;
use leasehold_core::{Claim, QueuePolicy};

/// Creates an exclusive claim with a fresh ID and a 30 s TTL.
pub(crate) fn claim(text: &str, turn: QueuePolicy) -> Claim {
    Claim { turn, ..direct::claim(text) }
}
