//! The states of a firing loop, and the transitions between them. A loop pursues one firing at a time: either those of a job's
//! schedule, or the one that a request of `leasehold trigger` has asked for.
//!
//! ```text
//! Idle -> Polling -> Sleeping -> Idle                    until a firing comes, or `forget` asks for one
//! Idle -> TakingUp -> Due -> StandingBy -> Trying -> Due      until the standby finds a reason to end
//!                            StandingBy -> BackingOff -> Due  after an outage, or a try that stored no attempt
//!                            StandingBy -> Reporting -> Idle  or, for a request, Concluding -> Ended
//! ```

#[cfg(test)]
mod tests;

use std::ops::Range;

use leasehold_core::Error;

use super::due::{Due, UncheckedTry};
use super::line::Line;
use super::placeholder;
use super::position::{OpenFiring, Position, TakenUp};
use super::step::{Action, Event, Report, TryResult, Warning, WatchResult};
use super::waits::{self, Backoff, Now, REGISTER_EVERY};
use crate::history::{Outcome, RecordText, SkipReason, micros};
use crate::jobs::decide::next::{GRACE, Next, Passed};
use crate::jobs::decide::observations::Grace;
use crate::jobs::facts::requests::RequestId;
use crate::jobs::facts::triggers::{Trigger, TriggerResult};
use crate::jobs::outcome::{GiveUp, Refusal};

/// One failed start may be an accident, such as a refused connection.
const FAILED_STARTS_TO_RECORD: u32 = 2;

/// What a loop is doing. `errors` counts the failed polls since it became idle, and `began` is a wall-clock time.
#[derive(Debug, Default)]
pub(crate) enum State {
    /// No firing is due, and no action is under way.
    #[default]
    Idle,
    /// It does what needs the store while no firing is due.
    Polling { began: u64, registers: bool, errors: u32 },
    /// It reports that a poll has failed.
    PollFailed { errors: u32 },
    /// It sleeps until the next poll or firing.
    Sleeping { errors: u32 },
    /// It has found a firing, and may register its schedule before it stands by.
    TakingUp { began: u64, open: Box<OpenFiring> },
    /// A firing is due, and no action is under way.
    Due(Box<Due>),
    /// It watches the other runs.
    StandingBy(Box<Due>),
    /// The firing is too late for the catch-up. It looks for a request that runs it anyway.
    Missing(Box<Due>),
    /// It logs or stores something about the firing.
    Reporting(Box<Due>, AfterReport),
    /// It delays its next look.
    BackingOff(Box<Due>),
    /// The store has failed before the standby could begin. It waits, and then begins again.
    AwaitingStore(Box<Due>),
    /// The caller has a try.
    Trying(Box<Due>),
    /// That try has had to wait, so the loop looks whether it is still worthwhile.
    Rechecking(Box<Due>),
    /// It claims a placeholder for that try.
    Claiming(Box<Due>),
    /// It no longer pursues its request, and looks how that has ended.
    Concluding(Box<Due>),
    /// It stores the result of its request.
    StoringResult(Box<Due>),
    /// Its request is finished, or its removed line has nothing more to start.
    Ended,
}

/// What follows a report.
#[derive(Debug, Clone, Copy)]
pub(crate) enum AfterReport {
    BackOff,
    AwaitStore,
    Leave,
}

/// What a loop keeps from one firing to the next. Unlike its [`Position`], it begins afresh at a reload.
#[derive(Debug, Default)]
pub(crate) struct Calendar {
    /// From the latest firing to the next, as last computed.
    window: Range<u64>,
    /// When the schedule was last registered.
    registered_at: Option<u64>,
}

impl Calendar {
    pub(crate) fn has_registered(&self) -> bool {
        self.registered_at.is_some()
    }
}

/// What a step uses besides the state.
#[derive(Debug)]
pub(crate) struct Context<'a> {
    pub(crate) line: &'a Line,
    pub(crate) calendar: &'a mut Calendar,
    /// All loops of a scheduler share it.
    pub(crate) position: &'a mut Position,
}

