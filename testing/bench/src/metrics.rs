//! Benchmark results and their aggregation.

use std::fmt;

/// A subject's results. One operation is an acquire and a release, a call or a firing.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Metrics {
    /// Number of operations.
    pub(crate) pairs: f64,
    /// Operations per second.
    pub(crate) rate: f64,
    /// Median latency, in microseconds.
    pub(crate) p50: f64,
    /// 99th percentile latency, in microseconds.
    pub(crate) p99: f64,
    /// Median time that the contenders of all processes waited for the lock, in microseconds.
    pub(crate) wait_p50: f64,
    /// The 99th percentile of that time.
    pub(crate) wait_p99: f64,
    /// Client CPU time per operation, in microseconds.
    pub(crate) client: f64,
    /// Server CPU time per operation, in microseconds.
    pub(crate) server: f64,
    /// Holder changes per second.
    pub(crate) changes: f64,
    /// Unfairness: the ratio of the highest to the lowest acquisition count.
    pub(crate) unfairness: f64,
    /// Resident client memory after the round, in bytes per operation.
    pub(crate) memory: f64,
    /// Client thread wake-ups per operation.
    pub(crate) wake_ups: f64,
    /// Redis script calls per operation.
    pub(crate) scripts: f64,
    /// Redis `WAIT` commands per operation.
    pub(crate) waits: f64,
}

impl Metrics {
    /// Returns the median of each metric.
    pub(crate) fn median(rounds: &[Self]) -> Self {
        Self::of_each(rounds, median)
    }

    /// Returns the mean of each metric.
    pub(crate) fn mean(rounds: &[Self]) -> Self {
        Self::of_each(rounds, |all| all.iter().sum::<f64>() / all.len() as f64)
    }

    /// Returns the length of the round.
    pub(crate) fn seconds(&self) -> f64 {
        self.pairs / self.rate
    }

    /// Converts CPU microseconds per operation to the number of busy cores.
    pub(crate) fn cores(&self, micros: f64) -> f64 {
        micros * self.rate / 1e6
    }

    fn of_each(rounds: &[Self], one: fn(Vec<f64>) -> f64) -> Self {
        let of = |metric: fn(&Self) -> f64| one(rounds.iter().map(metric).collect());
        Self {
            pairs: of(|round| round.pairs),
            rate: of(|round| round.rate),
            p50: of(|round| round.p50),
            p99: of(|round| round.p99),
            wait_p50: of(|round| round.wait_p50),
            wait_p99: of(|round| round.wait_p99),
            client: of(|round| round.client),
            server: of(|round| round.server),
            changes: of(|round| round.changes),
            unfairness: of(|round| round.unfairness),
            memory: of(|round| round.memory),
            wake_ups: of(|round| round.wake_ups),
            scripts: of(|round| round.scripts),
            waits: of(|round| round.waits),
        }
    }
}

/// A subject's results.
#[derive(Debug, Clone)]
pub(crate) struct Measured {
    pub(crate) name: &'static str,
    /// The medians of the rounds.
    pub(crate) metrics: Metrics,
    pub(crate) rounds: Vec<Metrics>,
    /// The results of the same subject in the baseline.
    pub(crate) baseline: Option<Box<Self>>,
}

impl Measured {
    pub(crate) fn new(name: &'static str, rounds: Vec<Metrics>) -> Self {
        Self { name, metrics: Metrics::median(&rounds), rounds, baseline: None }
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Metrics { rate, p50, p99, client, wake_ups, server, scripts, waits, .. } = self.metrics;
        write!(f, "{}: {rate:.0} locks/s for {:.2} s, ", self.name, self.metrics.seconds())?;
        write!(f, "p50 {p50:.0} µs, p99 {p99:.0} µs; ")?;
        write!(f, "per lock: client {client:.1} µs, {wake_ups:.2} wake-ups")?;
        if server > 0.0 {
            write!(f, ", Redis {server:.1} µs, {scripts:.3} scripts, {waits:.3} WAITs")?;
        }
        Ok(())
    }
}

/// Returns the median, or zero if there are no values.
pub(crate) fn median(mut all: Vec<f64>) -> f64 {
    if all.is_empty() {
        return 0.0;
    }
    all.sort_by(f64::total_cmp);
    f64::midpoint(all[(all.len() - 1) / 2], all[all.len() / 2])
}

/// Returns the value that this many hundredths of the sorted values are below, or zero if there are none.
pub(crate) fn percentile(sorted: &[f64], hundredths: usize) -> f64 {
    sorted.get(sorted.len() * hundredths / 100).copied().unwrap_or_default()
}

/// Formats a number with only its significant digits.
pub(crate) fn format_number(metric: f64) -> String {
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
    fn the_median_of_an_even_number_favours_neither_side() {
        assert_eq!(median(vec![9.0, 1.0, 2.0, 4.0]), 3.0);
    }

    #[test]
    fn one_long_wait_in_a_hundred_is_the_99th_percentile() {
        let mut waits = vec![1.0; 99];
        waits.push(500.0);
        assert_eq!([percentile(&waits, 50), percentile(&waits, 99), percentile(&[], 99)], [1.0, 500.0, 0.0]);
    }

    #[test]
    fn formats_significant_digits() {
        assert_eq!(
            [0.456, 12.34, 345.6, 12_345.0, 1_234_567.0].map(format_number),
            ["0.46", "12.3", "346", "12.3 k", "1235 k"]
        );
    }
}
