//! Benchmark results, their aggregation, and performance targets.

use std::fmt;

/// A subject's results. One operation is an acquire and a release.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Figures {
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
    pub spread: f64,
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
    pub hand_off: f64,
}

impl Figures {
    /// Returns the median of each metric.
    #[must_use]
    pub fn median(laps: &[Self]) -> Self {
        Self::of_each(laps, |all| {
            all.sort_by(f64::total_cmp);
            all.get(all.len() / 2).copied().unwrap_or_default()
        })
    }

    /// Returns the mean of each metric.
    #[must_use]
    pub fn mean(laps: &[Self]) -> Self {
        Self::of_each(laps, |all| all.iter().sum::<f64>() / all.len() as f64)
    }

    fn of_each(laps: &[Self], one: fn(&mut [f64]) -> f64) -> Self {
        let of = |figure: fn(&Self) -> f64| one(&mut laps.iter().map(figure).collect::<Vec<_>>());
        Self {
            rate: of(|lap| lap.rate),
            p50: of(|lap| lap.p50),
            p99: of(|lap| lap.p99),
            client: of(|lap| lap.client),
            server: of(|lap| lap.server),
            changes: of(|lap| lap.changes),
            spread: of(|lap| lap.spread),
            allocations: of(|lap| lap.allocations),
            wake_ups: of(|lap| lap.wake_ups),
            scripts: of(|lap| lap.scripts),
            pushes: of(|lap| lap.pushes),
            bytes: of(|lap| lap.bytes),
            hand_off: of(|lap| lap.hand_off),
        }
    }
}

/// A performance target: a metric and its bound.
#[derive(Debug, Clone)]
pub struct Aim {
    /// A description of the metric.
    pub what: &'static str,
    /// The measured value.
    pub is: f64,
    /// The target.
    pub wanted: Bound,
}

/// A lower or upper bound.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Bound {
    /// A minimum.
    Least(f64),
    /// A maximum.
    Most(f64),
}

impl Aim {
    /// Creates a target with a minimum.
    #[must_use]
    pub fn least(wanted: f64, what: &'static str, is: f64) -> Self {
        Self { what, is, wanted: Bound::Least(wanted) }
    }

    /// Creates a target with a maximum.
    #[must_use]
    pub fn most(wanted: f64, what: &'static str, is: f64) -> Self {
        Self { what, is, wanted: Bound::Most(wanted) }
    }

    /// Returns whether the target is met, or `None` if its baseline was not measured.
    #[must_use]
    pub fn is_reached(&self) -> Option<bool> {
        self.is.is_finite().then_some(match self.wanted {
            Bound::Least(least) => self.is >= least,
            Bound::Most(most) => self.is <= most,
        })
    }
}

/// Formats the target as a table row.
impl fmt::Display for Aim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reached = match self.is_reached() {
            Some(true) => "yes",
            Some(false) => "**no**",
            None => "**not measured**",
        };
        write!(f, "| {} | {} | {} | {reached} |", self.what, self.wanted, short(self.is))
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Least(least) => write!(f, "at least {}", short(*least)),
            Self::Most(most) => write!(f, "at most {}", short(*most)),
        }
    }
}

/// Formats a number with only its significant digits.
#[must_use]
pub fn short(figure: f64) -> String {
    match figure.abs() {
        size if !size.is_finite() => "-".to_owned(),
        size if size >= 100_000.0 => format!("{:.0} k", figure / 1000.0),
        size if size >= 10_000.0 => format!("{:.1} k", figure / 1000.0),
        size if size >= 100.0 => format!("{figure:.0}"),
        size if size >= 10.0 => format!("{figure:.1}"),
        size if size > 0.0 && size < 0.1 => format!("{figure:.3}"),
        _ => format!("{figure:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_ignores_an_outlier() {
        let lap = |rate| Figures { rate, p50: 1.0 / rate, ..Figures::default() };
        let median = Figures::median(&[lap(10.0), lap(0.1), lap(11.0), lap(12.0), lap(9.0)]);
        assert_eq!((median.rate, median.p50), (10.0, 0.1));
        assert_eq!(Figures::median(&[]), Figures::default());
    }

    #[test]
    fn formats_numbers_and_checks_target_bounds() {
        assert_eq!(
            [0.456, 12.34, 345.6, 12_345.0, 1_234_567.0].map(short),
            ["0.46", "12.3", "346", "12.3 k", "1235 k"]
        );
        let aim = |wanted| Aim { what: "x", is: 1.0, wanted }.is_reached().unwrap();
        assert_eq!(Aim::least(1.0, "no baseline", f64::INFINITY).is_reached(), None);
        assert!(aim(Bound::Least(1.0)) && aim(Bound::Most(1.0)));
        assert!(!aim(Bound::Least(1.1)) && !aim(Bound::Most(0.9)));
    }
}
