//! Runs the conformance suite with two clients on one file, like two processes.
#![cfg_attr(xtask, tier(quick))]

use std::process::ExitCode;

use leasehold_conformance::{Check, Fixture};
use leasehold_core::{Clock, StoreUrl};
use leasehold_sqlite::SqliteStore;

fn main() -> ExitCode {
    leasehold_conformance::main("sqlite", || async { fixture() })
}

fn fixture() -> Check<Fixture> {
    let dir = tempfile::tempdir()?;
    let url: StoreUrl = format!("sqlite:{}", dir.path().join("locks.db").display()).parse()?;
    let clock = Clock::frozen();
    let store = SqliteStore::open_with(&url, clock.clone())?;
    let second = SqliteStore::open_with(&url, clock.clone())?;
    Ok(Fixture::new(store).second(second).clock(clock).trims_skips_first().full_grant_when_woken().guard(dir))
}
