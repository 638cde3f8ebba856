//! A summary of a lock's past runs, for use in messages.
//!
//! A store retains the last 1000 records of a lock. If five hosts skip every minute, the last successful run
//! is evicted within hours. Each record therefore embeds the summary of all earlier ones. The summary holds
//! ages rather than timestamps, because host clocks differ.

use std::time::Duration;

use leasehold::{Record, RecordId, RecordKind};
use serde_json::{Value, json};

use crate::format::millis;

/// Number of recent records to read. Concurrent writers miss each other's records, and this window recovers
/// them unless more than this many write at once.
pub const WINDOW: usize = 32;
/// Number of successful runs used for the median.
const MEDIAN_RUNS: usize = 9;
/// Number of recent runs to show.
const RECENT_RUNS: usize = 5;
/// Maximum number of distinct hosts to track.
const MAX_HOSTS: usize = 64;

/// An entry in the list of recent runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastRun {
    pub outcome: String,
    pub code: Option<u64>,
    pub ms: u64,
    pub host: String,
}

impl PastRun {
    pub fn ok(&self) -> bool {
        self.outcome == "ok"
    }

    /// Returns the outcome for display: `failed`, `lost`, `not started`, `at-most`.
    pub fn outcome_text(&self) -> String {
        // Spelled like the flag that caused it.
        if self.outcome == "at_most" { "at-most".to_owned() } else { self.outcome.replace('_', " ") }
    }
}

/// A successful run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuccessfulRun {
    /// How long ago it ended.
    pub ago: Duration,
    pub host: String,
    pub ms: u64,
}

/// The summary of a lock's past runs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct History {
    upto: RecordId,
    /// The age of the lock's first record.
    pub first_ago: Option<Duration>,
    pub ok: Option<SuccessfulRun>,
    /// The number of skips since the last successful run. `hosts` lists the hosts that skipped.
    pub skips: u64,
    pub hosts: Vec<String>,
    /// Durations of the last successful runs in milliseconds, newest first.
    success_ms: Vec<u64>,
    /// Recent runs, newest first.
    pub recent: Vec<PastRun>,
    /// The `--overdue` limit in the newest of the recent records that has one.
    pub overdue_limit: Option<Duration>,
    /// Whether a recent record is that of a `--once` job.
    pub has_slot: bool,
}

impl History {
    /// Builds the summary from a lock's most recent records, given oldest first.
    pub fn of(records: &[(RecordId, Record)]) -> Self {
        let texts = records.iter().map(|(id, record)| {
            (*id, record, serde_json::from_str::<Value>(&record.text).unwrap_or(Value::Null))
        });
        let texts: Vec<_> = texts.collect();
        let embedded =
            texts.iter().rev().find_map(|(_, record, text)| Self::from_json(&text["so_far"], record.age));
        let mut history = embedded.unwrap_or_default();
        for (id, record, text) in texts.iter().filter(|(id, ..)| *id > history.upto).collect::<Vec<_>>() {
            history.add(record.kind, text, record.age);
            history.upto = *id;
        }
        let limit = texts.iter().rev().find_map(|(.., text)| text["overdue_ms"].as_u64());
        history.overdue_limit = limit.map(Duration::from_millis);
        history.has_slot = texts.iter().any(|(.., text)| text["slot"].is_string());
        // If the store reports ages in whole seconds, each embedded summary loses up to one second.
        history.first_ago = history.first_ago.max(records.first().map(|(_, oldest)| oldest.age));
        history
    }

    /// Adds a record of age `ago`.
    fn add(&mut self, kind: RecordKind, text: &Value, ago: Duration) {
        let host = text["host"].as_str().unwrap_or("?").to_owned();
        self.first_ago.get_or_insert(ago);
        match kind {
            RecordKind::Run => {
                let ms = text["ms"].as_u64().unwrap_or(0);
                let outcome = text["outcome"].as_str().unwrap_or("?").to_owned();
                let past = PastRun { outcome, code: text["exit_code"].as_u64(), ms, host: host.clone() };
                if past.ok() {
                    self.ok = Some(SuccessfulRun { ago, host, ms });
                    self.skips = 0;
                    self.hosts.clear();
                    self.success_ms.insert(0, ms);
                    self.success_ms.truncate(MEDIAN_RUNS);
                }
                self.recent.insert(0, past);
                self.recent.truncate(RECENT_RUNS);
            }
            RecordKind::Skip => {
                self.skips = self.skips.saturating_add(1);
                if self.hosts.len() < MAX_HOSTS && !self.hosts.contains(&host) {
                    self.hosts.push(host);
                }
            }
            _ => {}
        }
    }

    /// Returns the median duration of the last successful runs.
    pub fn median_duration(&self) -> Option<Duration> {
        let mut success_ms = self.success_ms.clone();
        success_ms.sort_unstable();
        success_ms.get(success_ms.len().saturating_sub(1) / 2).copied().map(Duration::from_millis)
    }

