//! The result of `torture` as text and JSON, with one check per guarantee.

use std::time::Duration;

use leasehold::config::exact;
use leasehold::{Check, Code, Health};
use leasehold_history::{Report, Violation, check_history};
use leasehold_query::format::{self, humanize, millis};
use leasehold_query::json::{self, V1, Version};
use leasehold_witness::contention::{ContentionResult, ContentionTest};
use leasehold_witness::latency::takeovers;
use leasehold_witness::stalls::StallResult;
use schemars::JsonSchema;
use serde::Serialize;

use crate::output::checks::{CheckResult, format_checks};

/// Minimum number of contended grants for a conclusive mutual exclusion check.
const MIN_CONTENDED: u64 = 20;
const FIX: &str = "leasehold explain LH0212   lists what each store guarantees, and under which faults";

/// The result of the test.
#[derive(Debug)]
pub(super) struct Verdict {
    report: Report,
    kills: u32,
    freezes: u32,
    checks: Vec<Check>,
}

impl Verdict {
    pub(super) fn of(result: &ContentionResult, stalled: &StallResult, plan: &ContentionTest) -> Self {
        let mut report = check_history(&result.history);
        report.violations.extend(check_history(&stalled.history).violations);
        let slowest_takeover = takeovers(&result.history).pop();
        let mut checks = checks(&report, slowest_takeover, result.orphans, plan);
        checks.extend([delivery(&report, stalled), paths(stalled)]);
        Self { report, kills: result.kills, freezes: result.freezes, checks }
    }

    pub(super) fn passed(&self) -> bool {
        self.checks.iter().all(|check| check.health == Health::Ok)
    }

    pub(super) fn text(&self, store: &str, plan: &ContentionTest) -> String {
        let Self { report, kills, freezes, checks } = self;
        let end = if self.passed() {
            "passed: all tested guarantees held\n"
        } else {
            "not passed: a check failed or was inconclusive; see above\n"
        };
        format!(
            "{} · {} · ttl {} · seed {}\n{} processes acquired the lock {} times; {kills} were killed, \
             {freezes} frozen beyond their lease\n{}{end}",
            format::store(store),
            exact(plan.duration),
            exact(plan.ttl),
            plan.seed,
            plan.processes,
            report.grants,
            format_checks(checks),
        )
    }

