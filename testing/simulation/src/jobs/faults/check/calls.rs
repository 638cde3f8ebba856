//! Checks that what the library tells each caller is true.

use super::{Call, Work};
use crate::jobs::fleet::journal::{Ending, Outcome, Process, Run};
use crate::jobs::tally::{PROMPT, Verdict};

pub(super) fn check(work: &Work<'_>, verdict: &mut Verdict) {
    for call in &work.calls {
        if let Err(rule) = check_outcome(work, *call) {
            verdict.fail(*call, call.process.ended_at, &rule);
        }
    }
    for (call, run) in &work.runs {
        if let Err(rule) = check_run(work, *call, run) {
            verdict.fail(*call, run.from, &rule);
        }
    }
}

fn check_outcome(work: &Work<'_>, call: Call<'_>) -> Result<(), String> {
    let Process { started_at, ended_at, outcome, .. } = call.process;
    let wait = work.line.wait_on(call.firing.host);
    let last = work.last_run(call).map(|run| run.ending);
    match outcome {
        Outcome::Done if !is_done(work, *ended_at) && !is_overtaken(work, call) => {
            Err("a period was skipped as done, but had not run".to_owned())
        }
        Outcome::Held if !may_be_held(work, call) => {
            Err("a run was skipped as held, but nobody had the lock".to_owned())
        }
        Outcome::Held if *ended_at + PROMPT < started_at + work.line.standby.max(wait) => {
            Err("a run was skipped as held before its standby or wait was over".to_owned())
        }
        Outcome::Succeeded if last != Some(Ending::Succeeded) => {
            Err(format!("{last:?} was reported as a success"))
        }
        Outcome::Failed if last != Some(Ending::Failed) => Err(format!("{last:?} was reported as a failure")),
        Outcome::Error(error) if !work.was_cut_off(call, *started_at, *ended_at) && !follows_repeat(work) => {
            Err(format!("a call failed although the store was up: {error}"))
        }
        Outcome::Unexpected(what) => Err(what.clone()),
        Outcome::None
        | Outcome::Succeeded
        | Outcome::Failed
        | Outcome::Done
        | Outcome::Held
        | Outcome::GaveUp(_)
        | Outcome::Error(_) => Ok(()),
    }
}

/// Returns whether the work has succeeded twice, which the later run reports as an error.
fn follows_repeat(work: &Work<'_>) -> bool {
    work.runs.iter().filter(|(_, run)| run.ending == Ending::Succeeded).count() > 1
}

fn is_done(work: &Work<'_>, time: i64) -> bool {
    if !work.line.is_marked_at_start {
        return work.runs.iter().any(|(_, run)| run.ending == Ending::Succeeded && run.to <= time);
    }
    // The marker comes before the work, which a fault may then prevent.
    let may_have_marked =
        |call: &Call<'_>| call.process.claimed_at.is_some() && work.was_ever_disturbed(*call);
    !work.runs.is_empty() || work.calls.iter().any(may_have_marked)
}

/// Returns whether a host in another zone has done a later date, and began before this one was over. A job does not go back from that.
fn is_overtaken(work: &Work<'_>, call: Call<'_>) -> bool {
    let Work { plan, journal, .. } = work;
    journal.runs.iter().any(|run| {
        let firing = &plan.firings[run.process];
        let began = journal.processes[run.process].wall;
        run.ending == Ending::Succeeded
            && run.to <= call.process.ended_at
            && firing.line == call.firing.line
            && plan.hosts[firing.host].zone != plan.hosts[call.firing.host].zone
            && plan.period_at(firing, began).id > call.period.id
            && plan.period_at(call.firing, began).id <= call.period.id
    })
}

/// Returns whether another process may have had a lease during the call.
fn may_be_held(work: &Work<'_>, call: Call<'_>) -> bool {
    work.journal.processes.iter().enumerate().any(|(id, other)| {
        id != call.id
            && other.claimed_at.is_some_and(|time| time <= call.process.ended_at)
            && call.process.started_at <= other.ended_at + work.plan.ttl + 10 * PROMPT
    })
}

fn check_run(work: &Work<'_>, call: Call<'_>, run: &Run) -> Result<(), String> {
    if !work.line.has_keys && run.firing != call.period.start {
        return Err(format!("the work was told the period {}, not {}", run.firing, call.period.start));
    }
    let was_cut_off = work.was_cut_off(call, run.from - work.plan.ttl, run.to);
    if run.ending == Ending::Lost && !was_cut_off {
        return Err("the work was cancelled although the store was up".to_owned());
    }
    for (outcome, expected) in run.inner.iter().zip([Outcome::Succeeded, Outcome::Done]) {
        match outcome {
            _ if *outcome == expected => {}
            Outcome::Error(_) if was_cut_off => {}
            Outcome::Done => return Err("a nested job was skipped, but its enclosing run was not".to_owned()),
            _ => return Err(format!("a nested job returned {outcome:?} instead of {expected:?}")),
        }
    }
    Ok(())
}
