//! Suggests a value for `--at-most` from past runs. They say nothing about the TTL, because the lease is renewed.

use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Leasehold, LockName};

use crate::format::humanize;
use crate::ledger;
use crate::runs::{runs, success_durations};

const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Minimum number of successful runs needed for a suggestion.
const MIN_RUNS: usize = 5;
/// A run is assumed to hang once it takes this many times the 99th percentile.
const HANG_FACTOR: u32 = 3;
/// Round values for `--at-most`, in seconds.
const ROUND_LIMITS: [u64; 13] = [5, 10, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 14_400, 28_800];
const DAY: u64 = 86_400;

/// Number of recent records to read.
const RECORDS_TO_READ: usize = 200;

/// Returns the durations of recent successful runs, shortest first. Returns none if the history is
/// unreadable.
pub async fn recent_success_durations(client: &Leasehold, name: &LockName) -> Vec<Duration> {
    let records = ledger::records(client, name, RECORDS_TO_READ).await.unwrap_or_default();
    success_durations(&runs(&records, &[], 0))
}

/// A suggested time limit, derived from the durations of successful runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    runs: usize,
    /// The 99th percentile of the durations.
    p99: Duration,
    at_most: Duration,
}

impl Advice {
    pub fn of(durations: &[Duration]) -> Option<Self> {
        let p99 = *durations.get((durations.len() * 99).div_ceil(100).checked_sub(1)?)?;
        let hang_threshold = p99.saturating_mul(HANG_FACTOR).as_secs_f64().ceil() as u64;
        let at_most = ROUND_LIMITS.into_iter().find(|round| *round >= hang_threshold);
        let at_most = seconds(at_most.unwrap_or_else(|| hang_threshold.div_ceil(DAY) * DAY));
        (durations.len() >= MIN_RUNS).then_some(Self { runs: durations.len(), p99, at_most })
    }

    /// Formats the suggestion for `status`.
    pub fn text(&self) -> String {
        let Self { runs, p99, at_most } = self;
        let took = humanize(*p99);
        let at_most = exact(*at_most);
        format!("99% of {runs} successful runs took at most {took}: use --at-most {at_most}")
    }

    /// Formats the suggestion for `--dry-run`, with the number of past runs that `at_most` would have
    /// stopped.
    pub fn text_with_limit(&self, durations: &[Duration], at_most: Option<Duration>) -> String {
        let cut_short = at_most.map_or(0, |max| durations.iter().filter(|took| **took > max).count());
        match at_most {
            Some(max) if cut_short > 0 => {
                let max = exact(max);
                format!("{}; --at-most {max} would have stopped {cut_short} of them", self.text())
            }
            _ => self.text(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_a_time_limit_for_typical_jobs() {
        let at_most = |took: Duration| Advice::of(&[took; 5]).map(|advice| advice.at_most);
        let ms = Duration::from_millis;
        assert_eq!(at_most(ms(300)), Some(seconds(5)));
        assert_eq!(at_most(seconds(8)), Some(seconds(30)));
        assert_eq!(at_most(seconds(60)), Some(seconds(300)));
        assert_eq!(at_most(seconds(271)), Some(seconds(900)));
        assert_eq!(at_most(seconds(40_000)), Some(seconds(2 * DAY)));
        assert_eq!(Advice::of(&[ms(300); 4]), None);
        assert_eq!(Advice::of(&[]), None);
    }

    #[test]
    fn outlier_is_excluded_from_p99_but_reported() {
        let mut durations = vec![seconds(60); 99];
        durations.push(seconds(600));
        let advice = Advice::of(&durations).unwrap();
        assert_eq!(advice.p99, seconds(60));
        assert!(advice.text().starts_with("99% of 100 successful runs took at most 1m00s: use --at-most 5m"));
        assert!(
            advice
                .text_with_limit(&durations, Some(seconds(120)))
                .ends_with("; --at-most 2m would have stopped 1 of them")
        );
        assert_eq!(advice.text_with_limit(&durations, None), advice.text());
    }
}