    pub(super) fn to_json(&self, store: &str, plan: &ContentionTest) -> String {
        let Self { report, kills, freezes, checks } = self;
        json::line(&TortureOutput {
            v: V1,
            store,
            for_ms: millis(plan.duration),
            ttl_ms: millis(plan.ttl),
            seed: plan.seed,
            processes: plan.processes,
            grants: report.grants,
            contended: report.contended,
            killed: *kills,
            frozen: *freezes,
            good: self.passed(),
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

fn checks(
    report: &Report,
    slowest_takeover: Option<Duration>,
    leftovers: usize,
    plan: &ContentionTest,
) -> Vec<Check> {
    let found = |predicate: fn(&Violation) -> bool| {
        report.violations.iter().filter(move |found| predicate(found)).count()
    };
    let overlaps = found(|found| matches!(found, Violation::Overlap { .. }));
    let tokens = found(|found| matches!(found, Violation::TokenTwice { .. } | Violation::TokenOrder { .. }));
    let others = report.violations.len() - overlaps - tokens - delivered_lost(report);
    let violated = |name, message: String| Check::failed(name, Code::PROMISE, message, FIX);
    let exclusion = match overlaps {
        0 if report.contended < MIN_CONTENDED => Check::unknown(
            "alone",
            format!("only {} leases were contended, too few to judge", report.contended),
            "run the test for longer with --for",
        ),
        0 => Check::ok("alone", format!("no overlapping holders in {} contended leases", report.contended)),
        times => violated("alone", format!("two holders overlapped {times} times")),
    };
    let tokens = match tokens {
        0 => Check::ok("tokens", format!("tokens always increased, {} compared", report.tokens_compared)),
        times => violated("tokens", format!("a token did not increase, {times} times")),
    };
    let ordering = match others {
        0 if report.turns_compared == 0 => {
            Check::skipped("line", "not tested: no two waiters could be compared in this run")
        }
        0 => Check::ok("line", format!("waiters were served in order, {} compared", report.turns_compared)),
        times => {
            violated("line", format!("{times} leases were granted out of order, twice, or after they ended"))
        }
    };
    let takeover = match slowest_takeover {
        None => Check::unknown("death", "no holder was killed", "run the test for longer with --for"),
        Some(slowest_takeover) if slowest_takeover > plan.max_takeover_time() => violated(
            "death",
            format!("takeover from a killed holder was too slow: {}", humanize(slowest_takeover)),
        ),
        Some(slowest_takeover) => Check::ok(
            "death",
            format!("takeover from a killed holder took at most {}", humanize(slowest_takeover)),
        ),
    };
    let leftovers = match leftovers {
        0 => Check::ok("left", "no holders or waiters remain"),
        leftovers => {
            violated("left", format!("{leftovers} holders or waiters remain after all processes exited"))
        }
    };
    vec![exclusion, tokens, ordering, takeover, leftovers]
}

fn delivered_lost(report: &Report) -> usize {
    report.violations.iter().filter(|found| matches!(found, Violation::DeliveredLost { .. })).count()
}

fn delivery(report: &Report, stalled: &StallResult) -> Check {
    match (delivered_lost(report), stalled.stalls) {
        (0, 0) => Check::skipped("delivery", "not tested: no caller received a lease after a stall"),
        (0, stalls) => {
            Check::ok("delivery", format!("every lease was valid when received, {stalls} after a stall"))
        }
        (times, _) => Check::failed(
            "delivery",
            Code::PROMISE,
            format!("{times} leases were already lost when received"),
            FIX,
        ),
    }
}

/// A path that was not taken is no fault of the store: the run may be short, or the link slow.
fn paths(stalled: &StallResult) -> Check {
    let counts: Vec<_> = stalled.paths.iter().map(|(path, count)| format!("{count} {path}")).collect();
    if stalled.paths.iter().all(|(_, count)| *count > 0) {
        Check::ok("paths", format!("every acquire path was taken: {}", counts.join(", ")))
    } else {
        Check::skipped("paths", format!("not all tested in this run: {}", counts.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plan() -> ContentionTest {
        let second = Duration::from_secs(1);
        ContentionTest {
            name: "x".to_owned(),
            processes: 2,
            duration: second,
            ttl: second,
            max_hold: second,
            max_rest: second,
            fair: false,
            inject_faults: true,
            continue_after_errors: true,
            max_fault_interval: second,
            seed: 7,
        }
    }

    #[test]
    fn violations_fail_and_too_little_data_is_inconclusive() {
        let second = Duration::from_secs(1);
        let good = Report { contended: MIN_CONTENDED, ..Report::default() };
        let health = |report: &Report, slowest_takeover, leftovers| -> Vec<Health> {
            checks(report, slowest_takeover, leftovers, &plan()).iter().map(|check| check.health).collect()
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
        let inconclusive = health(&Report::default(), None, 0);
        assert_eq!((inconclusive[0], inconclusive[3]), (Health::Unknown, Health::Unknown));
    }

    #[test]
    fn lost_delivery_fails_and_an_untaken_path_is_skipped() {
        let mut stalled = StallResult::default();
        let report =
            Report { violations: vec![Violation::DeliveredLost { key: (1, 1) }], ..Report::default() };
        assert_eq!(delivery(&report, &stalled).health, Health::Failed);
        assert!(checks(&report, None, 0, &plan()).iter().all(|check| check.health != Health::Failed));
        stalled.paths.push(("queued", 3));
        assert!(!paths(&stalled).skipped);
        stalled.paths.push(("direct", 0));
        assert!(paths(&stalled).skipped);
    }

    #[test]
    fn order_is_skipped_if_no_waiters_were_compared() {
        let text = |report: &Report| format_checks(&checks(report, None, 0, &plan()));
        assert!(text(&Report::default()).contains("\nskip  order                not tested: "));
        assert!(text(&Report { turns_compared: 1, ..Report::default() }).contains("\nok    order "));
    }
}