type Transition = (State, Action);

/// Takes what has happened, and returns the next state and what the loop must do in it.
pub(crate) fn step(state: State, event: Event, now: Now, context: &mut Context<'_>) -> Transition {
    match (state, event) {
        (state, Event::Resume) => resume(state, now, context),
        (State::Idle, Event::Triggered { trigger, window }) => take_up_request(trigger, window, now, context),

        (State::Idle, Event::Done) => take_up_or_poll(0, now, context),
        (State::Polling { began, registers, errors }, Event::Polled(Ok(requests))) => {
            if registers {
                context.calendar.registered_at = Some(began);
            }
            if context.position.reopen(requests, now) {
                return wake(errors, now, context);
            }
            (State::Sleeping { errors }, Action::Sleep(waits::while_idle(context.calendar.window.end, now)))
        }
        (State::Polling { errors, .. }, Event::Polled(Err(error))) => {
            (State::PollFailed { errors }, warn(Warning::Outage(error)))
        }
        (State::PollFailed { errors }, Event::Done) => {
            let backoff = Backoff::before_firing(errors, context.calendar.window.end, now);
            (State::Sleeping { errors: errors + 1 }, Action::BackOff { backoff, record: None })
        }
        (State::Polling { errors, .. }, Event::Overtaken) | (State::Sleeping { errors }, Event::Done) => {
            wake(errors, now, context)
        }
        (State::TakingUp { began, open }, Event::TakenUp { has_registered }) => {
            if has_registered {
                context.calendar.registered_at = Some(began);
            }
            begin_standby(Due::new(&context.line.job, context.calendar.window.clone(), *open, now), context)
        }

        (State::Due(due) | State::BackingOff(due), Event::Done) => pursue(due, now, context),
        (State::StandingBy(due), Event::Watched(watched)) => after_watch(due, *watched, now, context),
        (State::StandingBy(due), Event::Overtaken) => leave(due, context),
        (State::Missing(due), Event::Polled(requests)) => {
            miss(due, &requests.unwrap_or_default(), now, context)
        }
        (State::Reporting(due, next), Event::Done) => after_report(due, next, now, context),
        (State::AwaitingStore(due), Event::Done) if now.wall >= due.window.end => leave(due, context),
        (State::AwaitingStore(due), Event::Done) => stand_by_afresh(*due, now, context),

        (State::Trying(due), Event::Delayed) if due.is_last_try => (State::Trying(due), Action::Start),
        (State::Trying(due), Event::Delayed) => (State::Rechecking(due), Action::Look),
        (State::Rechecking(due), Event::Watched(watched)) => after_recheck(due, &watched, now),
        (State::Trying(due), Event::Launching { can_take_over }) => {
            match placeholder::ttl(&context.line.job, &due, now) {
                Some(ttl) if can_take_over => (State::Claiming(due), Action::ClaimPlaceholder { ttl }),
                Some(_) | None => (State::Trying(due), Action::Start),
            }
        }
        (State::Claiming(mut due), Event::Claimed { is_busy: true }) => {
            // It goes on as if it had seen the holder before.
            due.tries.has_tried = false;
            due.tries.unchecked = None;
            (State::Due(due), Action::Nothing)
        }
        // If the claim has failed, the try claims for itself, and reports what is wrong.
        (State::Claiming(due), Event::Claimed { is_busy: false }) => (State::Trying(due), Action::Start),
        (State::Trying(due), Event::TryEnded(result)) => after_try(due, result, now, context),

        (State::Concluding(due), Event::Watched(watched)) => conclude(due, *watched, context),
        (State::StoringResult(due), Event::Done) => close(*due, context),

        (state, event) => reject(state, &event),
    }
}

