//! Measures how many threads compete for the processors.

use std::fs;
use std::path::Path;

/// The weight of a sample in the moving average, which then covers about half a second.
const SAMPLE_WEIGHT: f64 = 0.02;
/// Counting the background threads reads all of `/proc`, so it is done only once in this many samples.
const SAMPLES_PER_SCAN: u32 = 25;
/// `SCHED_IDLE` in `/proc/PID/stat`.
const IDLE_POLICY: &str = "5";

/// The average number of runnable threads, except those of idle priority, which give way to any test.
#[derive(Debug, Default)]
pub(super) struct Load {
    average: f64,
    background: f64,
    samples: u32,
}

impl Load {
    pub(super) fn sample(&mut self) -> f64 {
        if self.samples.is_multiple_of(SAMPLES_PER_SCAN) {
            self.background = background_threads();
        }
        self.samples = self.samples.wrapping_add(1);
        self.average += SAMPLE_WEIGHT * ((runnable_threads() - self.background).max(0.0) - self.average);
        self.average
    }
}

/// Threads that are running or waiting for a processor, except the caller.
fn runnable_threads() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let count = text.split([' ', '/']).nth(3).and_then(|count| count.parse::<f64>().ok());
    count.map_or(0.0, |count| count - 1.0)
}

/// The runnable threads of the processes that have idle priority.
fn background_threads() -> f64 {
    let children = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let stat = |path: &Path| fs::read_to_string(path.join("stat")).unwrap_or_default();
    let processes = children(Path::new("/proc")).filter(|path| field(&stat(path), 41) == Some(IDLE_POLICY));
    let threads = processes.flat_map(|process| children(&process.join("task")));
    threads.filter(|thread| field(&stat(thread), 3) == Some("R")).map(|_| 1.0).sum()
}

/// Returns a field after the command's name, by its number in proc_pid_stat(5).
fn field(stat: &str, number: usize) -> Option<&str> {
    stat.rsplit_once(") ")?.1.split(' ').nth(number - 3)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn reads_the_state_and_policy_of_a_process() {
        let output = Command::new("chrt").args(["--idle", "0", "cat", "/proc/self/stat"]).output().unwrap();
        let stat = String::from_utf8(output.stdout).unwrap().replace("(cat)", "(a) b)");
        assert_eq!((field(&stat, 3), field(&stat, 41)), (Some("R"), Some(IDLE_POLICY)));
    }
}
