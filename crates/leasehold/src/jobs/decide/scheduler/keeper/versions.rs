//! Which versions of a named crontab are gone, and the markers that tell a clean stop from a death.
//!
//! A heartbeat leaves no trace when it expires. So a scheduler also stores a lasting [`Join`] for its version, and replaces
//! that with a [`Stop`](crate::jobs::facts::crontabs::Stop) when it stops or reloads. A join that stays is the
//! trace of a death.

use std::collections::{BTreeMap, BTreeSet};

use crate::jobs::decide::scheduler::waits::WITHDRAWN_AFTER;
use crate::jobs::facts::crontabs::{Changes, Join, Load, Versions};

/// A version keeps the joins of this many schedulers without a heartbeat, because they may only have been cut off.
const MAX_SILENT_JOINS: usize = 3;

/// The loads of a crontab, as a scheduler with one of its versions judges them.
#[derive(Debug, Default)]
pub(crate) struct JudgedLoads {
    /// The scheduler's own version has replaced these, and nobody runs them.
    pub(super) replaced: Vec<Load>,
    /// These are newer than the scheduler's own version, and all their schedulers have stopped cleanly.
    pub(super) withdrawn: Vec<Load>,
    /// The lines of these still count.
    pub(super) current: Vec<Load>,
    /// A newer load has the same version.
    pub(super) repeated: Vec<Load>,
    /// Whether any scheduler has a removed line that may still start.
    pub(super) has_leaving_lines: bool,
}

impl JudgedLoads {
    pub(super) fn gone(&self) -> impl Iterator<Item = &Load> {
        self.replaced.iter().chain(&self.withdrawn)
    }
}

/// Judges the loads for a scheduler with the version `own`, which may have no lines.
///
/// A version that was loaded later is never replaced: if its hosts die, its jobs must be missed. It can only be withdrawn,
/// in favour of an older version that has lines.
pub(super) fn judge(versions: &Versions, own: &str, has_lines: bool) -> JudgedLoads {
    let has_leaving_lines = versions.heartbeats.iter().any(|heartbeat| heartbeat.has_leaving_lines);
    let may_withdraw = has_lines && versions.loads.iter().any(|load| load.version == own);
    let mut judged = JudgedLoads { has_leaving_lines, ..JudgedLoads::default() };
    let mut newer = BTreeSet::new();
    for load in versions.loads.iter().cloned() {
        let is_older_than_own = newer.contains(own);
        if !newer.insert(load.version.clone()) {
            judged.repeated.push(load);
        } else if load.version == own || is_running(versions, &load.version) {
            judged.current.push(load);
        } else if is_older_than_own {
            judged.replaced.push(load);
        } else if may_withdraw && has_stopped_cleanly(versions, &load.version) {
            judged.withdrawn.push(load);
        } else {
            judged.current.push(load);
        }
    }
    judged
}

fn is_running(versions: &Versions, version: &str) -> bool {
    versions.heartbeats.iter().any(|heartbeat| heartbeat.version == version)
}

fn has_stopped_cleanly(versions: &Versions, version: &str) -> bool {
    let last_stop = versions.stops.iter().find(|stop| stop.version == version);
    last_stop.is_some_and(|stop| stop.age >= WITHDRAWN_AFTER)
        && versions.joins.iter().all(|join| join.version != version)
}

/// Returns the changes that keep the joins and stops few, however often schedulers restart. No judgement depends on a marker
/// that they remove.
pub(super) fn prune(versions: &Versions) -> Changes {
    let is_known = |version: &str| {
        is_running(versions, version) || versions.loads.iter().any(|load| load.version == version)
    };
    let mut changes = Changes::default();
    let mut has_newer_stop = BTreeSet::new();
    for stop in &versions.stops {
        if !is_known(&stop.version) || !has_newer_stop.insert(&stop.version) {
            changes.removed.push(stop.key.clone());
        }
    }
    let mut silent = BTreeMap::<_, Vec<_>>::new();
    for join in &versions.joins {
        if !is_known(&join.version) {
            changes.removed.push(join.key());
        } else if join.scheduler.is_some()
            && versions.heartbeats.iter().all(|it| it.scheduler != join.scheduler)
        {
            silent.entry(&join.version).or_default().push(join.key());
        }
    }
    for (version, keys) in silent {
        if keys.len() > MAX_SILENT_JOINS {
            changes.joins.push(Join::of_unknown(version));
            changes.removed.extend(keys);
        }
    }
    changes
}

/// Returns the joins that the store lacks: the scheduler's `own`, and one for each other version that a scheduler up to 0.1.5
/// runs. Such a scheduler records no stop, so its version must never count as withdrawn.
pub(super) fn missing_joins(versions: &Versions, own: Join) -> Vec<Join> {
    let unrecorded =
        versions.heartbeats.iter().filter(|it| it.scheduler.is_none() && it.version != own.version);
    let mut joins: BTreeSet<_> = unrecorded.map(|heartbeat| Join::of_unknown(&heartbeat.version)).collect();
    joins.insert(own);
    joins.into_iter().filter(|join| !versions.joins.contains(join)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::facts::crontabs::{Heartbeat, Stop};

    #[test]
    fn a_version_is_gone_if_it_is_replaced_or_all_its_schedulers_have_stopped() {
        // Each digit is a version. The loads are newest first, and the scheduler has version 2.
        for (situation, [loads, running, joined, stopped], expected) in [
            ("a deployment is complete", ["21", "2", "2", "1"], ["1", ""]),
            ("its old hosts were killed", ["21", "2", "21", ""], ["1", ""]),
            ("it is under way", ["21", "21", "21", "1"], ["", ""]),
            ("a rollback", ["232", "2", "2", ""], ["3", ""]),
            ("a rollback whose hosts have died", ["121", "2", "21", ""], ["", ""]),
            ("a canary has stopped", ["32", "2", "2", "3"], ["", "3"]),
            ("it was killed", ["32", "2", "23", ""], ["", ""]),
            ("one was killed and one has stopped", ["32", "2", "23", "3"], ["", ""]),
            ("one has stopped and one is just starting", ["32", "23", "2", "3"], ["", ""]),
            ("it has recorded nothing", ["32", "2", "2", ""], ["", ""]),
            ("the store has lost the scheduler's load", ["1", "2", "2", "1"], ["", ""]),
        ] {
            let load = |version: char| Load { version: version.into(), ..Load::default() };
            let heartbeat = |version: char| Heartbeat { version: version.into(), ..Heartbeat::default() };
            let stop =
                |version: char| Stop { key: String::new(), version: version.into(), age: WITHDRAWN_AFTER };
            let versions = Versions {
                loads: loads.chars().map(load).collect(),
                heartbeats: running.chars().map(heartbeat).collect(),
                joins: joined.chars().map(|version| Join::of_unknown(&version.to_string())).collect(),
                stops: stopped.chars().map(stop).collect(),
            };
            let judged = judge(&versions, "2", true);
            let digits = |loads: Vec<Load>| loads.into_iter().map(|load| load.version).collect::<String>();
            assert_eq!([judged.replaced, judged.withdrawn].map(digits), expected, "{situation}");
            assert!(judge(&versions, "2", false).withdrawn.is_empty(), "{situation}");
        }
    }
}
