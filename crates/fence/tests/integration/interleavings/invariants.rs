//! What must hold after any order.

use leasehold_core::{Code, Error};
use leasehold_fence::work::{Dialect, Failure, Stop};

use super::caller::{Outcome, Report, Role};
use super::scenario::{Ending, Scenario};
use crate::connection::{Connection, number};
use crate::kind::Kind;

/// A committed write.
#[derive(Debug)]
pub(super) struct Effect {
    /// `work`, or else `half` before a commit in the middle of the work, or `outer` before the call.
    part: String,
    token: u64,
    /// How many effects of the work its caller had read, under a lock.
    seen: u64,
}

/// Reads the effects of a key, in the order in which they were written.
pub(super) async fn effects(connection: &mut Connection, key: &str) -> Vec<Effect> {
    let columns = "part, CAST(token AS char(9)), CAST(seen AS char(9))";
    let rows = connection
        .query(&format!("SELECT {columns} FROM effect WHERE work = '{key}' ORDER BY id"), &[])
        .await;
    let effects = rows.unwrap().into_iter().map(|row| Effect {
        part: row[0].clone().unwrap(),
        token: number(row[1].as_deref()),
        seen: number(row[2].as_deref()),
    });
    effects.collect()
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err(otherwise) }
}

/// Returns the first invariant that is broken.
pub(super) fn check(
    scenario: Scenario,
    dialect: Dialect,
    reports: &[(Role, Report)],
    effects: &[Effect],
) -> Result<(), &'static str> {
    let has = |part, role: Role| effects.iter().any(|it| it.part == part && it.token == role.token());
    require(has("work", Role::Past) == scenario.has_past, "the earlier run has no effect")?;
    for (role, Report { outcome, has_committed_outer }) in reports {
        let has_worked = matches!(outcome, Outcome::Worked);
        require(has_worked || !has("work", *role), "work that has failed has an effect")?;
        require(!has_worked || has("work", *role), "work that has succeeded has no effect")?;
        require(!has_committed_outer || has("outer", *role), "the outer transaction has lost its own write")?;
        require(
            is_allowed(scenario, *role, outcome),
            "a caller has an outcome that its script does not explain",
        )?;
    }
    let works: Vec<_> = effects.iter().filter(|it| it.part == "work").collect();
    if scenario.kind.has_row() {
        let [work] = works[usize::from(scenario.has_past)..] else {
            return Err("the work must have exactly one effect");
        };
        let disagrees =
            |outcome: &Outcome| matches!(outcome, Outcome::Replayed(token) if *token != work.token);
        require(!reports.iter().any(|(_, report)| disagrees(&report.outcome)), "the results disagree")?;
    }
    if scenario.kind.has_fence() {
        let tokens = effects.iter().filter(|it| it.part != "outer").map(|it| it.token);
        require(tokens.is_sorted(), "the fence has let holders overlap: the stale one wrote last")?;
    }
    // MySQL's fence looks the same before and after the second commit of one holder, so a snapshot between them passes.
    let may_miss = dialect == Dialect::MySql && scenario.commits_halfway() && scenario.newer.is_joined;
    if scenario.kind == Kind::Lock && !may_miss {
        require(
            works.iter().zip(0..).all(|(it, before)| it.seen == before),
            "the fence has let holders overlap: one has missed an earlier write",
        )?;
    }
    Ok(())
}

/// Keeps the other invariants from holding only because every caller fails.
fn is_allowed(scenario: Scenario, role: Role, outcome: &Outcome) -> bool {
    let script = role.script(scenario);
    let is_split = script.ending.is_halfway();
    match outcome {
        Outcome::Worked => matches!(script.ending, Ending::Succeeds | Ending::CommitsHalfway),
        Outcome::Replayed(_) => scenario.kind.has_row(),
        Outcome::GaveUp => matches!(script.ending, Ending::Fails | Ending::Crashes | Ending::IsUndone),
        Outcome::Stopped(Stop::Refused(Error::Lost(_))) => script.ending == Ending::LosesLease,
        Outcome::Stopped(Stop::Refused(error)) => match error.code() {
            Code::STALE_TOKEN => role == Role::Older,
            Code::STALE_SNAPSHOT => script.is_joined,
            code => code == Code::DATABASE && is_split,
        },
        // Leasehold retries a conflict only in a transaction of its own, and before the work.
        Outcome::Stopped(Stop::Driver(failure)) if is_conflict(failure) => script.is_joined || is_split,
        Outcome::Stopped(Stop::Driver(failure)) => {
            script.is_joined && is_split && failure.message.to_lowercase().contains("savepoint")
        }
    }
}

pub(super) fn is_conflict(failure: &Failure) -> bool {
    matches!(failure.sqlstate.as_deref(), Some("40001" | "40P01")) || failure.number == 1020
}
