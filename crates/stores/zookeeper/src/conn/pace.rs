//! How long the client waits for the ensemble, from how fast that has lately responded.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::RoundTrip;
use leasehold_core::store_support::Patience;

/// The response times of a store's sessions.
#[derive(Debug)]
pub(crate) struct Pace {
    /// It extends any timeout on a link that is always slow.
    round_trip: RoundTrip,
    /// It extends the default timeout as soon as one response is slow or late.
    pub(crate) patience: Arc<Patience>,
}

impl Pace {
    pub(crate) fn new(patience: Arc<Patience>) -> Self {
        Self { round_trip: RoundTrip::default(), patience }
    }

    /// Records how long a response has taken.
    pub(crate) fn record(&self, took: Duration) {
        self.round_trip.record(took);
        self.patience.record(took);
    }

    /// Returns how long one request may take now.
    pub(crate) fn request(&self) -> Duration {
        self.patience.request().max(self.patience.timeout() + self.round_trip.extra_time())
    }

    /// Returns how much longer a call of several requests may take.
    pub(crate) fn extra_time(&self) -> Duration {
        // The first marker or record also creates its directories, one request after the other.
        self.round_trip.extra_time().max(2 * self.patience.extra_time())
    }
}
