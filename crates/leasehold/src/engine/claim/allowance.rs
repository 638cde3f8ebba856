//! Measures how long a waiter's claims take, to keep its queue entry and grant alive on a slow link.

use std::time::Duration;

use leasehold_core::WAITER_TTL;

/// A link is slow if two claims in a row took this long.
const SLOW: Duration = Duration::from_millis(250);
/// The threshold for the first claim, which may include connecting.
const SLOW_FIRST: Duration = Duration::from_millis(750);
/// The allowance in claim durations: a grant and its renewal each take up to three round trips.
const ALLOWANCE: u32 = 6;
/// Caps how long a dead waiter on a slow link delays the others.
const MAX_ALLOWANCE: Duration = Duration::from_secs(20);

/// The durations of the last two answered claims.
#[derive(Debug, Clone, Default)]
pub(crate) struct ClaimLatency {
    last: Duration,
    previous: Option<Duration>,
    measured: bool,
}

impl ClaimLatency {
    pub(crate) fn record(&mut self, took: Duration) {
        self.previous = self.measured.then_some(self.last);
        self.last = took;
        self.measured = true;
    }

    /// Returns the lifetime to request for a queue entry and a grant, or `None` on a fast link.
    pub(crate) fn allowance(&self) -> Option<Duration> {
        let (took, threshold) = match self.previous {
            Some(previous) => (self.last.min(previous), SLOW),
            None => (self.last, SLOW_FIRST),
        };
        (took >= threshold).then(|| (WAITER_TTL + took.saturating_mul(ALLOWANCE)).min(MAX_ALLOWANCE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(millis: &[u64]) -> ClaimLatency {
        let mut latency = ClaimLatency::default();
        millis.iter().for_each(|took| latency.record(Duration::from_millis(*took)));
        latency
    }

    #[test]
    fn only_a_consistently_slow_link_gets_an_allowance() {
        for fast in [&[][..], &[1], &[500], &[900, 1], &[1, 900]] {
            assert_eq!(after(fast).allowance(), None, "{fast:?}");
        }
        assert_eq!(after(&[1000]).allowance(), Some(Duration::from_secs(8)));
        assert_eq!(after(&[1600, 400]).allowance(), Some(Duration::from_millis(4400)));
        assert_eq!(after(&[60_000]).allowance(), Some(MAX_ALLOWANCE));
    }
}
