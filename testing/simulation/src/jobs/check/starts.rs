//! Checks that a period starts no more often, and no sooner, than its options and the documented exceptions allow.

use super::{Call, Event, MAX_TAKEOVERS, PROMPT, Verdict, Work};
use crate::jobs::log::{Ending, Outage, Run};
use crate::jobs::plan::{Caller, Fault};

/// How long before the end of a lease the store must be back for the marker to be written in time, in milliseconds.
const MARKER_MARGIN: i64 = 1000;

type Start<'a> = (Call<'a>, &'a Run);

pub(super) fn check(work: &Work<'_>, verdict: &mut Verdict) {
    for (index, start) in work.runs.iter().enumerate() {
        let earlier = &work.runs[..index];
        let checked = check_repeat(work, earlier, *start)
            .and_then(|()| check_number(work, earlier, start.1))
            .and_then(|()| check_limits(work, earlier, *start, verdict));
        if let Err(rule) = checked {
            verdict.fail(start.0, start.1.from, rule);
        }
    }
}

fn is_success((_, run): &Start<'_>) -> bool {
    run.ending == Ending::Succeeded
}

fn check_repeat(work: &Work<'_>, earlier: &[Start<'_>], start: Start<'_>) -> Result<(), &'static str> {
    if work.line.is_marked_at_start && !earlier.is_empty() {
        return Err("a period that is marked at its start has started twice");
    }
    let mut successes = earlier.iter().filter(|start| is_success(start));
    if successes.all(|success| may_repeat(work, *success, start)) {
        Ok(())
    } else {
        Err("a period has started again after its success")
    }
}

/// Returns whether `docs/guarantees.md` allows a start after this success.
fn may_repeat(work: &Work<'_>, (call, success): Start<'_>, (next_call, _): Start<'_>) -> bool {
    // Follow the outages from the end of the work to the first time at which the marker could be written.
    let mut up_at = success.to;
    let mut is_for_all = true;
    let blocks = |outage: &Outage, time| outage.to > time && outage.hits(call.id, time, time + PROMPT);
    while let Some(outage) = work.log.outages.iter().find(|outage| blocks(outage, up_at)) {
        up_at = outage.to;
        is_for_all &= outage.only.is_none();
    }
    let was_down = up_at > success.to;
    let written_at = up_at + if was_down { MARKER_MARGIN } else { PROMPT };
    let has_died = call.process.time_of(Fault::Kill).is_some_and(|time| time <= written_at);
    // After a cancellation, the marker is retried only for the client's timeout.
    let has_stopped = call.process.time_of(Fault::Stop).is_some_and(|time| was_down && time <= written_at);
    // A standby that has seen the outage leaves time for a late marker, which is retried for one TTL.
    let has_seen_outage = is_for_all && next_call.process.called_at + work.plan.ttl / 2 < up_at;
    let is_awaited = work.line.standby > 0 && has_seen_outage;
    let deadline = if is_awaited { success.to + work.plan.ttl } else { success.lease_end };
    has_died || has_stopped || (was_down && written_at > deadline)
}

/// Checks the number that the work is told. An attempt that a fault ends before its work also takes a number.
fn check_number(work: &Work<'_>, earlier: &[Start<'_>], run: &Run) -> Result<(), &'static str> {
    let is_counted = work.line.standby > 0 || work.line.retries > 0;
    let least = if is_counted { earlier.last().map_or(1, |(_, last)| last.attempt + 1) } else { 1 };
    let may_skip = is_counted && work.calls.iter().any(|call| work.was_ever_disturbed(*call));
    // A later period removes the attempts of this one, and a repeat may count afresh.
    let is_forgotten = run.from >= work.maybe_superseded_at || earlier.last().is_some_and(is_success);
    if run.attempt == least || (may_skip && run.attempt > least) || is_forgotten {
        Ok(())
    } else {
        Err("the work was told the wrong attempt")
    }
}

/// Returns whether the limits apply to a start. They do not to the first try of a run without a standby, or of a
/// library's call that may have found the lock free.
fn is_bound(work: &Work<'_>, earlier: &[Start<'_>], call: Call<'_>) -> bool {
    let called_at = call.process.called_at;
    let has_run = earlier.iter().any(|(other, _)| other.id == call.id);
    let has_watched = earlier.iter().any(|(_, run)| run.to > called_at + PROMPT)
        && !work.was_cut_off(call, called_at, called_at + PROMPT);
    has_run || (work.line.standby > 0 && (call.process.firing.caller == Caller::Command || has_watched))
}

fn check_limits(
    work: &Work<'_>,
    earlier: &[Start<'_>],
    (call, run): Start<'_>,
    verdict: &mut Verdict,
) -> Result<(), &'static str> {
    let since_success = earlier.rsplit(is_success).next().unwrap_or_default();
    let judged = judge_limits(work, since_success, run);
    if is_bound(work, earlier, call) {
        return judged;
    }
    if judged.is_err() && work.line.standby > 0 {
        verdict.tally.add(Event::DirectRunBeyondLimits);
    }
    Ok(())
}

fn judge_limits(work: &Work<'_>, earlier: &[Start<'_>], run: &Run) -> Result<(), &'static str> {
    if run.from > work.superseded_at {
        return Err("a period has started after a later one");
    }
    let Some(last) = earlier.last() else { return Ok(()) };
    // A run that always tries, and is hit before its work, leaves an attempt that others may take over.
    let is_unbound =
        |call: &Call<'_>| work.line.standby == 0 || call.process.firing.caller != Caller::Command;
    if work
        .calls
        .iter()
        .any(|call| is_unbound(call) && call.process.claimed_at.is_some() && work.was_ever_disturbed(*call))
    {
        return Ok(());
    }
    // A failure that could not be stored looks like a death.
    let is_failure = |(call, run): &Start<'_>| {
        run.ending == Ending::Failed && !work.was_disturbed(*call, run.to, run.to + PROMPT)
    };
    let is_death = |(_, run): &Start<'_>| matches!(run.ending, Ending::Killed | Ending::Lost);
    let failures = earlier.iter().filter(|start| is_failure(start)).count();
    let deaths = earlier.iter().filter(|start| is_death(start)).count();
    let unstopped = earlier.iter().filter(|(_, run)| run.ending != Ending::Stopped).count();
    let retries = work.line.retries as usize;
    if is_failure(last) && failures > retries {
        Err("a period has started again with no retry left")
    } else if is_failure(last) && run.from < last.1.to + work.retry_delay(failures) {
        Err("a retry has started before its delay was over")
    } else if is_death(last) && deaths > MAX_TAKEOVERS {
        Err("a period was taken over after a third death")
    } else if unstopped > retries + MAX_TAKEOVERS && !work.calls.iter().any(is_unbound) {
        Err("a period has started more often than its retries and takeovers allow together")
    } else {
        Ok(())
    }
}
