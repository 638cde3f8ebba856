//! Test counts, and reading them from a test binary's output.

use std::fmt;
use std::ops::AddAssign;

/// How many tests passed, failed and were skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Tally {
    pub(crate) passed: u64,
    pub(crate) failed: u64,
    pub(crate) skipped: u64,
}

impl Tally {
    /// Sums the passed and failed counts of every `test result:` line.
    pub(crate) fn parse(output: &str) -> Self {
        let mut sum = Self::default();
        let summaries =
            output.lines().filter_map(|line| line.strip_prefix("test result: ")?.split_once(". "));
        for count in summaries.flat_map(|(_, counts)| counts.split("; ")) {
            match count.split_once(' ').map(|(number, word)| (number.parse::<u64>(), word)) {
                Some((Ok(number), "passed")) => sum.passed += number,
                Some((Ok(number), "failed")) => sum.failed += number,
                _ => {}
            }
        }
        sum
    }
}

/// The reasons that a test gave for not running, each on a line `skipped: REASON`.
pub(crate) fn skipped(output: &str) -> Vec<String> {
    // Uncaptured output may follow libtest's unfinished line `test NAME ... `.
    let lines = output.lines().map(|line| line.split_once(" ... ").map_or(line, |(_, rest)| rest));
    let mut reasons: Vec<String> =
        lines.filter_map(|line| line.strip_prefix("skipped: ")).map(str::to_owned).collect();
    reasons.dedup();
    reasons
}

impl AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        let Self { passed, failed, skipped } = other;
        self.passed += passed;
        self.failed += failed;
        self.skipped += skipped;
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { passed, failed, skipped } = self;
        write!(f, "{passed} passed, {failed} failed, {skipped} skipped")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_are_added_up() {
        let output = "test result: ok. 3 passed; 0 failed; 1 ignored; finished in 0.00s\n7 passed in prose\n\
                      test result: FAILED. 1 passed; 2 failed; 0 ignored; 7 filtered out";
        assert_eq!(Tally::parse(output), Tally { passed: 4, failed: 2, skipped: 0 });
    }

    #[test]
    fn a_skip_is_found_in_captured_and_uncaptured_output() {
        assert_eq!(skipped("---- m::b stdout ----\nskipped: no strace\n"), ["no strace"]);
        assert_eq!(skipped("test m::b ... skipped: no etcd\nok\n"), ["no etcd"]);
        assert_eq!(skipped("7 skipped\nleasehold: skipped: demo is held"), [""; 0]);
    }
}
