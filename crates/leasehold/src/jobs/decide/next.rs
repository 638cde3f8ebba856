//! Run, wait or skip. Every run asks [`next`]: before it takes its lock, while it stands by, and again under its lease.

#[cfg(test)]
mod tests;

use std::time::Duration;

use leasehold_core::{BootTime, MAX_DURATION, Marker};

use super::limits::{self, START_ALLOWANCE};
use super::observations::{Grace, LateStart, Observations};
use crate::config::OnceAfter;
use crate::history::SkipReason;
use crate::jobs::facts::attempts::{AttemptText, Count, SkippedFiring, StoredAttempt};
use crate::jobs::facts::lock::LockState;
use crate::jobs::facts::read::Facts;
use crate::jobs::facts::statement::RunningWork;
use crate::jobs::outcome::{AttemptEnd, GiveUp, Refusal};
use crate::jobs::settings::{FirstTry, JobSettings, Recording};
use crate::jobs::state::Role;
use crate::markers::Relation;

/// A firing that a scheduler sees less late than this needs no catch-up; see [`Grace`].
pub(crate) const GRACE: Duration = Duration::from_secs(60);
/// The longest that a caller that has failed leaves the next attempt to others. It is less than [`START_ALLOWANCE`].
const MAX_YIELD: Duration = Duration::from_secs(60);
/// The longest interval between two looks of a standby.
const MAX_LOOK_INTERVAL: Duration = Duration::from_secs(45);
/// The same for a blocked caller that has failed. With their jitter, the two add up to less than [`MAX_YIELD`].
const MAX_FAILED_LOOK_INTERVAL: Duration = Duration::from_secs(4);
const PASS: Next = Next::Pass { why: Passed::Settled };

/// What a run does next.
#[derive(Debug, Clone)]
pub(crate) enum Next {
    /// It tries its lock. Under the lease, it starts the work as this attempt.
    Claim(Count),
    /// The newest attempt has left no ending, which is certain only under the lease. There, the run stores this ending for
    /// it, and asks again.
    Close(Box<StoredAttempt>, AttemptEnd),
    /// It stands by, and asks again at this time at the latest.
    Wait(BootTime),
    /// It does not start, and reports why.
    Skip(Refusal),
    /// A scheduler passes over a firing that it was not up for, or whose skip has been reported.
    Pass { why: Passed },
}

/// Why a scheduler passes over a firing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Passed {
    /// Nothing is expected of this scheduler.
    Settled,
    /// Only a longer catch-up would have run it.
    Missed,
    /// It is recent enough to run, but its plain line was not scheduled then.
    NotInForce,
}

/// Decides what a run does next. The `observations` include the `facts`.
pub(crate) fn next(
    facts: &Facts,
    observations: &Observations,
    settings: &JobSettings,
    role: Role,
    now: BootTime,
) -> Next {
    if matches!(facts.lock, LockState::Enclosing) {
        // The try reports that.
        return Next::Claim(Count::FIRST);
    }
    let situation = Situation::new(facts, observations, settings, role, now);
    let next =
        situation.if_done().or_else(|| situation.if_passed_over()).unwrap_or_else(|| situation.by_attempts());
    situation.with_pause(next)
}

/// Returns what a standby does while a holder that it knows still has the lock.
pub(crate) fn while_blocked(
    observations: &Observations,
    settings: &JobSettings,
    role: Role,
    now: BootTime,
) -> Next {
    Situation::new(&Facts::default(), observations, settings, role, now).wait_for_lock()
}

/// Returns until when a run stays although its lock is busy or the store is down. `None` if it ends at once.
///
/// A retry without a standby stays until its failure would raise an alert.
pub(crate) fn stays_until(
    observations: &Observations,
    settings: &JobSettings,
    role: Role,
    is_outage: bool,
) -> Option<BootTime> {
    if matches!(role, Role::Try { .. }) {
        return None;
    }
    if let Some(standby) = settings.standby() {
        return Some(observations.standby?.since.after(standby));
    }
    let previous = observations.previous.as_ref().filter(|_| is_outage)?;
    let delay = limits::delay_after(previous.text.count, previous.text.end?, &settings.recovery?).ok()?;
    Some(previous.ended_at.after(delay.max(settings.at_least)).after(START_ALLOWANCE))
}

