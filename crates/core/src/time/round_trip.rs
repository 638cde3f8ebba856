//! Tracks a store's round-trip time, so that timeouts measure silence and not distance.

use std::sync::Mutex;
use std::time::Duration;

use crate::poison::IgnorePoison as _;

/// Below this round-trip time, every call fits into the usual timeouts.
const SLOW: Duration = Duration::from_millis(250);
/// The most round trips of one call, including connecting and logging in.
const PER_CALL: u32 = 10;
/// Caps the extension at what a call needs on the slowest supported link, whose round trip takes 2 s.
const MAX_EXTRA: Duration = Duration::from_secs(20);

/// The durations of the last three requests. The shortest counts, since the others may have waited in the server.
#[derive(Debug, Default)]
pub struct RoundTrip(Mutex<[Option<Duration>; 3]>);

impl RoundTrip {
    /// Records the duration of a request that was answered.
    pub fn record(&self, took: Duration) {
        let mut recent = self.0.lock().ignore_poison();
        *recent = [Some(took), recent[0], recent[1]];
    }

    /// The current estimate; zero before the first answer.
    #[must_use]
    pub fn get(&self) -> Duration {
        let recent = *self.0.lock().ignore_poison();
        recent.into_iter().flatten().min().unwrap_or_default()
    }

    /// How much longer than its timeout a call of several round trips may take. Zero on a fast link.
    #[must_use]
    pub fn extra_time(&self) -> Duration {
        let took = self.get();
        if took < SLOW { Duration::ZERO } else { took.saturating_mul(PER_CALL).min(MAX_EXTRA) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_link_that_stays_slow_gets_extra_time() {
        let link = RoundTrip::default();
        let extra = [1000, 1, 1000, 1000, 400].map(|took| {
            link.record(Duration::from_millis(took));
            link.extra_time().as_secs()
        });
        assert_eq!(extra, [10, 0, 0, 0, 4]);
    }
}