    /// Returns the time since the last successful run, or since the first record if there was none.
    pub fn since_last_success(&self) -> Option<Duration> {
        self.ok.as_ref().map(|success_ms| success_ms.ago).or(self.first_ago)
    }

    /// Serializes the summary for embedding in a record.
    pub fn to_json(&self) -> Value {
        let Self { upto, first_ago, ok, skips, hosts, success_ms, recent, .. } = self;
        let ok = ok.as_ref().map(|SuccessfulRun { ago, host, ms }| json!([millis(*ago), host, ms]));
        let recent =
            recent.iter().map(|PastRun { outcome, code, ms, host }| json!([outcome, code, ms, host]));
        json!({
            "upto": upto.0, "first_ago_ms": first_ago.map(millis), "ok": ok, "skips": skips, "hosts": hosts,
            "good_ms": success_ms, "recent": recent.collect::<Vec<_>>(),
        })
    }

    /// Parses the summary embedded in a record of this age. Returns `None` if it is missing or unrecognized.
    fn from_json(value: &Value, age: Duration) -> Option<Self> {
        let aged = |value: &Value| Some(Duration::from_millis(value.as_u64()?) + age);
        let texts = |value: &Value| -> Vec<String> {
            value
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(|text| Some(text.as_str()?.to_owned()))
                .collect()
        };
        let past = |value: &Value| {
            Some(PastRun {
                outcome: value[0].as_str()?.to_owned(),
                code: value[1].as_u64(),
                ms: value[2].as_u64()?,
                host: value[3].as_str()?.to_owned(),
            })
        };
        let ok = &value["ok"];
        Some(Self {
            upto: RecordId(value["upto"].as_u64()?),
            first_ago: aged(&value["first_ago_ms"]),
            ok: aged(&ok[0]).and_then(|ago| {
                Some(SuccessfulRun { ago, host: ok[1].as_str()?.to_owned(), ms: ok[2].as_u64()? })
            }),
            skips: value["skips"].as_u64().unwrap_or(0),
            hosts: texts(&value["hosts"]),
            success_ms: value["good_ms"].as_array().into_iter().flatten().filter_map(Value::as_u64).collect(),
            recent: value["recent"].as_array().into_iter().flatten().filter_map(past).collect(),
            ..Self::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use leasehold::LockName;

    use super::*;

    fn record(id: u64, kind: RecordKind, text: &Value, age: u64) -> (RecordId, Record) {
        let name = LockName::parse("demo").unwrap();
        let age = Duration::from_secs(age);
        (RecordId(id), Record { kind, name, by: String::new(), text: text.to_string(), age })
    }

    fn run(host: &str, outcome: &str, ms: u64, so_far: &History) -> Value {
        json!({"host": host, "outcome": outcome, "ms": ms, "exit_code": 0, "so_far": so_far.to_json()})
    }

    #[test]
    fn embedded_summary_outlives_evicted_records() {
        let one = run("a", "ok", 4000, &History::default());
        let seen = History::of(&[record(1, RecordKind::Run, &one, 10)]);
        assert_eq!(
            seen.ok,
            Some(SuccessfulRun { ago: Duration::from_secs(10), host: "a".to_owned(), ms: 4000 })
        );
        // The first record has been evicted. The second was written 10 s after it, 90 s ago.
        let two = json!({"host": "b", "so_far": seen.to_json()});
        let later = History::of(&[record(2, RecordKind::Skip, &two, 90)]);
        assert_eq!(later.since_last_success(), Some(Duration::from_secs(100)));
        assert_eq!((later.skips, later.hosts.as_slice()), (1, &["b".to_owned()][..]));
        assert_eq!(later.median_duration(), Some(Duration::from_secs(4)));
    }

    #[test]
    fn concurrent_records_are_all_counted() {
        let unseen = History::default().to_json();
        let ok = json!({"host": "a", "outcome": "ok", "ms": 5, "so_far": unseen});
        let skip = json!({"host": "b", "so_far": unseen});
        let both = [record(7, RecordKind::Run, &ok, 3), record(8, RecordKind::Skip, &skip, 3)];
        let history = History::of(&both);
        assert_eq!(history.ok.as_ref().map(|success_ms| success_ms.ms), Some(5));
        assert_eq!(history.skips, 1);
    }

    #[test]
    fn median_uses_only_successful_runs() {
        let mut records = Vec::new();
        let mut history = History::default();
        for (id, (outcome, ms)) in (1..).zip([("ok", 10), ("failed", 1), ("ok", 30), ("ok", 20)]) {
            records.push(record(id, RecordKind::Run, &run("a", outcome, ms, &history), 100 - id));
            history = History::of(&records);
        }
        assert_eq!(history.median_duration(), Some(Duration::from_millis(20)));
        assert_eq!(history.recent.len(), 4);
        assert_eq!(History::default().median_duration(), None);
        let foreign = [record(9, RecordKind::Run, &json!("what is this"), 5)];
        assert_eq!(History::of(&foreign).since_last_success(), Some(Duration::from_secs(5)));
    }
}
