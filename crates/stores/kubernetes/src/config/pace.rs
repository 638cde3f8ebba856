//! How fast the API server responds. An acquire is up to three requests, which a slow server stretches beyond its timeout.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, RoundTrip};

/// A server that is silent for this many round trips is no longer merely slow.
const SILENT_ROUND_TRIPS: u32 = 3;

/// The newest response, on any connection of a client.
#[derive(Debug, Default)]
pub(crate) struct Pace(Mutex<Response>);

#[derive(Debug, Default, Clone, Copy)]
struct Response {
    took: Duration,
    received: BootTime,
}

impl Pace {
    pub(crate) fn record(&self, sent: BootTime, received: BootTime) {
        *self.0.lock().ignore_poison() = Response { took: received.since(sent), received };
    }

    /// Returns how much longer than its timeout a call may take. It is zero unless slow responses keep arriving.
    pub(crate) fn extra_time(&self, now: BootTime) -> Duration {
        let Response { took, received } = *self.0.lock().ignore_poison();
        if now.since(received) > took * SILENT_ROUND_TRIPS {
            return Duration::ZERO;
        }
        // Earlier responses do not count, because a server that has just slowed down gives too few within a timeout.
        let link = RoundTrip::default();
        link.record(took);
        link.extra_time()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_server_that_keeps_responding_gets_extra_time() {
        let at = |millis| BootTime::default().after(Duration::from_millis(millis));
        let pace = Pace::default();
        pace.record(at(0), at(10));
        assert_eq!(pace.extra_time(at(10)), Duration::ZERO);
        pace.record(at(1000), at(3000));
        assert_eq!(pace.extra_time(at(6000)), Duration::from_secs(20));
        assert_eq!(pace.extra_time(at(9001)), Duration::ZERO);
    }
}
