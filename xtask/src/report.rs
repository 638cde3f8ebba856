//! The summary of `cargo xtask test` and `cargo xtask lint`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tally::Tally;

/// How many failed tests of one part are named.
const NAMED_TESTS: usize = 3;
/// How many characters those lines share, so that a CI service that keeps only the end of a log shows them all.
const NAMED_TESTS_LENGTH: usize = 1600;

/// The results of all parts.
#[derive(Debug, Default)]
pub(crate) struct Report {
    failed: Vec<&'static str>,
    /// The lines that name failed tests.
    failed_tests: Vec<String>,
    /// How often each reason for a skip was given.
    skips: BTreeMap<String, usize>,
    tally: Tally,
}

impl Report {
    pub(crate) fn add(&mut self, part: &'static str, failed: bool, tally: Tally, skips: Vec<String>) {
        self.failed.extend(failed.then_some(part));
        self.tally += tally;
        for reason in skips {
            *self.skips.entry(reason).or_default() += 1;
        }
    }

    pub(crate) fn add_failed_tests(&mut self, part: &str, tests: &[String]) {
        self.failed_tests.extend(tests.iter().take(NAMED_TESTS).map(|test| format!("  {part}: {test}")));
        if tests.len() > NAMED_TESTS {
            self.failed_tests.push(format!("  {part}: and {} more", tests.len() - NAMED_TESTS));
        }
    }

    /// With `strict`, a skip is a failure.
    pub(crate) fn passed(&self, strict: bool) -> bool {
        self.failed.is_empty() && (self.skips.is_empty() || !strict)
    }

    /// If tests ran, the last line has their counts.
    pub(crate) fn text(&self, elapsed: Duration, strict: bool) -> String {
        let mut lines = vec![format!("{:<20}{:>5.1} min", "total", elapsed.as_secs_f64() / 60.0)];
        if !self.skips.is_empty() {
            lines.push(format!("\nSkipped{}:", if strict { " (a failure with --strict)" } else { "" }));
            lines.extend(self.skips.iter().map(|(reason, count)| format!("{count:>5}  {reason}")));
        }
        if !self.failed.is_empty() {
            lines.push(format!("\nFAILED: {}", self.failed.join(", ")));
        }
        for line in &self.failed_tests {
            lines.push(line.chars().take(NAMED_TESTS_LENGTH / self.failed_tests.len()).collect());
        }
        if self.tally != Tally::default() {
            lines.push(format!("\n{}", self.tally));
        }
        lines.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_tests_of_every_part_are_named_within_2000_characters() {
        let mut report = Report::default();
        for (part, failed) in [("http", 50), ("java", 1)] {
            let tests: Vec<_> =
                (0..failed).map(|index| format!("test_{index} - {}", "é".repeat(3000))).collect();
            report.add(part, true, Tally { passed: 0, failed, skipped: 0 }, Vec::new());
            report.add_failed_tests(part, &tests);
        }
        let text = report.text(Duration::ZERO, true);
        for expected in ["FAILED: http, java\n  http: test_0 - é", "http: and 47 more\n  java: test_0 - é"]
        {
            assert!(text.contains(expected), "{text}");
        }
        assert!(text.chars().count() < 2000, "{text}");
        assert_eq!(text.lines().last(), Some("0 passed, 51 failed, 0 skipped"));
    }

    #[test]
    fn skips_are_grouped_and_fail_only_strict_runs() {
        let mut report = Report::default();
        report.add("tests", false, Tally { passed: 3, failed: 0, skipped: 0 }, Vec::new());
        assert!(report.passed(true));
        report.add(
            "versions",
            false,
            Tally { passed: 0, failed: 0, skipped: 2 },
            vec!["no etcd".to_owned(); 2],
        );
        assert!(report.passed(false) && !report.passed(true));
        let text = report.text(Duration::from_secs(90), false);
        assert!(text.contains(" 1.5 min") && text.contains("    2  no etcd"), "{text}");
        assert_eq!(text.lines().last(), Some("3 passed, 0 failed, 2 skipped"));
        report.add("fmt", true, Tally::default(), Vec::new());
        assert!(!report.passed(false));
    }
}