/// Returns whether a run watches its lock before it tries it.
pub(crate) fn watches(observations: &Observations, settings: &JobSettings) -> bool {
    let repeats_request = settings.first_try == FirstTry::Never && settings.recovery.is_some();
    settings.standby().is_some() || observations.previous.is_some() || repeats_request
}

/// Returns the longest interval between two looks at a lock with this `ttl`, before its jitter.
///
/// A caller that has failed looks more often while it is blocked, because its wait for the others counts from its last look
/// that found it blocked. If all looked every 9 s, that look could come 9 s before the end of a pause, and another host's
/// 9 s after the end, when a wait of 15 s is over.
pub(crate) fn look_interval(observations: &Observations, ttl: Duration) -> Duration {
    if observations.has_failed && observations.was_blocked_at_last_read() {
        (ttl / 8).min(MAX_FAILED_LOOK_INTERVAL)
    } else {
        (ttl / 4).min(MAX_LOOK_INTERVAL)
    }
}

/// Returns whether a run that gives up must warn, because nothing else reports that its work is missing. The list of jobs
/// shows a failure until other work runs under the same name, and an operator who breaks an attempt knows of it.
pub(crate) fn warns_of(why: GiveUp, observations: &Observations, settings: &JobSettings, role: Role) -> bool {
    match why {
        _ if role == (Role::Try { is_last: false }) => false,
        GiveUp::NoRetryLeft { .. } => settings.recording != Recording::List || observations.has_newer_run,
        GiveUp::Broken => false,
        // The scheduler has logged its own failure, whose retry does not fit before the next firing.
        GiveUp::OutOfTime | GiveUp::Superseded if role.has_scheduler() && observations.has_failed => false,
        GiveUp::NoTakeoverLeft { .. }
        | GiveUp::BlockerBroken
        | GiveUp::Superseded
        | GiveUp::OutOfTime
        | GiveUp::Unverified
        | GiveUp::ClocksChanged => true,
    }
}

/// Returns the newest attempt at the slot of these facts, as its ending or else its start has it.
pub(crate) fn newest_attempt(facts: &Facts) -> Option<StoredAttempt> {
    let attempts = facts.attempts.iter().filter(|attempt| attempt.relation == Relation::Same);
    let rank = |it: &&StoredAttempt| (it.text.token, it.text.end.is_some(), !it.text.reaches_limit);
    let mut newest = attempts.clone().max_by_key(rank)?.clone();
    newest.text.reaches_limit =
        attempts.filter(|it| it.text.token == newest.text.token).any(|it| it.text.reaches_limit);
    Some(newest)
}

/// The newest attempt at the slot.
struct Latest {
    text: AttemptText,
    /// The time since its ending, or since its start if it has none.
    age: Duration,
    /// `None` if only the caller knows of that ending.
    stored: Option<StoredAttempt>,
}

/// All that a decision depends on.
struct Situation<'a> {
    facts: &'a Facts,
    observations: &'a Observations,
    settings: &'a JobSettings,
    role: Role,
    now: BootTime,
    /// The marker of an attempt that has succeeded since this run was requested.
    success: Option<Marker>,
    /// `None` also after an earlier success: its slot's marker has expired or was deleted, so the run starts afresh.
    latest: Option<Latest>,
}

impl<'a> Situation<'a> {
    fn new(
        facts: &'a Facts,
        observations: &'a Observations,
        settings: &'a JobSettings,
        role: Role,
        now: BootTime,
    ) -> Self {
        let stored = newest_attempt(facts).map(|stored| Latest {
            text: stored.text.clone(),
            age: stored.marker.age,
            stored: Some(stored),
        });
        let own = observations.previous.as_ref();
        let own =
            own.map(|own| Latest { text: own.text.clone(), age: now.since(own.ended_at), stored: None });
        let mut latest =
            stored.into_iter().chain(own).max_by_key(|it| (it.text.token, it.text.end.is_some()));
        let is_recent =
            |success: &Latest| observations.standby.is_some_and(|it| success.age <= it.since_firing(now));
        let success =
            latest.take_if(|latest| latest.text.end == Some(AttemptEnd::Succeeded)).filter(is_recent);
        let success = success.and_then(|success| success.stored).map(|stored| stored.marker);
        Self { facts, observations, settings, role, now, success, latest }
    }

