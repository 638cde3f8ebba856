//! A tenth of what `cargo xtask prove workloads --only cancellation` does: 1,000 acquires that are dropped on a real Redis server.

use leasehold_harness::servers::or_skip;
use leasehold_harness::workloads::cancelled::{cancelled, server};

const MAX_ROUNDS: u64 = 10;

#[test]
fn cancelled_acquires_leak_nothing() {
    let Some(server) = or_skip(server()) else { return };
    // How many acquires complete before they are dropped depends on the machine's load.
    let mut dropped = 0;
    let mut done = 0;
    let mut inspections = 0;
    for seed in 1..=MAX_ROUNDS {
        let round = cancelled(&server, 1000, seed).unwrap();
        println!("{round:?}");
        dropped += round.dropped;
        done += round.done;
        inspections += round.inspections;
        if dropped > 300 && done > 100 && inspections > 100 {
            return;
        }
    }
    panic!("inconclusive, too few events: {dropped} dropped, {done} completed, {inspections} inspections");
}