/// Handles an event that answers no action of the state. That is a bug in the loop, because no event may be ignored: an
/// abandoned action has no event, and is followed by `Resume`.
///
/// Tests fail here. A released scheduler keeps its state instead, so that its other firings still run.
fn reject(state: State, event: &Event) -> Transition {
    debug_assert!(false, "the state {state:?} does not expect {event:?}");
    (state, Action::Nothing)
}

/// Goes on after a try, or after an action was abandoned. A firing that is due stays due.
fn resume(state: State, now: Now, context: &mut Context<'_>) -> Transition {
    match state {
        State::Idle
        | State::Polling { .. }
        | State::PollFailed { .. }
        | State::Sleeping { .. }
        | State::TakingUp { .. } => take_up_or_poll(0, now, context),
        State::Due(due)
        | State::StandingBy(due)
        | State::Missing(due)
        | State::Reporting(due, _)
        | State::BackingOff(due)
        | State::AwaitingStore(due)
        | State::Trying(due)
        | State::Rechecking(due)
        | State::Claiming(due)
        | State::Concluding(due)
        | State::StoringResult(due) => pursue(due, now, context),
        State::Ended => (State::Ended, Action::End),
    }
}

fn warn(warning: Warning) -> Action {
    Action::Report(Box::new(Report { warning: Some(warning), ..Report::default() }))
}

fn wake(errors: u32, now: Now, context: &mut Context<'_>) -> Transition {
    if now.wall >= context.calendar.window.end {
        context.position.wake(now);
    }
    take_up_or_poll(errors, now, context)
}

/// Takes up the latest firing. If that has been dealt with, the loop is idle.
fn take_up_or_poll(errors: u32, now: Now, context: &mut Context<'_>) -> Transition {
    let job = &context.line.job;
    let Calendar { window, registered_at } = &mut *context.calendar;
    if !window.contains(&now.wall) {
        *window = job.firings.around(now.wall);
    }
    let is_removed = context.position.is_removed();
    let registers =
        !is_removed && registered_at.is_none_or(|at| now.wall.abs_diff(at) >= micros(REGISTER_EVERY));
    let Some(TakenUp { open, skipped_from }) = context.position.take_up(&job.firings, window.start, now)
    else {
        if is_removed {
            context.position.finish_leaving();
            return (State::Ended, Action::End);
        }
        let poll = Action::Poll { registers, window: window.clone() };
        return (State::Polling { began: now.wall, registers, errors }, poll);
    };
    let warning = skipped_from.map(|from| Warning::Delayed { from, to: window.start });
    // A job that is always due is never idle, so it registers here too. One without a standby must not wait for the store.
    let take_up = Action::TakeUp { warning, registers: registers && job.allows_standby() };
    (State::TakingUp { began: now.wall, open: Box::new(open) }, take_up)
}

fn take_up_request(trigger: Trigger, window: Range<u64>, now: Now, context: &Context<'_>) -> Transition {
    let trigger = Trigger { is_earlier: context.line.is_earlier(window.start, now), ..trigger };
    let open = OpenFiring { trigger: Some(trigger), ..OpenFiring::new(now) };
    begin_standby(Due::new(&context.line.job, window, open, now), context)
}

fn begin_standby(due: Box<Due>, context: &Context<'_>) -> Transition {
    let terms = Box::new(due.terms(&context.line.job, context.position));
    (State::Due(due), Action::BeginStandby(terms))
}

/// Begins a new standby for the same firing, which counts from now.
fn stand_by_afresh(due: Due, now: Now, context: &mut Context<'_>) -> Transition {
    let open = OpenFiring { since: now.boot, ..due.open };
    if open.trigger.is_none() {
        context.position.update(&open);
    }
    let mut afresh = Due::new(&context.line.job, due.window, open, now);
    afresh.tries = due.tries;
    begin_standby(afresh, context)
}