    fn if_done(&self) -> Option<Next> {
        let marker = self.observations.marker.done(self.now).or_else(|| self.success.clone())?;
        Some(Next::Skip(Refusal::Done(marker)))
    }

    /// The rules that keep a restart, or a further scheduler, from changing what runs.
    fn if_passed_over(&self) -> Option<Next> {
        if self.role != Role::Scheduler {
            return None;
        }
        if self.has_succeeded_unmarked() || self.facts.skips.iter().any(|skip| self.obeys(skip)) {
            return Some(PASS);
        }
        // A removed line starts a firing that was due, but neither retries nor resumes it.
        if self.observations.is_leaving && self.latest.is_some() {
            return Some(PASS);
        }
        let late = self.observations.late_start?;
        if self.facts.is_superseded {
            return Some(PASS);
        }
        if self.latest.is_some() || self.observations.is_requested {
            return None;
        }
        self.if_too_late(late)
    }

    /// The rules for a firing that the scheduler was not up for, and that nobody has begun.
    fn if_too_late(&self, late: LateStart) -> Option<Next> {
        // Markers and attempts last for a few periods of the schedule that wrote them. If `0 * * * *` ran at 02:00 and was
        // rolled back to `0 2 * * *`, a scheduler that starts at 06:00 finds neither.
        if self.facts.has_started_before_edit {
            // That run may have begun during the first look. The second then finds its attempt.
            return Some(if self.observations.looks > 1 { PASS } else { Next::Wait(self.now) });
        }
        // Otherwise a move to the east would lose this period.
        if self.facts.is_due_in_former_zone {
            return None;
        }
        let has_grace = match late.grace {
            Grace::Always => true,
            Grace::IfInForce => self.facts.was_scheduled,
            Grace::Never => false,
        };
        if late.by <= GRACE && has_grace {
            return None;
        }
        if !self.facts.was_scheduled {
            let is_expected = late.grace == Grace::IfInForce && late.by <= GRACE.max(late.catch_up);
            return Some(if is_expected { Next::Pass { why: Passed::NotInForce } } else { PASS });
        }
        // The marker may have expired. A success may also seem older than the firing, if clocks differ.
        let may_have_run = match self.settings.recovery {
            Some(_) => newest_attempt(self.facts).is_some(),
            None => self.observations.marker.lifetime <= late.by,
        };
        if may_have_run {
            return Some(PASS);
        }
        // A firing that has had to wait for the previous run is on time, as it is for a scheduler that stays up.
        if late.by <= late.catch_up || self.observations.is_behind_run {
            return None;
        }
        // So soon after the firing, a scheduler that was up may be about to start it.
        Some(if late.by <= GRACE { PASS } else { Next::Pass { why: Passed::Missed } })
    }

    /// Returns whether the newest attempt is the scheduler's own, which has succeeded but could store nothing.
    fn has_succeeded_unmarked(&self) -> bool {
        let own = self.latest.as_ref().zip(self.observations.exited_well.as_ref());
        own.is_some_and(|(latest, process)| {
            latest.text.end.is_none() && latest.text.holder.starts_with(process)
        })
    }

    /// Returns whether a scheduler leaves a firing alone that it, or another, has skipped.
    fn obeys(&self, skip: &SkippedFiring) -> bool {
        let is_paused = skip.skipped == SkipReason::Paused;
        match &self.latest {
            _ if is_paused && self.observations.is_requested => false,
            None => is_paused || self.observations.late_start.is_some(),
            // Work that a deployment has stopped is always resumed.
            Some(Latest { text, .. }) if text.end == Some(AttemptEnd::Stopped) => false,
            // The scheduler of a run that has failed since then stands by afresh.
            Some(Latest { text, .. }) if text.end == Some(AttemptEnd::Failed) && !skip.after_end => false,
            Some(Latest { text, .. }) => {
                self.observations.late_start.is_some() && text.token <= skip.after_token
            }
        }
    }

