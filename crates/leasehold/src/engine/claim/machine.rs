//! The phases of an acquire, and the transitions between them.

use std::time::Duration;

use leasehold_core::{BootTime, ClaimKind, Error, WAITER_TTL, fault};

use super::allowance::ClaimLatency;
use super::blocker::{Blocker, HOLDERLESS_DELAY, Holderless};
use super::grant::is_recent;
use super::id::{IdState, Record};
use super::link::{FailedRequest, Link};
use super::policy::{Kind, OnBusy, Outage, Policy, Timing};
use super::step::{Failure, Input, Step};
use crate::engine::options::{self, STORE_BACKOFF};

/// The interval for refreshing a queue entry: three times per waiter TTL, so that the entry survives one lost
/// request.
pub(crate) const REFRESH: Duration = WAITER_TTL.checked_div(3).unwrap();
/// A wait shorter than this counts as an immediate wake-up.
const NO_WAIT: Duration = Duration::from_millis(1);
/// Maximum consecutive immediate wake-ups before the machine backs off. A few are normal on a busy lock.
const MAX_IMMEDIATE_WAKEUPS: u32 = 16;
/// A step that ends this late means that the process was stopped or starved, which is not the store's fault.
pub(crate) const OVERSLEPT: Duration = Duration::from_millis(500);
/// How often a job checks on a holder that seems to be dead.
const STALE_DELAY: Duration = Duration::from_secs(1);

/// How far an acquire has come. The phase decides the next request.
///
/// A failure is no phase, because the next caller may [inherit](Machine::pass_to) the claim and go on from here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The claim is not in flight. It is sent next: at once, or after a wait, an inspection or a backoff.
    Pending,
    /// The claim is in flight, so the store may grant it at any moment.
    Claiming,
    /// The claim is granted, but not in full or too long ago. It is renewed before it is delivered.
    Confirming { ttl: Duration, renewals: u32 },
    /// Several ids in a row have ended, so the next one is sent only after a backoff.
    Restarting { not_before: BootTime },
    /// A lease has taken over the claim.
    Delivered,
}

/// When the current step began, and by when it should end.
#[derive(Debug, Clone, Copy, Default)]
struct StepTime {
    began: BootTime,
    due: Option<BootTime>,
}

/// What limits and paces the repeats of a claim.
#[derive(Debug, Clone, Copy, Default)]
struct Retries {
    /// The backoffs since the store last refused the claim.
    backoffs: u32,
    immediate_wakeups: u32,
    /// Since when each id has been spent or lost.
    spent_since: Option<BootTime>,
    holderless: Option<Holderless>,
    /// Whether a job goes on past its deadline, to take over from a holder that seems to be dead.
    awaits_takeover: bool,
}

/// The state of one acquire. It starts with [`Input::Time`], or with the response to a [first
/// attempt](Self::sent_fresh).
#[derive(Debug, Clone)]
pub struct Machine {
    policy: Policy,
    phase: Phase,
    step: StepTime,
    id: IdState,
    link: Link,
    retries: Retries,
    latency: ClaimLatency,
}

impl Machine {
    pub fn new(policy: Policy) -> Self {
        Self {
            policy,
            phase: Phase::Pending,
            step: StepTime::default(),
            id: IdState::UNSENT,
            link: Link::default(),
            retries: Retries::default(),
            latency: ClaimLatency::default(),
        }
    }

    /// Records that the claim was sent as a fresh claim, in a batch or on a direct connection.
    pub fn sent_fresh(&mut self, sent: BootTime, timeout: Duration) {
        self.sent_ordinary(sent, timeout);
        self.id.record = Record::Fresh;
    }

    /// Records that the claim was sent as an ordinary claim, in a combined request.
    pub(crate) fn sent_ordinary(&mut self, sent: BootTime, timeout: Duration) {
        self.phase = Phase::Claiming;
        self.id = IdState::UNSENT;
        self.step = StepTime { began: sent, due: Some(sent.after(timeout)) };
    }

    /// Abandons the current step, and keeps the claim for a caller that has waited `since`. The next input is
    /// [`Input::Time`].
    pub fn pass_to(&mut self, policy: Policy, since: BootTime) {
        self.policy = policy;
        self.step.due = None;
        self.link.count_from(since);
    }

    /// Returns whether the claim must be released if the acquire ends now without a delivery.
    pub fn must_withdraw(&self) -> bool {
        let may_be_left = match self.phase {
            Phase::Claiming | Phase::Confirming { .. } => true,
            Phase::Pending | Phase::Restarting { .. } => self.id.is_listed || self.id.is_uncertain,
            Phase::Delivered => false,
        };
        may_be_left && self.policy.kind.owns_claim()
    }

