//! What the ending of a run writes, and how it is recorded.

#[cfg(test)]
mod tests;

use std::time::Duration;

use leasehold_core::{Error, Lost, LostReason};

use super::next::newest_attempt;
use crate::config::{OnFail, OnceAfter};
use crate::history::Outcome;
use crate::jobs::facts::attempts::StoredAttempt;
use crate::jobs::facts::read::Facts;
use crate::jobs::kind::RunKind;
use crate::jobs::outcome::{AttemptEnd, RunEnd, WorkResult};
use crate::jobs::settings::JobSettings;

/// What a run writes once its work has ended, before it releases its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FinalWrites {
    /// The ending of its attempt, if the job stores attempts.
    pub(crate) end: AttemptEnd,
    pub(crate) marker: MarkerChange,
    /// The cooldown that the release leaves. `None` leaves that of the lock.
    pub(crate) cooldown: Option<Duration>,
    /// Whether the lease has expired, or is about to. The store is then probably down, and nobody waits for the release.
    pub(crate) is_expiring: bool,
}

/// What becomes of the slot's marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarkerChange {
    Write,
    /// The marker from its start is removed, if it has one.
    Withdraw,
    Keep,
}

/// Decides what a run writes.
pub(crate) fn settle(run: &RunEnd, settings: &JobSettings) -> FinalWrites {
    let loss = run.lease.as_ref().err().map(|lost| lost.reason);
    let end = match (run.work, loss) {
        (_, Some(LostReason::Broken)) => AttemptEnd::Broken,
        (WorkResult::AtMost, _) | (_, Some(LostReason::HeldTooLong | LostReason::Released)) => {
            AttemptEnd::Failed
        }
        (WorkResult::Stopped, _) => AttemptEnd::Stopped,
        (WorkResult::StoppedForLoss | WorkResult::Killed | WorkResult::Abandoned, _) | (_, Some(_)) => {
            AttemptEnd::Lost
        }
        (WorkResult::Succeeded, None) => AttemptEnd::Succeeded,
        (WorkResult::Failed | WorkResult::Resigned, None) => AttemptEnd::Failed,
    };
    let is_done = run.work == WorkResult::Succeeded && (loss.is_none() || settings.kind == RunKind::Call);
    let marker = match run.work {
        _ if is_done && settings.marks_after(OnceAfter::Success) => MarkerChange::Write,
        // The work of a process that was killed may have begun, whatever is known of it.
        WorkResult::Killed => MarkerChange::Keep,
        _ if run.took.is_none() => MarkerChange::Withdraw,
        // The work has neither failed by itself nor reached its time limit, so it may well have had its effect.
        WorkResult::Succeeded | WorkResult::StoppedForLoss if loss != Some(LostReason::HeldTooLong) => {
            MarkerChange::Keep
        }
        _ if settings.on_fail == OnFail::Release => MarkerChange::Withdraw,
        _ => MarkerChange::Keep,
    };
    let cooldown = match run.took {
        None => Some(Duration::ZERO),
        Some(_) if settings.at_least.is_zero() => run.cooldown,
        Some(took) => run.cooldown.or(Some(settings.cooldown(took, end == AttemptEnd::Succeeded))),
    };
    let is_expiring = match loss {
        Some(reason) => reason == LostReason::Expired,
        None => run.work == WorkResult::StoppedForLoss,
    };
    FinalWrites { end, marker, cooldown, is_expiring }
}

/// Returns for how long the marker of a success is retried, if other writes are for `usual`.
///
/// A standby takes over a run without a marker, so the run tries for as long as it would stand by itself. A caller without
/// retries repeats its own request.
pub(crate) fn marker_retry_time(usual: Duration, settings: &JobSettings) -> Duration {
    if usual.is_zero() { usual } else { usual.max(settings.standby().unwrap_or_default()) }
}

/// Returns the loss that a failed release shows. A lease that has merely expired by then was valid during the work.
pub(crate) fn loss_at_release(error: &Error) -> Option<Lost> {
    let Error::Lost(lost) = error else { return None };
    let was_ended = matches!(lost.reason, LostReason::StoreForgot | LostReason::Broken);
    was_ended.then(|| lost.clone())
}

/// Returns the outcome to record, if any. `lost` may also have been found by the release.
///
/// Once a success `is_marked`, no run repeats it, so its record says so too.
pub(crate) fn outcome(run: &RunEnd, lost: Option<&Lost>, is_marked: bool) -> Option<Outcome> {
    let failed = if run.took.is_some() { Outcome::Failed } else { Outcome::NotStarted };
    Some(match run.work {
        WorkResult::Abandoned => return None,
        _ if run.is_stopped_before_work() => return None,
        WorkResult::AtMost => Outcome::AtMost,
        _ if lost.is_some_and(|lost| lost.reason == LostReason::HeldTooLong) => Outcome::AtMost,
        WorkResult::Succeeded if is_marked || lost.is_none() => Outcome::Ok,
        WorkResult::Succeeded | WorkResult::StoppedForLoss => Outcome::Lost,
        WorkResult::Resigned => Outcome::Resigned,
        WorkResult::Failed | WorkResult::Stopped | WorkResult::Killed => failed,
    })
}

/// Returns the attempt with this token, if its success may still be marked although its lease is gone.
///
/// A client of the service can report a success only once the store is back. If nobody has taken over by then, marking it
/// keeps a standby from repeating the work.
pub(crate) fn unclaimed_attempt(facts: &Facts, token: u64, settings: &JobSettings) -> Option<StoredAttempt> {
    let attempt =
        newest_attempt(facts).filter(|attempt| attempt.text.token == token && attempt.text.end.is_none())?;
    let is_in_time = settings.at_most.is_none_or(|limit| attempt.marker.age < limit);
    let is_unclaimed =
        facts.marker.is_none() && facts.lock.holder().is_none() && !facts.broken.contains(&token);
    (settings.standby().is_some() && is_in_time && is_unclaimed).then_some(attempt)
}