/// Stands by for a firing, unless no try is left. A job without a standby asks the store only about a late firing.
fn pursue(due: Box<Due>, now: Now, context: &mut Context<'_>) -> Transition {
    if due.tries.has_tried && (due.is_last_try || now.boot >= due.ends()) {
        if due.ends_early && due.is_last_try {
            // A scheduler that starts before the next firing must not stand by again.
            let report = Report { skip: Some(SkipReason::Busy), ..Report::default() };
            return report_and_leave(due, report);
        }
        return leave(due, context);
    }
    if !due.has_standby() && due.open.late.is_none() {
        return offer(due, 0, now, context);
    }
    let until = due.overtaken_at();
    (State::StandingBy(due), Action::Watch { until })
}

fn after_watch(due: Box<Due>, watched: WatchResult, now: Now, context: &mut Context<'_>) -> Transition {
    match watched.next {
        Ok(Next::Claim(_) | Next::Close(..) | Next::Wait(_)) => {
            offer_or_back_off(due, watched.newest_token, now, context)
        }
        Ok(Next::Skip(refusal)) => match report_of(&refusal, &due) {
            Some(report) => report_and_leave(due, report),
            None => leave(due, context),
        },
        Ok(Next::Pass { why: Passed::Settled }) => leave(due, context),
        Ok(Next::Pass { why: Passed::NotInForce }) => {
            let warning = Warning::NotInForce { at: due.window.start };
            (State::Reporting(due, AfterReport::Leave), warn(warning))
        }
        Ok(Next::Pass { why: Passed::Missed }) => {
            let at = due.window.start;
            (State::Missing(due), Action::FindRequests { at })
        }
        Err(error) => after_outage(due, error, watched.has_read, now, context),
    }
}

/// A try that has stored no attempt, as for a wrong option, would fail again at once. So the next one is delayed, and a
/// failure that repeats is recorded, since the try could not do that itself.
fn offer_or_back_off(
    mut due: Box<Due>,
    newest_token: u64,
    now: Now,
    context: &mut Context<'_>,
) -> Transition {
    let Some(fruitless) = due.tries.unchecked.take().filter(|last| last.token_before == newest_token) else {
        return offer(due, newest_token, now, context);
    };
    let Some(failure) = fruitless.failure else {
        if now.boot.since(fruitless.offered_at) < waits::delay_after(due.tries.setbacks) {
            return back_off(due, None, now);
        }
        // The delay has passed, as when the try has lost the lock to another run. A further one would hold up the takeover.
        due.tries.setbacks += 1;
        return offer(due, newest_token, now, context);
    };
    let mut record = None;
    due.tries.failed_starts += 1;
    if due.tries.failed_starts == FAILED_STARTS_TO_RECORD {
        record = Some(Box::new(RecordText { error: Some(failure), ..RecordText::ended(Outcome::Failed) }));
    }
    back_off(due, record, now)
}

fn offer(mut due: Box<Due>, newest_token: u64, now: Now, context: &mut Context<'_>) -> Transition {
    due.tries.has_tried = true;
    due.tries.unchecked =
        Some(UncheckedTry { token_before: newest_token, offered_at: now.boot, failure: None });
    if now.boot >= due.ends() {
        due.is_last_try = true;
    }
    let mut is_earlier = false;
    if let Some(trigger) = &due.open.trigger {
        is_earlier = context.line.is_earlier(due.window.start, now);
        if !due.has_standby() {
            // Its only try reports the result.
            context.position.finish_request(&trigger.id);
        }
    }
    let is_last = due.is_last_try;
    (State::Trying(due), Action::Offer { is_last, is_earlier })
}

fn back_off(mut due: Box<Due>, record: Option<Box<RecordText>>, now: Now) -> Transition {
    let backoff = Backoff::within_standby(due.tries.setbacks, due.ends(), now);
    due.tries.setbacks += 1;
    (State::BackingOff(due), Action::BackOff { backoff, record })
}

