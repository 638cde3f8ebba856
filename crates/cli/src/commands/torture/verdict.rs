//! The result of `torture` as text and JSON, with one check per guarantee.

use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Check, Code, Health};
use leasehold_history::{Report, Violation, check_history};
use leasehold_witness::fight::{Fight, Fought};
use leasehold_witness::handover::after_deaths;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::checks::{CheckResult, checks_text};
use crate::output::format::{self, millis, rough};
use crate::output::json::{self, V1, Version};

/// Minimum number of contended grants for a conclusive mutual exclusion check.
const ENOUGH: u64 = 20;
const WHAT_TO_DO: &str =
    "leasehold explain LH0212   lists what each store guarantees, and under which faults";

/// The result of the test.
#[derive(Debug)]
pub(super) struct Verdict {
    report: Report,
    kills: u32,
    freezes: u32,
    checks: Vec<Check>,
}

impl Verdict {
    pub(super) fn of(fought: &Fought, plan: &Fight) -> Self {
        let report = check_history(&fought.history);
        let latest = after_deaths(&fought.history).pop();
        let checks = checks(&report, latest, fought.orphans, plan);
        Self { report, kills: fought.kills, freezes: fought.freezes, checks }
    }

    pub(super) fn is_good(&self) -> bool {
        self.checks.iter().all(|check| check.health == Health::Ok)
    }

    pub(super) fn text(&self, store: &str, plan: &Fight) -> String {
        let Self { report, kills, freezes, checks } = self;
        let end = if self.is_good() {
            "passed: all guarantees held\n"
        } else {
            "not passed: a check failed or was inconclusive; see above\n"
        };
        format!(
            "{} · {} · ttl {} · seed {}\n{} processes acquired the lock {} times; {kills} were killed, \
             {freezes} frozen beyond their lease\n{}{end}",
            format::store(store),
            exact(plan.lasting),
            exact(plan.ttl),
            plan.seed,
            plan.processes,
            report.grants,
            checks_text(checks),
        )
    }

    pub(super) fn object(&self, store: &str, plan: &Fight) -> String {
        let Self { report, kills, freezes, checks } = self;
        json::line(&TortureOutput {
            v: V1,
            store,
            for_ms: millis(plan.lasting),
            ttl_ms: millis(plan.ttl),
            seed: plan.seed,
            processes: plan.processes,
            grants: report.grants,
            contended: report.contended,
            killed: *kills,
            frozen: *freezes,
            good: self.is_good(),
            checks: checks.iter().map(CheckResult::from).collect(),
        })
    }
}

/// The result of a torture test.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TortureOutput<'a> {
    v: Version,
    /// The store URL, without secrets.
    store: &'a str,
    /// The requested duration of the test.
    for_ms: u64,
    /// The TTL of each lease.
    ttl_ms: u64,
    /// The random seed. Pass it to `--seed` to repeat the same choices.
    seed: u64,
    /// The number of contending processes.
    #[schemars(range(min = 2))]
    processes: u32,
    /// How often the lock was acquired.
    grants: u64,
    /// The number of grants that were requested while another process held the lock.
    contended: u64,
    /// The number of processes that were killed.
    killed: u32,
    /// The number of processes that were stopped for longer than their lease.
    frozen: u32,
    /// Whether all checks passed.
    good: bool,
    checks: Vec<CheckResult>,
}

fn checks(report: &Report, latest: Option<Duration>, left: usize, plan: &Fight) -> Vec<Check> {
    let found = |is: fn(&Violation) -> bool| report.violations.iter().filter(move |found| is(found)).count();
    let overlaps = found(|found| matches!(found, Violation::Overlap { .. }));
    let tokens = found(|found| matches!(found, Violation::TokenTwice { .. } | Violation::TokenOrder { .. }));
    let others = report.violations.len() - overlaps - tokens;
    let broken = |name, says: String| Check::failed(name, Code::PROMISE, says, WHAT_TO_DO);
    let alone = match overlaps {
        0 if report.contended < ENOUGH => Check::unknown(
            "alone",
            format!("only {} leases were contended, too few to judge", report.contended),
            "run the test for longer with --for",
        ),
        0 => Check::ok("alone", format!("no overlapping holders in {} contended leases", report.contended)),
        times => broken("alone", format!("two holders overlapped {times} times")),
    };
    let tokens = match tokens {
        0 => Check::ok("tokens", format!("tokens always increased, {} compared", report.tokens_compared)),
        times => broken("tokens", format!("a token did not increase, {times} times")),
    };
    let line = match others {
        0 => Check::ok("line", format!("waiters were served in order, {} compared", report.turns_compared)),
        times => {
            broken("line", format!("{times} leases were granted out of order, twice, or after they ended"))
        }
    };
    let death = match latest {
        None => Check::unknown("death", "no holder was killed", "run the test for longer with --for"),
        Some(latest) if latest > plan.most_after_death() => {
            broken("death", format!("takeover from a killed holder was too slow: {}", rough(latest)))
        }
        Some(latest) => {
            Check::ok("death", format!("takeover from a killed holder took at most {}", rough(latest)))
        }
    };
    let left = match left {
        0 => Check::ok("left", "no holders or waiters remain"),
        left => broken("left", format!("{left} holders or waiters remain after all processes exited")),
    };
    vec![alone, tokens, line, death, left]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> Fight {
        let second = Duration::from_secs(1);
        Fight {
            name: "x".to_owned(),
            processes: 2,
            lasting: second,
            ttl: second,
            hold: second,
            rest: second,
            fair: false,
            disturbed: true,
            patient: true,
            calm: second,
            seed: 7,
        }
    }

    #[test]
    fn each_promise_that_is_broken_is_told_and_too_little_is_no_verdict() {
        let second = Duration::from_secs(1);
        let good = Report { contended: ENOUGH, ..Report::default() };
        let health = |report: &Report, latest, left| -> Vec<Health> {
            checks(report, latest, left, &plan()).iter().map(|check| check.health).collect()
        };
        assert_eq!(health(&good, Some(second), 0), [Health::Ok; 5]);
        let keys = [(1, 1), (2, 1)];
        let violations = vec![
            Violation::Overlap { key: keys[0], others: vec![keys[1]] },
            Violation::TokenOrder { keys },
            Violation::LineOrder { keys },
        ];
        let bad = Report { violations, ..good.clone() };
        assert_eq!(health(&bad, Some(second * 5), 1), [Health::Failed; 5]);
        let little = health(&Report::default(), None, 0);
        assert_eq!((little[0], little[3]), (Health::Unknown, Health::Unknown));
    }
}
