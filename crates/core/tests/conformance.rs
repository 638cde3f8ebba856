//! Runs the conformance suite against the memory store.
#![cfg_attr(xtask, tier(quick))]

use std::process::ExitCode;

use leasehold_conformance::Fixture;
use leasehold_core::{Clock, MemoryStore};

fn main() -> ExitCode {
    leasehold_conformance::main("memory", || async {
        let clock = Clock::frozen();
        let store = MemoryStore::with_clock(clock.clone());
        Ok(Fixture::new(store.clone()).second(store).clock(clock).trims_skips_first().full_grant_when_woken())
    })
}