/// Decides what it means that the store has failed during a standby.
fn after_outage(
    due: Box<Due>,
    error: Error,
    has_read: bool,
    now: Now,
    context: &mut Context<'_>,
) -> Transition {
    let has_grace = context.position.grace(&context.line.job) == Grace::Always;
    let is_in_grace = has_grace && due.open.late.is_some_and(|late| late <= GRACE) && !due.is_reopened();
    if !due.has_standby() && is_in_grace {
        // The firing counts whatever the store says, and its try may run without the store.
        return offer(due, 0, now, context);
    }
    if due.is_reopened() || (due.open.late.is_some() && !has_read) {
        // The outage must not use up the standby of a scheduler that has yet to learn whether the firing counts.
        return (State::Reporting(due, AfterReport::AwaitStore), warn(Warning::Outage(error)));
    }
    if now.boot < due.ends() {
        return (State::Reporting(due, AfterReport::BackOff), warn(Warning::Outage(error)));
    }
    let warning = Warning::MayHaveMissed { at: due.window.start, error };
    (State::Reporting(due, AfterReport::Leave), warn(warning))
}

/// Returns what to report of a refusal, unless the work is done or has been reported. A skip is stored only for a reason
/// that the attempts do not show a later scheduler.
fn report_of(refusal: &Refusal, due: &Due) -> Option<Report> {
    let (warning, is_stored) = match refusal {
        Refusal::Done(_) | Refusal::Paused { is_done: true, .. } | Refusal::Postponed => return None,
        // No firing was skipped, and the last attempt has reported the result.
        Refusal::GaveUp(GiveUp::NoRetryLeft { .. }) if due.open.trigger.is_some() => return None,
        Refusal::Paused { is_done: false, .. } => (None, true),
        Refusal::GaveUp(GiveUp::BlockerBroken) => {
            (Some(Warning::BlockerBroken { at: due.window.start }), true)
        }
        Refusal::GaveUp(why @ GiveUp::Unverified) => (Some(Warning::GaveUp(*why)), true),
        Refusal::GaveUp(why @ GiveUp::OutOfTime) => (Some(Warning::GaveUp(*why)), due.ends_early),
        Refusal::GaveUp(
            why @ (GiveUp::NoRetryLeft { .. }
            | GiveUp::NoTakeoverLeft { .. }
            | GiveUp::Broken
            | GiveUp::Superseded
            | GiveUp::ClocksChanged),
        ) => (Some(Warning::GaveUp(*why)), false),
    };
    let skip = if is_stored { Some(refusal.reason()) } else { None };
    Some(Report { warning, skip, record: Some(RecordText::skipped(refusal.reason())) })
}

/// Reports a firing that only a longer catch-up would run. It stores no skip, which would keep that catch-up from running it.
fn miss(due: Box<Due>, requests: &[RequestId], now: Now, context: &mut Context<'_>) -> Transition {
    if !requests.is_empty() {
        // A request will run it in a moment.
        return leave(due, context);
    }
    let at = due.window.start;
    let late_ms = Some(now.wall.saturating_sub(at) / 1000);
    let record = RecordText { late_ms, ..RecordText::skipped(SkipReason::Missed) };
    report_and_leave(due, Report { warning: Some(Warning::Missed { at }), skip: None, record: Some(record) })
}

fn report_and_leave(due: Box<Due>, report: Report) -> Transition {
    (State::Reporting(due, AfterReport::Leave), Action::Report(Box::new(report)))
}

fn after_report(mut due: Box<Due>, next: AfterReport, now: Now, context: &mut Context<'_>) -> Transition {
    // After an outage, an unchanged store says nothing about the last try.
    due.tries.unchecked = None;
    match next {
        AfterReport::BackOff => back_off(due, None, now),
        AfterReport::AwaitStore => {
            let backoff = Backoff::before_firing(due.tries.setbacks, due.window.end, now);
            due.tries.setbacks += 1;
            (State::AwaitingStore(due), Action::BackOff { backoff, record: None })
        }
        AfterReport::Leave => leave(due, context),
    }
}

