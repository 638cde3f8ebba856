//! The part of a store's timeouts that is measured, and not set in the URL.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_core::RoundTrip;
use leasehold_core::poison::IgnorePoison as _;

/// How long a primary or router has last taken to greet a new connection. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Handshake(Arc<Mutex<RoundTrip>>);

impl Handshake {
    /// Replaces the duration. Handshakes are rare, so an earlier one says nothing about the present.
    pub(crate) fn record(&self, took: Duration) {
        let latest = RoundTrip::default();
        latest.record(took);
        *self.0.lock().ignore_poison() = latest;
    }

    /// Half as much again as on other stores, because concurrent requests need a second login after the first.
    pub(crate) fn extra_time(&self) -> Duration {
        self.0.lock().ignore_poison().extra_time() * 3 / 2
    }
}
