//! `leasehold_conformance`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_conformance::{Chaos, Fixture};
use leasehold_core::Direct;

implements!(Chaos: Direct);

fn fixture_client_expiry(this: Fixture) -> Fixture { Fixture::client_expiry(this) }
