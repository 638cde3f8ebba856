//! `leasehold_conformance`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_conformance::Fixture;

fn fixture_honors_allowance(this: Fixture) -> Fixture { Fixture::honors_allowance(this) }
fn fixture_repeats_never_renew(this: Fixture) -> Fixture { Fixture::repeats_never_renew(this) }