/// Decides whether a try that has waited for its turn still starts.
fn after_recheck(mut due: Box<Due>, watched: &WatchResult, now: Now) -> Transition {
    let is_worthwhile = matches!(watched.next, Ok(Next::Claim(_) | Next::Close(..)) | Err(_));
    // Once the standby is over, only the try can report what is in the way.
    if is_worthwhile || now.boot >= due.ends() {
        return (State::Trying(due), Action::Start);
    }
    due.tries.unchecked = None;
    (State::Due(due), Action::Nothing)
}

fn after_try(due: Box<Due>, result: TryResult, now: Now, context: &mut Context<'_>) -> Transition {
    match result {
        // The work is never repeated, even if it is not marked as done. The run of a request reports its result.
        TryResult::Succeeded => close(*due, context),
        TryResult::Exited { pid, code: 0 } => (State::Due(due), Action::TrustProcess(pid)),
        TryResult::Exited { pid: _, code } => {
            after_failure(due, format!("could not start: exit {code}"), now, context)
        }
        TryResult::Failed(reason) => after_failure(due, reason, now, context),
        TryResult::Unknown => (State::Due(due), Action::Nothing),
    }
}

/// Like any run that has failed, the scheduler stands by afresh, and leaves the next attempt to others for a while. The
/// `reason` is recorded only if the try turns out to have stored no attempt.
fn after_failure(mut due: Box<Due>, reason: String, now: Now, context: &mut Context<'_>) -> Transition {
    if !due.has_standby() {
        return (State::Due(due), Action::Nothing);
    }
    if let Some(last) = &mut due.tries.unchecked {
        last.failure = Some(reason);
    }
    due.open.has_failed = true;
    // The firing has been found to count.
    due.open.late = None;
    let has_time = now.wall < due.window.end;
    // The last try may have failed only because its lock is busy.
    if has_time && !due.is_last_try && due.tries.failed_starts < FAILED_STARTS_TO_RECORD {
        return stand_by_afresh(*due, now, context);
    }
    (State::Due(due), Action::Nothing)
}

/// Stops pursuing a firing. The sender of a request is waiting for a result, so its loop first looks for one.
fn leave(mut due: Box<Due>, context: &mut Context<'_>) -> Transition {
    if due.open.trigger.is_none() {
        return close(*due, context);
    }
    due.tries.unchecked = None;
    (State::Concluding(due), Action::Look)
}

/// Stores the result of a request, unless another scheduler may still pursue it.
fn conclude(due: Box<Due>, watched: WatchResult, context: &mut Context<'_>) -> Transition {
    let (Some(trigger), Ok(next)) = (&due.open.trigger, watched.next) else { return close(*due, context) };
    let failure = match next {
        Next::Skip(Refusal::Done(_) | Refusal::Paused { is_done: true, .. }) | Next::Pass { .. } => None,
        Next::Skip(Refusal::GaveUp(why)) if why != GiveUp::OutOfTime => Some(why.to_string()),
        // The scheduler of an attempt that fails stands by afresh.
        _ if watched.newest_token > 0 && !due.open.has_failed => return close(*due, context),
        Next::Skip(_) | Next::Claim(_) | Next::Close(..) | Next::Wait(_) => {
            Some("it could not start before its standby ended".to_owned())
        }
    };
    let id = trigger.id.clone();
    let result = TriggerResult { failure, ..TriggerResult::default() };
    (State::StoringResult(due), Action::StoreResult { id, result })
}

/// Notes that a firing has been dealt with.
fn close(due: Due, context: &mut Context<'_>) -> Transition {
    if let Some(trigger) = &due.open.trigger {
        context.position.finish_request(&trigger.id);
        return (State::Ended, Action::End);
    }
    context.position.close();
    (State::Idle, Action::Close(due.open.requests))
}
