//! `leasehold_conformance`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_conformance::Fixture;

fn fixture_full_grant_when_woken(this: Fixture) -> Fixture { Fixture::full_grant_when_woken(this) }