    /// Records that a lease has taken over the claim.
    pub fn delivered(&mut self) {
        self.phase = Phase::Delivered;
    }

    /// Returns the failures since the last success.
    pub(crate) fn outage(&self) -> Option<&Outage> {
        self.link.outage()
    }

    /// Takes the result of the last step, and returns the next step.
    pub fn advance(&mut self, input: Input, now: BootTime, timing: &Timing) -> Step {
        let is_late =
            self.step.due.is_some_and(|due| now.since(due) > timing.extra.saturating_add(OVERSLEPT));
        let was_stopped = is_late || timing.resumed_at > Some(self.step.began);
        let is_in_time = !was_stopped && self.step.due > Some(now);
        let has_restarted = was_stopped && self.link.on_stopped(matches!(input, Input::Failed(_)));
        if self.phase == Phase::Claiming {
            if matches!(input, Input::Time) && self.step.due.is_some() && !was_stopped {
                self.link.on_abandoned(self.step.began);
            }
            self.on_claim_result(&input, now);
            self.phase = Phase::Pending;
        }
        let step = match input {
            Input::Time => self.request(now, timing),
            Input::Changed => self.on_changed(now, timing),
            Input::WatchFailed => self.back_off(now, None),
            Input::Granted { ttl, is_full } => self.on_granted(ttl, is_full, now, timing),
            Input::Busy => self.on_busy(now, timing),
            Input::Stale(left) => self.on_stale(left, now, timing),
            Input::Spent => self.start_over(Failure::Busy, now, timing),
            Input::Renewed { ttl } => self.on_renewed(ttl, now, timing),
            Input::Lost => self.start_over(Failure::TooSlow, now, timing),
            Input::Inspected(blocker) => self.on_inspected(blocker, now),
            Input::Failed(_) if has_restarted => self.request(now, timing),
            // The first request after a stop often finds its connection closed or its session expired.
            Input::Failed(_) if is_in_time && self.link.take_stop() => self.request(now, timing),
            Input::Failed(error) => self.on_failed(error, now, timing),
        };
        self.step.began = now;
        self.step.due = match step {
            Step::Send { timeout, .. } | Step::Confirm { timeout } | Step::Inspect { timeout } => {
                Some(now.after(timeout))
            }
            Step::Wait { until } | Step::BackOff { until } => Some(until.max(now)),
            Step::NewId { .. } | Step::Deliver { .. } | Step::Fail(_) => None,
        };
        step
    }

    /// Records what the result of sending the claim says about its id.
    fn on_claim_result(&mut self, input: &Input, now: BootTime) {
        match input {
            Input::Granted { .. } => self.id.on_granted(),
            Input::Busy => self.id.on_refused(self.policy.on_busy == OnBusy::Wait),
            // Such a store has no queue. A withdrawal would be a write, which makes the dead holder's lock look newer.
            Input::Stale(_) => self.id.on_refused(false),
            // The other claims of a set may have been granted before.
            Input::Spent if self.policy.kind == Kind::Set => {}
            Input::Spent => self.id = IdState::UNSENT,
            Input::Failed(error) if !error.outcome_unknown() => self.id.on_rejected(),
            _ => self.id.is_uncertain = true,
        }
        if matches!(input, Input::Granted { .. } | Input::Busy | Input::Stale(_) | Input::Spent) {
            self.latency.record(now.since(self.step.began));
        }
    }

    /// Returns the next request: the claim, or the renewal of its grant.
    fn request(&mut self, now: BootTime, timing: &Timing) -> Step {
        let left = self.gives_up_at(now, timing).map_or(timing.timeout, |end| end.since(now));
        let limited = |time: Duration| time.max(timing.shortest).min(timing.timeout);
        match self.phase {
            Phase::Pending | Phase::Claiming => self.send(limited(left)),
            // Leave time for a second try before the grant ends.
            Phase::Confirming { ttl, .. }
                if !self.link.renewals_fail() && !fault!("short_grant_forgotten") =>
            {
                Step::Confirm { timeout: limited(left.min(ttl / 2)) }
            }
            Phase::Confirming { .. } => Step::Confirm { timeout: limited(left) },
            Phase::Restarting { not_before } => {
                self.phase = Phase::Pending;
                Step::BackOff { until: not_before }
            }
            Phase::Delivered => Step::Fail(Failure::Ended),
        }
    }

    fn send(&mut self, timeout: Duration) -> Step {
        self.phase = Phase::Claiming;
        let persist = self.id.record != Record::Kept;
        if persist {
            self.id.record = Record::Missing;
        }
        let may_queue = self.policy.on_busy == OnBusy::Wait && self.policy.kind != Kind::Conversion;
        let allowance = self.latency.allowance().filter(|_| may_queue);
        let kind = allowance.map_or(ClaimKind::Ordinary, ClaimKind::SlowLink);
        Step::Send { persist, kind, timeout }
    }

