//! Exponential backoff with jitter.

use std::time::Duration;

/// Delays between retries. They double from a first delay up to a maximum.
///
/// ```
/// use std::time::Duration;
///
/// use leasehold_core::Backoff;
///
/// let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(3));
/// assert_eq!([(); 3].map(|()| backoff.next_delay().as_secs()), [1, 2, 3]);
/// backoff.reset();
/// assert_eq!(backoff.next_delay().as_secs(), 1);
/// ```
#[derive(Debug, Clone, Copy)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    jitter: f64,
    retries: u32,
}

impl Backoff {
    /// Creates a backoff without jitter.
    #[must_use]
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, jitter: 0.0, retries: 0 }
    }

    /// Varies each delay at random by up to `fraction` (0 to 1) in either direction, so that clients do not
    /// retry together. Jitter applies after the maximum.
    #[must_use]
    pub const fn with_jitter(self, fraction: f64) -> Self {
        Self { jitter: fraction.max(0.0).min(1.0), ..self }
    }

    /// Returns the delay that follows `retries` earlier retries.
    #[must_use]
    pub fn delay(&self, retries: u32) -> Duration {
        let delay = self.first.saturating_mul(2_u32.saturating_pow(retries)).min(self.max);
        if self.jitter == 0.0 {
            return delay;
        }
        let factor = 1.0 - self.jitter + 2.0 * self.jitter * fastrand::f64();
        Duration::try_from_secs_f64(delay.as_secs_f64() * factor).unwrap_or(Duration::MAX)
    }

    /// Returns the next delay, and doubles the one after it.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.delay(self.retries);
        self.retries = self.retries.saturating_add(1);
        delay
    }

    /// Starts again from the first delay.
    pub const fn reset(&mut self) {
        self.retries = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_at_the_maximum_after_any_number_of_retries() {
        let backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        let delays = [0, 1, 5, 6, 32, u32::MAX].map(|retries| backoff.delay(retries).as_millis());
        assert_eq!(delays, [20, 40, 640, 1000, 1000, 1000]);
    }

    #[test]
    fn jitter_covers_its_range_and_stays_inside_it() {
        fastrand::seed(1);
        let backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(1)).with_jitter(0.5);
        let mut delays = [(); 1000].map(|()| backoff.delay(3).as_millis());
        delays.sort_unstable();
        assert!((500..550).contains(&delays[0]) && (1450..1500).contains(&delays[999]), "{delays:?}");
    }
}