    /// A pause skips a run. For a scheduler, it only delays work that has begun or that an operator has asked for.
    fn with_pause(&self, next: Next) -> Next {
        let Some((name, pause)) = self.facts.pause.clone().filter(|_| self.repeated().is_none()) else {
            return next;
        };
        let is_done = matches!(next, Next::Skip(Refusal::Done(_)));
        let skip = Next::Skip(Refusal::Paused { name, pause, is_done });
        if self.role != Role::Scheduler {
            return skip;
        }
        match next {
            Next::Pass { .. } => PASS,
            Next::Skip(_) => next,
            _ if self.observations.is_requested => Next::Wait(self.now.after(MAX_DURATION)),
            _ if self.has_begun() && self.now < self.ends() => Next::Wait(self.ends()),
            _ => skip,
        }
    }

    /// A holder that has only just got its lease may be about to store its attempt.
    fn has_begun(&self) -> bool {
        let is_starting = self.facts.lock.holder().is_some_and(|holder| holder.held < RunningWork::DELAY);
        self.latest.is_some() || self.facts.holders_work.map_or(is_starting, |work| work == Relation::Same)
    }

    fn by_attempts(&self) -> Next {
        let give_up = |why| Next::Skip(Refusal::GaveUp(why));
        let Some(recovery) = self.settings.recovery.filter(|_| !matches!(self.facts.lock, LockState::Unread))
        else {
            return if self.may_start_twice() {
                give_up(GiveUp::Unverified)
            } else {
                Next::Claim(Count::FIRST)
            };
        };
        if let Some(latest) = self.repeated() {
            return Next::Claim(latest.text.count);
        }
        let is_exempt = self.is_exempt();
        let is_first_look = self.observations.looks <= 1 && self.observations.late_marker_until.is_none();
        if self.facts.is_superseded && !self.observations.is_triggered && !(is_exempt && is_first_look) {
            return give_up(GiveUp::Superseded);
        }
        if self.is_being_done() {
            return self.wait_for_lock();
        }
        if let Some(next) = self.after_unreported_run() {
            return next;
        }
        let Some(latest) = &self.latest else { return self.when_free(Next::Claim(Count::FIRST), None) };
        let end = match (latest.text.end, &latest.stored) {
            _ if self.facts.broken.contains(&latest.text.token) => AttemptEnd::Broken,
            (Some(end), _) => end,
            (None, None) => AttemptEnd::Vanished,
            (None, Some(stored)) => {
                let end = if latest.text.reaches_limit { AttemptEnd::Failed } else { AttemptEnd::Vanished };
                return self.when_free(Next::Close(Box::new(stored.clone()), end), None);
            }
        };
        let claim = Next::Claim(limits::count_after(latest.text.count, end));
        match limits::delay_after(latest.text.count, end, &recovery) {
            _ if is_exempt => self.when_free(claim, None),
            Err(why) => give_up(why),
            Ok(delay) if latest.age < delay && self.outwaits_standby(end) => {
                Next::Wait(self.now.after(delay - latest.age))
            }
            Ok(delay) if latest.age < delay => self.wait_until_due(self.now.after(delay - latest.age)),
            Ok(delay) => self.when_free(claim, Some(self.now.before(latest.age - delay))),
        }
    }

    /// A scheduler gives up stopped work only for its next firing, and not at the end of the job's `standby`.
    fn outwaits_standby(&self, end: AttemptEnd) -> bool {
        end == AttemptEnd::Stopped && self.observations.ends_early && !self.facts.is_slot_over
    }

    /// Returns the run's own attempt, if the request that has started it is being repeated.
    fn repeated(&self) -> Option<&Latest> {
        self.latest.as_ref().filter(|latest| self.own_token() == Some(latest.text.token))
    }

    fn own_token(&self) -> Option<u64> {
        if let LockState::Own(token) = self.facts.lock { Some(token) } else { None }
    }

    /// A job that is marked at its start must not start if a marker may have come and gone during its wait.
    fn may_start_twice(&self) -> bool {
        self.own_token().is_some()
            && self.settings.marks_after(OnceAfter::Start)
            && self.settings.wait.is_some()
            && self.observations.marker.has_gap
    }

