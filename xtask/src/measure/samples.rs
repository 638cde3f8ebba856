//! Duration percentiles. The mean is not reported because one slow run skews it.

use std::fmt;
use std::time::Duration;

/// Sorted duration samples.
#[derive(Debug, Clone, Default)]
pub(super) struct Samples(Vec<Duration>);

impl Samples {
    pub(super) fn add(&mut self, sample: Duration) {
        let index = self.0.partition_point(|other| *other <= sample);
        self.0.insert(index, sample);
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the nearest-rank percentile.
    fn percentile(&self, percent: usize) -> Duration {
        let rank = (self.0.len() * percent).div_ceil(100).max(1);
        self.0.get(rank - 1).copied().unwrap_or_default()
    }

    pub(super) fn median(&self) -> Duration {
        self.percentile(50)
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [min, median, p90, max] = [0, 50, 90, 100].map(|percent| format_millis(self.percentile(percent)));
        write!(f, "min {min}   median {median}   p90 {p90}   max {max} ms")
    }
}

/// Formats a duration in milliseconds.
pub(super) fn format_millis(duration: Duration) -> String {
    format!("{:.2}", duration.as_secs_f64() * 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let mut samples = Samples::default();
        assert_eq!(samples.median(), Duration::ZERO);
        for millis in [5, 1, 4, 2, 3] {
            samples.add(Duration::from_millis(millis));
        }
        assert_eq!(samples.len(), 5);
        assert_eq!(samples.median(), Duration::from_millis(3));
        assert_eq!(samples.to_string(), "min 1.00   median 3.00   p90 5.00   max 5.00 ms");
    }
}