    /// Returns when the acquire ends if no request succeeds from now on.
    fn gives_up_at(&self, now: BootTime, timing: &Timing) -> Option<BootTime> {
        let silent_since = self.link.silent_since().unwrap_or(now);
        let wait_ends = self.policy.deadline.map(|deadline| timing.wait_ends(deadline, silent_since));
        let times_out = match self.outage() {
            // On a slow link, the timeout may not even cover the first attempt.
            Some(outage) => self.policy.gives_up_at(outage, timing.timeout.saturating_add(timing.extra)),
            None => Some(silent_since.after(timing.timeout)),
        };
        wait_ends.into_iter().chain(times_out).min()
    }

    fn on_success(&mut self) {
        self.link = Link::default();
        self.policy.has_reached = true;
    }

    fn on_granted(&mut self, ttl: Duration, is_full: bool, now: BootTime, timing: &Timing) -> Step {
        if !self.link.renewals_fail() {
            self.on_success();
        }
        if self.policy.kind == Kind::Repeat && now >= options::valid_until(self.step.began, ttl) {
            return Step::Fail(Failure::Ended);
        }
        let is_final = is_full || self.policy.kind == Kind::SharedId;
        if matches!(self.policy.kind, Kind::Repeat | Kind::Conversion)
            || is_final && is_recent(ttl, self.sent(now), now)
        {
            return self.deliver(now);
        }
        // A successful renewal proves that the grant still held, even if its time has run out by this host's clock.
        self.phase = Phase::Confirming { ttl, renewals: 0 };
        self.request(now, timing)
    }

    fn on_renewed(&mut self, ttl: Duration, now: BootTime, timing: &Timing) -> Step {
        self.on_success();
        let renewals = self.renewals() + 1;
        self.phase = Phase::Confirming { ttl, renewals };
        let sent = self.sent(now);
        if renewals == 1 && !is_recent(ttl, sent, now) {
            // The process may have been stopped. If the next response is late too, the link is that slow.
            self.request(now, timing)
        } else if now < options::valid_until(sent, ttl) {
            self.deliver(now)
        } else {
            self.start_over(Failure::TooSlow, now, timing)
        }
    }

    /// Returns when the last request was sent. Validity counts from then, however late the response is.
    fn sent(&self, now: BootTime) -> BootTime {
        if fault!("validity_from_reply") { now } else { self.step.began }
    }

    fn renewals(&self) -> u32 {
        if let Phase::Confirming { renewals, .. } = self.phase { renewals } else { 0 }
    }

    fn deliver(&self, now: BootTime) -> Step {
        Step::Deliver { sent: self.sent(now), renewals: self.renewals(), record: self.id.record }
    }

    fn on_busy(&mut self, now: BootTime, timing: &Timing) -> Step {
        self.on_success();
        self.retries.backoffs = 0;
        self.retries.spent_since = None;
        self.retries.awaits_takeover = false;
        match self.policy.on_busy {
            OnBusy::FailIfHeld => Step::Inspect { timeout: timing.attempt },
            // The entry's lifetime may have started as soon as the claim was sent.
            OnBusy::Wait if !self.is_past_deadline(now) => {
                Step::Wait { until: self.by_deadline(self.step.began.after(options::jitter(REFRESH)), now) }
            }
            OnBusy::Wait | OnBusy::Fail => Step::Fail(Failure::Busy),
        }
    }

    /// A job waits until the holder has renewed or its lease has ended. Otherwise no run after a crash would ever watch
    /// for long enough.
    fn on_stale(&mut self, left: Duration, now: BootTime, timing: &Timing) -> Step {
        let step = self.on_busy(now, timing);
        self.retries.awaits_takeover = self.policy.is_job && !matches!(step, Step::Wait { .. });
        if self.retries.awaits_takeover {
            Step::BackOff { until: now.after(left.min(STALE_DELAY)) }
        } else {
            step
        }
    }

    fn on_changed(&mut self, now: BootTime, timing: &Timing) -> Step {
        let is_immediate = now.since(self.step.began) < NO_WAIT;
        self.retries.immediate_wakeups =
            if is_immediate { self.retries.immediate_wakeups.saturating_add(1) } else { 0 };
        // Do not spin on a store that always reports a change.
        if self.retries.immediate_wakeups > MAX_IMMEDIATE_WAKEUPS {
            return self.back_off(now, None);
        }
        let mut step = self.request(now, timing);
        // Only this claim gets the full TTL. A shared id stays short, because nobody may be left to release it.
        if let Step::Send { kind: kind @ ClaimKind::Ordinary, .. } = &mut step
            && self.policy.kind == Kind::Single
        {
            *kind = ClaimKind::Woken;
        }
        step
    }

