//! What a keeper knows between its rounds. Unlike its [`State`](super::State), that outlasts a round that is cancelled.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_core::BootTime;

use crate::jobs::decide::scheduler::edits::JudgedLoads;
use crate::jobs::decide::scheduler::waits::HEARTBEAT_LIFETIME;
use crate::jobs::facts::crontabs::{self, Lines, Load, StoredLine};

/// A keeper's earlier heartbeats have expired by the time it has sent this many more.
const MAX_UNEXPIRED_HEARTBEATS: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Memory {
    /// Whether the crontab has a name.
    pub(super) is_named: bool,
    /// A random id, with which the keys of the keeper's markers begin.
    id: String,
    keys_used: u64,
    pub(super) load: OwnLoad,
    pub(super) heartbeats: OwnHeartbeats,
    pub(super) removals: Removals,
    /// The rounds that have failed since the keeper was last started.
    pub(super) failures: u32,
    pub(super) has_logged_refusal: bool,
}

impl Memory {
    pub(crate) fn new(is_named: bool, id: String) -> Self {
        Self { is_named, id, ..Self::default() }
    }

    /// Notes that the scheduler has loaded these lines.
    pub(crate) fn load(&mut self, lines: Lines, is_file_empty: bool) {
        let version = crontabs::version_of(&lines);
        self.load =
            OwnLoad { lines: Arc::new(lines), version, is_file_empty, id: self.new_key(), stored_at: None };
        self.removals.ended_loads.clear();
    }

    /// Notes that the load has removed a line.
    pub(crate) fn remove(&mut self, line: StoredLine) {
        self.removals.to_end.insert(line.clone());
        self.removals.leaving.insert(line);
    }

    /// Returns whether the keeper stores its version, and may retire the jobs of others.
    pub(super) fn compares_versions(&self) -> bool {
        self.is_named && !self.load.is_file_empty
    }

    pub(super) fn new_key(&mut self) -> String {
        self.keys_used += 1;
        format!("{}-{}", self.id, self.keys_used)
    }
}

/// The scheduler's last load.
#[derive(Debug, Default)]
pub(super) struct OwnLoad {
    pub(super) lines: Arc<Lines>,
    pub(super) version: String,
    pub(super) is_file_empty: bool,
    /// The id under which the load is stored next. It stays after a failure, so that retries leave no parts behind.
    pub(super) id: String,
    /// When the store learnt of the load.
    pub(super) stored_at: Option<BootTime>,
}

#[derive(Debug, Default)]
pub(super) struct OwnHeartbeats {
    /// The keys of those that the store may have, oldest first.
    pub(super) keys: Vec<String>,
    /// When the keeper last found that its heartbeat had expired. After an outage, so have those of running schedulers.
    pub(super) lapsed_at: Option<BootTime>,
}

impl OwnHeartbeats {
    /// Remembers a heartbeat before it is sent, and forgets those that have expired during an outage.
    pub(super) fn add(&mut self, key: String) {
        self.keys.push(key);
        if self.keys.len() > MAX_UNEXPIRED_HEARTBEATS {
            self.keys.remove(0);
        }
    }

    pub(super) fn forget_earlier(&mut self) {
        self.keys = Vec::from_iter(self.keys.pop());
    }

    pub(super) fn has_lapsed_lately(&self, now: BootTime) -> bool {
        self.lapsed_at.is_some_and(|at| now.since(at) < HEARTBEAT_LIFETIME)
    }
}

/// How far the keeper has got with the lines that are gone.
#[derive(Debug, Default)]
pub(super) struct Removals {
    /// The scheduler's own former lines that the next round ends.
    pub(super) to_end: Lines,
    /// Removed lines whose last run may yet list their job again. Each is ended once more after it has left.
    pub(super) leaving: Lines,
    /// The ids of the replaced loads whose lines the last round has ended, while no scheduler had a leaving line.
    ended_loads: Vec<String>,
    /// The jobs whose schedules may have been ended without a notice, because a round was cancelled or has failed.
    pub(super) unannounced: BTreeSet<String>,
}

impl Removals {
    pub(super) fn has_work(&self) -> bool {
        !self.to_end.is_empty() || !self.leaving.is_empty() || !self.ended_loads.is_empty()
    }

    /// Notes that the lines of the replaced loads were ended, and returns the loads that the store no longer needs.
    ///
    /// A run that starts lists its job again, and its scheduler may be gone a moment later. So a load stays until its lines
    /// were ended in two rounds in which no scheduler could start one.
    pub(super) fn finish_loads(&mut self, loads: JudgedLoads) -> Vec<Load> {
        let ended_before = std::mem::take(&mut self.ended_loads);
        let mut finished = loads.repeated;
        if loads.has_leaving_lines {
            return finished;
        }
        for load in loads.replaced {
            self.ended_loads.push(load.id.clone());
            if ended_before.contains(&load.id) {
                finished.push(load);
            }
        }
        finished
    }
}
