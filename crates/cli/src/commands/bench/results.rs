//! Formats `bench` results as text and JSON.

use std::time::Duration;

use leasehold::config::exact;
use leasehold_query::format::{self, millis};
use leasehold_query::json::{self, V1, Version};
use schemars::JsonSchema;
use serde::Serialize;

/// The measurements for one concurrency level.
#[derive(Debug, Default)]
pub(crate) struct Row {
    pub(crate) clients: usize,
    /// Total time spent on Leasehold's locks. The next two fields hold each operation's latency.
    pub(crate) elapsed: Duration,
    pub(crate) acquire: Vec<Duration>,
    pub(crate) release: Vec<Duration>,
    /// The same for the store's raw baseline, if it has one. Each sample is an acquire and release pair.
    pub(crate) baseline_elapsed: Duration,
    pub(crate) raw: Vec<Duration>,
    pub(crate) baseline_name: Option<&'static str>,
}

/// Latency percentiles.
#[derive(Debug, PartialEq, Eq)]
struct Percentiles {
    p50: Duration,
    p99: Duration,
    max: Duration,
}

impl Percentiles {
    fn of(latencies: &[Duration]) -> Self {
        let mut latencies = latencies.to_vec();
        latencies.sort_unstable();
        let at = |percent: usize| {
            latencies.get(latencies.len() * percent / 100).or(latencies.last()).copied().unwrap_or_default()
        };
        Self { p50: at(50), p99: at(99), max: latencies.last().copied().unwrap_or_default() }
    }

    fn text(&self) -> String {
        let ms = |duration: Duration| format!("{:6.2}", duration.as_secs_f64() * 1000.0);
        format!("{} / {} / {}", ms(self.p50), ms(self.p99), ms(self.max))
    }

    fn in_micros(&self) -> Latency {
        let us = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        Latency { p50_us: us(self.p50), p99_us: us(self.p99), max_us: us(self.max) }
    }
}

impl Row {
    fn rate(count: usize, elapsed: Duration) -> f64 {
        if elapsed.is_zero() { 0.0 } else { count as f64 / elapsed.as_secs_f64() }
    }

    fn pairs_per_s(&self) -> f64 {
        Self::rate(self.acquire.len(), self.elapsed)
    }

    fn raw_per_s(&self) -> Option<f64> {
        self.baseline_name.map(|_| Self::rate(self.raw.len(), self.baseline_elapsed))
    }

    /// Returns the throughput as a fraction of the raw baseline.
    fn of_raw(&self) -> Option<f64> {
        self.raw_per_s().filter(|raw| *raw > 0.0).map(|raw| self.pairs_per_s() / raw)
    }
}

/// Formats the results and the baseline as a table.
pub(crate) fn text(store: &str, duration: Duration, rows: &[Row], interrupted: bool) -> String {
    let suffix = if interrupted { ", interrupted" } else { "" };
    let mut text =
        format!("{} · {}{suffix} · times in ms: p50 / p99 / max\n", format::store(store), exact(duration));
    let mut pairs = 0;
    for row in rows {
        let label = if row.clients == 1 { "1 client".to_owned() } else { format!("{} clients", row.clients) };
        text.push_str(&format!(
            "{label:13}{:>9} acquire+release/s   acquire {}   release {}\n",
            with_separators(row.pairs_per_s()),
            Percentiles::of(&row.acquire).text(),
            Percentiles::of(&row.release).text(),
        ));
        if let (Some(raw), Some(what)) = (row.raw_per_s(), row.baseline_name) {
            let ratio = row.of_raw().map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}"));
            text.push_str(&format!(
                "  baseline   {:>9} of {what}/s: {}   ratio {ratio}\n",
                with_separators(raw),
                Percentiles::of(&row.raw).text(),
            ));
        }
        pairs += row.acquire.len() + row.raw.len();
    }
    text.push_str(&format!("{} locks acquired and released in total\n", with_separators(pairs as f64)));
    text
}

/// The results of a benchmark.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BenchOutput<'a> {
    v: Version,
    /// The store URL, without secrets.
    store: &'a str,
    /// The requested duration of the benchmark.
    for_ms: u64,
    /// Whether a signal ended the benchmark early.
    interrupted: bool,
    rows: Vec<RowOutput>,
}

/// The results for one number of clients.
#[derive(Debug, Serialize, JsonSchema)]
struct RowOutput {
    /// The number of concurrent clients.
    clients: usize,
    /// The number of acquire and release pairs.
    pairs: usize,
    #[schemars(range(min = 0))]
    pairs_per_s: f64,
    acquire: Latency,
    release: Latency,
    raw: Option<Baseline>,
    /// The throughput as a fraction of the baseline's.
    #[schemars(range(min = 0))]
    of_raw: Option<f64>,
}

/// The baseline: the store's cheapest native locking operations, if it has any.
#[derive(Debug, Serialize, JsonSchema)]
struct Baseline {
    /// The operations that were measured.
    what: &'static str,
    /// The number of acquire and release pairs.
    pairs: usize,
    #[schemars(range(min = 0))]
    pairs_per_s: f64,
    pair: Latency,
}

/// The median, 99th percentile and maximum latency, in microseconds.
#[derive(Debug, Serialize, JsonSchema)]
struct Latency {
    p50_us: u64,
    p99_us: u64,
    max_us: u64,
}

/// Formats the results as one line of JSON.
pub(crate) fn to_json(store: &str, duration: Duration, rows: &[Row], interrupted: bool) -> String {
    let rows = rows.iter().map(|row| RowOutput {
        clients: row.clients,
        pairs: row.acquire.len(),
        pairs_per_s: rounded(row.pairs_per_s()),
        acquire: Percentiles::of(&row.acquire).in_micros(),
        release: Percentiles::of(&row.release).in_micros(),
        raw: row.baseline_name.zip(row.raw_per_s()).map(|(what, rate)| Baseline {
            what,
            pairs: row.raw.len(),
            pairs_per_s: rounded(rate),
            pair: Percentiles::of(&row.raw).in_micros(),
        }),
        of_raw: row.of_raw().map(|ratio| (ratio * 1000.0).round() / 1000.0),
    });
    json::line(&BenchOutput { v: V1, store, for_ms: millis(duration), interrupted, rows: rows.collect() })
}

fn rounded(rate: f64) -> f64 {
    (rate * 10.0).round() / 10.0
}

/// Formats a number with thousands separators: `31,204`.
fn with_separators(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn rates_use_each_measurements_own_elapsed_time() {
        let ms = Duration::from_millis;
        let row = Row {
            clients: 2,
            elapsed: ms(2000),
            acquire: (1..=100).map(ms).collect(),
            release: vec![ms(1); 100],
            baseline_elapsed: ms(500),
            raw: vec![ms(1); 100],
            baseline_name: Some("SET and DEL"),
        };
        assert_eq!(Percentiles::of(&row.acquire), Percentiles { p50: ms(51), p99: ms(100), max: ms(100) });
        let value: Value = serde_json::from_str(&to_json("redis://h", ms(2500), &[row], false)).unwrap();
        assert_eq!(value["rows"][0]["pairs_per_s"], 50.0);
        assert_eq!(value["rows"][0]["of_raw"], 0.25);
        let none: Value = serde_json::from_str(&to_json("memory:", ms(1), &[Row::default()], true)).unwrap();
        assert_eq!((&none["rows"][0]["raw"], &none["rows"][0]["of_raw"]), (&Value::Null, &Value::Null));
        assert_eq!(["7", "1,234", "12,345,678"], [7.2, 1234.0, 12_345_678.0].map(with_separators)[..]);
    }
}