    fn on_inspected(&mut self, blocker: Blocker, now: BootTime) -> Step {
        if blocker == Blocker::Holder {
            return Step::Fail(Failure::Busy);
        }
        let holderless = self.retries.holderless.get_or_insert(Holderless::new(now));
        if blocker == Blocker::Waiters {
            holderless.on_waiter(now);
        }
        if holderless.has_timed_out(now) {
            return Step::Fail(Failure::NoHolder(holderless.duration(now)));
        }
        Step::BackOff { until: now.after(HOLDERLESS_DELAY) }
    }

    /// Continues under a new id. That is no success: an outage goes on, and a repeat backs off.
    fn start_over(&mut self, failure: Failure, now: BootTime, timing: &Timing) -> Step {
        if !self.policy.kind.can_change_id() {
            return Step::Fail(Failure::Ended);
        }
        let mut next = Phase::Pending;
        if let Some(since) = self.retries.spent_since {
            let ends = match self.policy.deadline {
                Some(deadline) => Some(timing.wait_ends(deadline, since)),
                None => (self.policy.on_busy != OnBusy::Wait).then(|| since.after(timing.timeout)),
            };
            if ends.is_some_and(|ends| now >= ends) {
                return Step::Fail(
                    self.outage().map_or(failure, |outage| Failure::Store(outage.error.clone())),
                );
            }
            let ends = self.gives_up_at(now, timing).filter(|ends| *ends > now).into_iter().chain(ends).min();
            next = Phase::Restarting { not_before: self.next_retry(now, ends) };
        }
        self.retries.spent_since.get_or_insert(now);
        let withdraw = self.must_withdraw();
        self.id = IdState::UNSENT;
        self.phase = next;
        Step::NewId { withdraw }
    }

    /// Backs off or gives up. The retry uses the same id, because the claim may have been granted.
    fn on_failed(&mut self, error: Error, now: BootTime, timing: &Timing) -> Step {
        // A proxy may ban a waiter after an unrecognized error. However long that lasts, it must not lead to the fallback.
        let error = match self.outage() {
            Some(Outage { error: earlier, .. })
                if self.policy.has_fallback
                    && self.policy.is_waiting()
                    && earlier.is_unrecognized()
                    && !error.is_unrecognized()
                    && error.may_be_outage() =>
            {
                earlier.clone()
            }
            Some(_) | None => error,
        };
        let has_timed_out = self.step.due.is_some_and(|due| now >= due);
        let is_first = self.outage().is_none();
        let is_renewal = matches!(self.phase, Phase::Confirming { .. });
        // A store that has kept answering other requests is behind with its work, not unreachable.
        self.policy.has_reached |=
            has_timed_out && timing.last_response > Some(now.before(timing.attempt).max(self.step.began));
        let request = FailedRequest {
            error,
            sent: self.step.began,
            has_timed_out,
            is_claim_uncertain: self.id.is_uncertain,
            is_renewal,
        };
        let error = self.link.on_failed(request, now);
        let ends = self.gives_up_at(now, timing);
        let was_last = self.is_past_deadline(self.step.began) && !is_renewal && !self.retries.awaits_takeover;
        if was_last || ends.is_some_and(|ends| now >= ends) {
            let is_silent = is_first && has_timed_out && self.is_past_deadline(now);
            return Step::Fail(if is_silent { Failure::Unanswered(error) } else { Failure::Store(error) });
        }
        if fault!("retry_with_new_id") {
            self.phase = Phase::Restarting { not_before: self.next_retry(now, ends) };
            return Step::NewId { withdraw: false };
        }
        self.back_off(now, ends)
    }

    fn back_off(&mut self, now: BootTime, ends: Option<BootTime>) -> Step {
        Step::BackOff { until: self.next_retry(now, ends) }
    }

    /// Returns the time of the next retry. The last one is made when the acquire `ends`, not a whole delay later.
    fn next_retry(&mut self, now: BootTime, ends: Option<BootTime>) -> BootTime {
        let next = now.after(STORE_BACKOFF.delay(self.retries.backoffs));
        self.retries.backoffs = self.retries.backoffs.saturating_add(1);
        self.by_deadline(ends.map_or(next, |ends| ends.min(next)), now)
    }

    /// Returns `time`, or the deadline if that is yet to come and earlier.
    fn by_deadline(&self, time: BootTime, now: BootTime) -> BootTime {
        self.policy.deadline.filter(|deadline| *deadline > now).map_or(time, |deadline| deadline.min(time))
    }

    fn is_past_deadline(&self, time: BootTime) -> bool {
        self.policy.deadline.is_some_and(|deadline| time >= deadline)
    }
}
