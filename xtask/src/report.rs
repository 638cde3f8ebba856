//! The summary of `cargo xtask test` and `cargo xtask lint`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::tally::Tally;

/// The results of all parts.
#[derive(Debug, Default)]
pub(crate) struct Report {
    failed: Vec<&'static str>,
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
