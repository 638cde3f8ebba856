//! Measures how many threads compete for the processors.

use std::fs;

/// The weight of a sample in the moving average, which then covers about half a second.
const SAMPLE_WEIGHT: f64 = 0.04;

/// The average number of runnable threads.
#[derive(Debug, Default)]
pub(super) struct Load {
    average: f64,
}

impl Load {
    pub(super) fn sample(&mut self) -> f64 {
        let loadavg = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        self.average += SAMPLE_WEIGHT * (other_runnable_threads(&loadavg) - self.average);
        self.average
    }
}

/// Returns how many threads are running or waiting for a processor, except the one that read `/proc/loadavg`.
fn other_runnable_threads(loadavg: &str) -> f64 {
    let count = loadavg.split([' ', '/']).nth(3).and_then(|count| count.parse::<f64>().ok());
    count.map_or(0.0, |count| count - 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_the_other_runnable_threads() {
        assert_eq!(["0.20 0.18 0.12 4/80 11206\n", ""].map(other_runnable_threads), [3.0, 0.0]);
    }
}
