//! Runs the suite in real time, as it runs for a store whose clock cannot be injected.
#![cfg_attr(xtask, tier(full))]

use std::process::ExitCode;

use leasehold_conformance::{Fixture, Suite};
use leasehold_core::MemoryStore;

fn main() -> ExitCode {
    Suite::new("memory in real time", || async {
        Ok(Fixture::new(MemoryStore::new()).trims_skips_first().full_grant_when_woken())
    })
    .as_one()
    .main()
}
