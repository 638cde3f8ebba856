//! Runs the conformance suite on the guide's example, with each timing.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "example/map.rs"]
mod map;

use std::process::ExitCode;

use leasehold_adapter::{Adapter, Timing};
use leasehold_conformance::{Fixture, Suite};
use leasehold_core::Clock;

fn fixture(timing: Timing) -> Fixture {
    let clock = Clock::frozen();
    let map = map::Map { timing, clock: clock.clone(), data: Default::default() };
    let [one, two] = [map.clone(), map].map(|map| Adapter::with_clock(map, clock.clone()));
    let fixture = Fixture::new(one)
        .second(two)
        .clock(clock)
        .one_clock()
        .trims_skips_first()
        .full_grant_when_woken()
        .honors_allowance();
    if timing == Timing::Observed { fixture.observes_expiry() } else { fixture }
}

fn main() -> ExitCode {
    Suite::all([
        Suite::new("a map with a clock", || async { Ok(fixture(Timing::StoreClock)) }).as_one(),
        Suite::new("a map without a clock", || async { Ok(fixture(Timing::Observed)) })
            .called("observed")
            .as_one(),
    ])
}
