//! Benchmark results, their aggregation, and performance targets.

use std::fmt;

/// A subject's results. One operation is an acquire and a release.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Metrics {
    /// Operations per second.
    pub rate: f64,
    /// Median latency, in microseconds.
    pub p50: f64,
    /// 99th percentile latency, in microseconds.
    pub p99: f64,
    /// Client CPU time per operation, in microseconds.
    pub client: f64,
    /// Server CPU time per operation, in microseconds.
    pub server: f64,
    /// Holder changes per second.
    pub changes: f64,
    /// Unfairness: the ratio of the highest to the lowest acquisition count.
    pub unfairness: f64,
    /// Allocations per operation.
    pub allocations: f64,
    /// Client thread wake-ups per operation.
    pub wake_ups: f64,
    /// Redis script calls per operation.
    pub scripts: f64,
    /// Redis publishes per operation.
    pub pushes: f64,
    /// Bytes that Redis read per operation.
    pub bytes: f64,
    /// Median handoff latency, in microseconds.
    pub handoff: f64,
}

impl Metrics {
    /// Returns the median of each metric.
    #[must_use]
    pub fn median(rounds: &[Self]) -> Self {
        Self::of_each(rounds, |all| {
            all.sort_by(f64::total_cmp);
            all.get(all.len() / 2).copied().unwrap_or_default()
        })
    }

    /// Returns the mean of each metric.
    #[must_use]
    pub fn mean(rounds: &[Self]) -> Self {
        Self::of_each(rounds, |all| all.iter().sum::<f64>() / all.len() as f64)
    }

    fn of_each(rounds: &[Self], one: fn(&mut [f64]) -> f64) -> Self {
        let of = |metric: fn(&Self) -> f64| one(&mut rounds.iter().map(metric).collect::<Vec<_>>());
        Self {
            rate: of(|round| round.rate),
            p50: of(|round| round.p50),
            p99: of(|round| round.p99),
            client: of(|round| round.client),
            server: of(|round| round.server),
            changes: of(|round| round.changes),
            unfairness: of(|round| round.unfairness),
            allocations: of(|round| round.allocations),
            wake_ups: of(|round| round.wake_ups),
            scripts: of(|round| round.scripts),
            pushes: of(|round| round.pushes),
            bytes: of(|round| round.bytes),
            handoff: of(|round| round.handoff),
        }
    }
}

/// A performance target: a metric and its bound.
#[derive(Debug, Clone)]
pub struct Target {
    /// A description of the metric.
    pub what: &'static str,
    /// The measured value.
    pub value: f64,
    /// The target.
    pub bound: Bound,
}

/// A lower or upper bound.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bound {
    /// A minimum.
    Min(f64),
    /// A maximum.
    Max(f64),
}

impl Target {
    /// Creates a target with a minimum.
    #[must_use]
    pub fn min(bound: f64, what: &'static str, value: f64) -> Self {
        Self { what, value, bound: Bound::Min(bound) }
    }

    /// Creates a target with a maximum.
    #[must_use]
    pub fn max(bound: f64, what: &'static str, value: f64) -> Self {
        Self { what, value, bound: Bound::Max(bound) }
    }

    /// Returns whether the target is met, or `None` if its baseline was not measured.
    #[must_use]
    pub fn is_met(&self) -> Option<bool> {
        self.value.is_finite().then_some(match self.bound {
            Bound::Min(min) => self.value >= min,
            Bound::Max(max) => self.value <= max,
        })
    }
}

/// Formats the target as a table row.
impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let met = match self.is_met() {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "**not measured**",
        };
        write!(f, "| {} | {} | {} | {met} |", self.what, self.bound, format_number(self.value))
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Min(min) => write!(f, "at least {}", format_number(*min)),
            Self::Max(max) => write!(f, "at most {}", format_number(*max)),
        }
    }
}

/// Formats a number with only its significant digits.
#[must_use]
pub fn format_number(metric: f64) -> String {
    match metric.abs() {
        size if !size.is_finite() => "-".to_owned(),
        size if size >= 100_000.0 => format!("{:.0} k", metric / 1000.0),
        size if size >= 10_000.0 => format!("{:.1} k", metric / 1000.0),
        size if size >= 100.0 => format!("{metric:.0}"),
        size if size >= 10.0 => format!("{metric:.1}"),
        size if size > 0.0 && size < 0.1 => format!("{metric:.3}"),
        _ => format!("{metric:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_ignores_an_outlier() {
        let round = |rate| Metrics { rate, p50: 1.0 / rate, ..Metrics::default() };
        let median = Metrics::median(&[round(10.0), round(0.1), round(11.0), round(12.0), round(9.0)]);
        assert_eq!((median.rate, median.p50), (10.0, 0.1));
        assert_eq!(Metrics::median(&[]), Metrics::default());
    }

    #[test]
    fn formats_numbers_and_checks_target_bounds() {
        assert_eq!(
            [0.456, 12.34, 345.6, 12_345.0, 1_234_567.0].map(format_number),
            ["0.46", "12.3", "346", "12.3 k", "1235 k"]
        );
        let target = |bound| Target { what: "x", value: 1.0, bound }.is_met().unwrap();
        assert_eq!(Target::min(1.0, "no baseline", f64::INFINITY).is_met(), None);
        assert!(target(Bound::Min(1.0)) && target(Bound::Max(1.0)));
        assert!(!target(Bound::Min(1.1)) && !target(Bound::Max(0.9)));
    }
}