    /// Returns whether the run starts whatever attempts came before its request.
    fn is_exempt(&self) -> bool {
        let Observations { standby, previous, first_newest_token, newest_token, watched_holder, .. } =
            self.observations;
        let always_tries = match self.settings.first_try {
            FirstTry::Always => true,
            FirstTry::WithoutStandby => self.settings.standby().is_none(),
            FirstTry::Never => false,
        };
        let has_changed = *first_newest_token != Some(*newest_token) || watched_holder.is_some();
        always_tries
            && !self.role.has_scheduler()
            && previous.is_none()
            && !(standby.is_some() && has_changed)
    }

    /// A holder that does not say what it does counts as doing the same work.
    fn is_being_done(&self) -> bool {
        self.facts.lock.holder().is_some()
            && self.facts.holders_work.is_none_or(|work| work == Relation::Same)
    }

    /// The rules for a run whose ending is unknown: an attempt without one, or a holder that stored no attempt.
    fn after_unreported_run(&self) -> Option<Next> {
        let observations = self.observations;
        let uncounted = observations.watched_holder.filter(|token| *token > observations.newest_token);
        if uncounted.is_some_and(|token| self.facts.broken.contains(&token)) {
            return Some(Next::Skip(Refusal::GaveUp(GiveUp::BlockerBroken)));
        }
        if uncounted.is_some() && observations.marker.has_gap {
            return Some(Next::Skip(Refusal::GaveUp(GiveUp::Unverified)));
        }
        let marker_may_come =
            uncounted.is_some() || self.latest.as_ref().is_some_and(|it| it.text.end.is_none());
        let until = observations.late_marker_until.filter(|until| marker_may_come && self.now < *until)?;
        // The marker may come before the standby ends, even if the takeover cannot.
        Some(if self.now < self.ends() {
            Next::Wait(until.min(self.ends()))
        } else {
            self.wait_until_due(until)
        })
    }

    /// Returns when the standby ends. Without one, that has passed.
    fn ends(&self) -> BootTime {
        let since = self.observations.standby.map_or(self.now, |standby| standby.since);
        since.after(self.settings.standby().unwrap_or_default())
    }

    /// A retry without a standby waits for as long as it takes.
    fn wait_until_due(&self, due: BootTime) -> Next {
        let is_too_late =
            self.settings.standby().is_some() && due > self.ends() && self.own_token().is_none();
        if is_too_late { Next::Skip(Refusal::GaveUp(GiveUp::OutOfTime)) } else { Next::Wait(due) }
    }

    /// Returns `claim` once the lock is free, and others have had their chance. It has been `due` since that time.
    fn when_free(&self, claim: Next, due: Option<BootTime>) -> Next {
        if self.facts.lock.is_blocked() {
            return self.wait_for_lock();
        }
        self.yields_until(due).filter(|until| self.now < *until).map_or(claim, Next::Wait)
    }

    /// A caller that has failed may be on a broken host. It waits for longer than the others take to look, and for at most
    /// half of the time that it has left.
    fn yields_until(&self, due: Option<BootTime>) -> Option<BootTime> {
        let standby = self.observations.standby.filter(|_| self.observations.has_failed)?;
        let ready = due.max(self.observations.blocked_at).filter(|_| self.own_token().is_none())?;
        Some(ready.after((standby.ttl / 2).min(MAX_YIELD).min(self.ends().since(ready) / 2)))
    }

    /// Once the standby is over, the last try tells who is in the way. A retry without a standby waits only for what the
    /// attempt before it has left behind: its cooldown, or a lease that an outage has kept from being released.
    fn wait_for_lock(&self) -> Next {
        if self.now < self.ends() {
            return Next::Wait(self.ends());
        }
        let previous = self.observations.previous.as_ref().map(|previous| previous.text.token);
        match &self.facts.lock {
            _ if self.settings.standby().is_some() => Next::Claim(Count::FIRST),
            LockState::Cooldown(left) if self.latest.is_some() && !self.settings.at_least.is_zero() => {
                let is_own = *left <= self.settings.at_least + Duration::from_secs(1);
                if is_own { Next::Wait(self.now.after(*left)) } else { Next::Claim(Count::FIRST) }
            }
            LockState::Held(holder) if previous == Some(holder.token.get()) => {
                Next::Wait(self.now.after(holder.left.min(Duration::from_secs(1))))
            }
            _ => Next::Claim(Count::FIRST),
        }
    }
}
