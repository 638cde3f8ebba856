//! Measures how many threads compete for the processors.

use std::fs;

use crate::idle_priority;

/// The weight of a sample in the moving average, which then covers about half a second.
const SAMPLE_WEIGHT: f64 = 0.04;
/// Counting the threads of idle priority reads dozens of files, so one count serves this many samples.
const SAMPLES_PER_COUNT: u32 = 10;

/// The average number of runnable threads, except those of idle priority, which give way to any test.
#[derive(Debug, Default)]
pub(super) struct Load {
    average: f64,
    samples: u32,
    idle_priority_threads: f64,
}

impl Load {
    pub(super) fn sample(&mut self) -> f64 {
        let loadavg = fs::read_to_string("/proc/loadavg").unwrap_or_default();
        if self.samples.is_multiple_of(SAMPLES_PER_COUNT) {
            self.idle_priority_threads = idle_priority::runnable_threads() as f64;
        }
        self.samples += 1;
        let competing = (other_runnable_threads(&loadavg) - self.idle_priority_threads).max(0.0);
        self.average += SAMPLE_WEIGHT * (competing - self.average);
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
