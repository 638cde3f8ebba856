//! What a process that is measured is told, and what it tells: a line of JSON each, whatever language it is written in.

use std::path::Path;

use serde::{Deserialize, Serialize};

/// One lap.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    /// So many tasks take a lock and give it back, again and again.
    pub tasks: usize,
    /// For so long.
    pub millis: u64,
    /// What all of them want; each wants a lock of its own where there is none.
    pub name: Option<String>,
    /// Where whoever has the lock writes who it is: the number of changes is asked for.
    pub baton: Option<String>,
    /// Whether allocations are counted, which takes time.
    pub counts: bool,
}

impl Order {
    /// So many tasks, each with a lock of its own, for a second.
    #[must_use]
    pub fn apart(tasks: usize) -> Self {
        Self { tasks, millis: 1000, name: None, baton: None, counts: false }
    }

    /// So many tasks that all want one lock.
    #[must_use]
    pub fn together(tasks: usize) -> Self {
        Self { name: Some("bench-wanted".to_owned()), ..Self::apart(tasks) }
    }

    /// One task in each process, all of which want one lock and tell in this file who had it last.
    #[must_use]
    pub fn passing(baton: &Path) -> Self {
        Self { baton: Some(baton.display().to_string()), ..Self::together(1) }
    }
}

/// What came of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Told {
    /// How often a lock was taken and given back.
    pub pairs: u64,
    /// .. by the task that did so least often,
    pub least: u64,
    /// .. and by that which did most.
    pub most: u64,
    /// How long all that took, in microseconds.
    pub spent_us: u64,
    /// How often somebody else had had it before.
    pub changes: u64,
    /// How long it took, from the wish to have it to the answer of the release: half of all less, in microseconds.
    pub p50_us: f64,
    /// .. and all but one in a hundred.
    pub p99_us: f64,
    /// How long it took from the call of somebody else's release until it was had: half of all less, in microseconds.
    pub hand_off_us: f64,
    /// Allocations, where they were counted.
    pub allocations: u64,
    /// .. and their bytes.
    pub bytes: u64,
}
