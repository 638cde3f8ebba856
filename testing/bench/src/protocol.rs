//! The protocol between the benchmark driver and a subject process: one JSON line per request and response.

use std::path::Path;

use serde::{Deserialize, Serialize};

/// A request to run one round.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RoundRequest {
    /// Number of tasks that repeatedly acquire and release.
    pub tasks: usize,
    /// The duration, in milliseconds.
    pub millis: u64,
    /// The lock that all tasks contend for. If `None`, each task has its own.
    pub name: Option<String>,
    /// Whether each acquire uses a new name, `order:ID`, instead.
    pub new_names: bool,
    /// A file in which each holder records itself, to count holder changes.
    pub baton: Option<String>,
    /// How long each lock is held, in milliseconds.
    pub hold_ms: u64,
    /// Whether to count allocations, which adds overhead.
    pub counts: bool,
    /// The lowest ID for the new names of a Rust subject, so that a restarted process repeats none.
    #[serde(default)]
    pub first_id: u64,
    /// Whether Java's firings compare ShedLock providers with equal pools, rather than Leasehold's jobs with ShedLock.
    #[serde(default)]
    pub providers: bool,
    /// Whether to take the lock `name` once, respond, and keep it until the process ends.
    #[serde(default)]
    pub keep: bool,
}

impl RoundRequest {
    /// Returns a one-second round in which each task has its own lock.
    #[must_use]
    pub fn uncontended(tasks: usize) -> Self {
        Self {
            tasks,
            millis: 1000,
            name: None,
            new_names: false,
            baton: None,
            hold_ms: 0,
            counts: false,
            first_id: 0,
            providers: false,
            keep: false,
        }
    }

    /// Returns a round in which each lock has a new name.
    #[must_use]
    pub fn new_names(tasks: usize) -> Self {
        Self { new_names: true, ..Self::uncontended(tasks) }
    }

    /// Returns a round in which all tasks contend for one lock.
    #[must_use]
    pub fn contended(tasks: usize) -> Self {
        Self { name: Some("bench-wanted".to_owned()), ..Self::uncontended(tasks) }
    }

    /// Returns a round with one task per process, all contending for one lock and recording the holder in
    /// `baton`.
    #[must_use]
    pub fn handoff(baton: &Path) -> Self {
        Self { baton: Some(baton.display().to_string()), ..Self::contended(1) }
    }

    /// Returns a request to take one lock and keep it.
    #[must_use]
    pub fn keep(name: String) -> Self {
        Self { name: Some(name), keep: true, ..Self::uncontended(1) }
    }
}

/// The results of one round.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RoundResult {
    /// Number of acquire-release pairs.
    pub pairs: u64,
    /// The lowest pair count of any task.
    pub least: u64,
    /// The highest pair count of any task.
    pub most: u64,
    /// Elapsed time, in microseconds.
    pub spent_us: u64,
    /// Number of holder changes.
    pub changes: u64,
    /// Median time from the acquire call to the release response, in microseconds.
    pub p50_us: f64,
    /// The 99th percentile of that time, in microseconds.
    pub p99_us: f64,
    /// In a contended round, the time of each acquire in microseconds, including those that outlasted the round.
    pub waits_us: Vec<f64>,
    /// Number of allocations, if counted.
    pub allocations: u64,
    /// Bytes allocated, if counted.
    pub bytes: u64,
}
