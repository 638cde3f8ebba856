//! Plans that are written out, so that no change of the draws loses their situations.

use std::collections::BTreeMap;

use super::rare::rollout;
use super::{LIMIT, Method, Plan, Rollout};
use crate::jobs::calendar::{EARLIEST_START, HOUR, MINUTE, SECOND, Schedule};
use crate::jobs::fleet::crontab::Line;
use crate::jobs::fleet::journal::Pause;
use crate::jobs::fleet::process::Stop;

/// Every line fires at this time.
const FIRING: i64 = EARLIEST_START + HOUR;
const SELDOM: Line = Line { work: MINUTE, ..Line::plain("task0", Schedule::Every(30)) };

impl Plan {
    /// Returns the plan with this name. The seed decides only the latencies, the other reads and the kind of store.
    #[must_use]
    pub fn of_situation(name: &str, seed: u64) -> Option<Self> {
        let base = Self {
            seed,
            hosts: 1,
            catch_up: 0,
            start: FIRING - 20 * SECOND,
            versions: vec![vec![SELDOM]],
            commented_out: BTreeMap::new(),
            empty_file: None,
            other_crontab: None,
            rollouts: Vec::new(),
            canary: None,
            pause: None,
            self_restarts: 0,
            reader_remembers: false,
            single_reads: Vec::new(),
        };
        match name {
            "reads-at-stop" => Some(reads_at_stop(base)),
            "stop-after-reload" => Some(stop_after_reload(base)),
            "stop-after-killed-firing" => Some(stop_after_killed_firing(base)),
            "return-after-edit" => Some(return_after_edit(base)),
            "edit-after-pause" => Some(edit_after_pause(base)),
            _ => None,
        }
    }
}

/// Reads fall between any two of the requests with which a stopped run ends.
fn reads_at_stop(base: Plan) -> Plan {
    let stop = FIRING + 10 * SECOND;
    let restart = Rollout { gap: 5 * SECOND, ..rollout(stop, 0, Method::StopThenStart) };
    Plan { rollouts: vec![restart], single_reads: (stop - 60..stop + 60).step_by(3).collect(), ..base }
}

/// Only version 1 has `task1`, and its scheduler stops before its first round has ended.
fn stop_after_reload(base: Plan) -> Plan {
    let reload = FIRING + 70 * SECOND;
    let rollouts = vec![
        rollout(reload, 1, Method::Reload),
        rollout(reload + 36, 0, Method::Recreate { downtime: 45 * SECOND }),
    ];
    let versions = vec![vec![SELDOM], vec![SELDOM, Line::plain("task1", Schedule::Every(30))]];
    Plan { versions, rollouts, single_reads: vec![reload + 2 * MINUTE], ..base }
}

/// A pause keeps anybody from taking over a killed run. The next firing is stopped, and the new version does not have it.
fn stop_after_killed_firing(base: Plan) -> Plan {
    let line = Line { schedule: Schedule::Every(2), overdue: LIMIT, ..SELDOM };
    let rollouts = vec![
        Rollout { stop: Stop::Kill, ..rollout(FIRING + 20 * SECOND, 0, Method::NewBeforeOld) },
        rollout(FIRING + 245 * SECOND, 1, Method::NewBeforeOld),
    ];
    Plan {
        versions: vec![vec![line], vec![Line { schedule: Schedule::Every(30), ..line }]],
        rollouts,
        pause: Some(Pause { job: line.job(), time: FIRING + SECOND..FIRING + 3 * MINUTE }),
        single_reads: vec![FIRING + 270 * SECOND],
        ..base
    }
}

/// A firing runs under a frequent schedule, which is edited. The line then retires, and returns once that marker has expired.
fn return_after_edit(base: Plan) -> Plan {
    let line = Line { work: SECOND, ..SELDOM };
    let rollouts = vec![
        rollout(FIRING + 10 * SECOND, 1, Method::Reload),
        rollout(FIRING + 40 * SECOND, 2, Method::Reload),
        rollout(FIRING + 5 * MINUTE, 1, Method::StopThenStart),
    ];
    let frequent = Line { schedule: Schedule::Every(1), ..line };
    let versions = vec![vec![frequent], vec![line], vec![Line::plain("task1", Schedule::Every(30))]];
    Plan { versions, rollouts, catch_up: HOUR, ..base }
}

/// A pause skips three firings of a frequent schedule. After it, an edit leaves only the first of them.
fn edit_after_pause(base: Plan) -> Plan {
    Plan {
        versions: vec![vec![Line { schedule: Schedule::Every(1), ..SELDOM }], vec![SELDOM]],
        rollouts: vec![rollout(FIRING + 150 * SECOND, 1, Method::Reload)],
        pause: Some(Pause { job: SELDOM.job(), time: FIRING - 10 * SECOND..FIRING + 135 * SECOND }),
        single_reads: vec![FIRING + 170 * SECOND],
        ..base
    }
}
