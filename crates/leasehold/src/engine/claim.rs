//! The claim state machine: every rule of acquiring, without I/O or a clock.
//!
//! [`Machine::advance`] takes the result of the last step and the time, and returns the next step. Only the machine knows
//! whether the store may have the claim. `docs/design/engine.md` has the diagram.

mod allowance;
pub(crate) mod policy;

use std::time::Duration;

use leasehold_core::store_support::ClaimKind;
use leasehold_core::{BootTime, Entry, Error, Snapshot, StoreError, WAITER_TTL, fault};

use self::allowance::ClaimLatency;
use self::policy::{Kind, OnBusy, Outage, Policy, Timing};
use crate::engine::options::{self, STORE_BACKOFF};

/// The interval for refreshing a queue entry: three times per waiter TTL, so that the entry survives one lost
/// request.
pub(crate) const REFRESH: Duration = WAITER_TTL.checked_div(3).unwrap();
/// A wait shorter than this counts as an immediate wake-up.
const NO_WAIT: Duration = Duration::from_millis(1);
/// Maximum consecutive immediate wake-ups before the machine backs off. A few are normal on a busy lock.
const MAX_IMMEDIATE_WAKEUPS: u32 = 16;
/// A step that ends this late means that the process was stopped or starved, which is not the store's fault.
const OVERSLEPT: Duration = Duration::from_millis(500);
/// How long a job retries a lock that has no confirmed holder. A dead waiter usually blocks it for 2 s, but for up to
/// 40 s with the allowance of a slow link, or in a ZooKeeper session.
const HOLDERLESS_LIMIT: Duration = Duration::from_secs(60);
/// How long it retries while the store shows no waiter either.
const UNEXPLAINED_LIMIT: Duration = Duration::from_secs(5);
/// The delay between those retries.
const HOLDERLESS_DELAY: Duration = Duration::from_millis(100);
/// How often a job checks on a holder that seems to be dead.
const STALE_DELAY: Duration = Duration::from_secs(1);
/// Stores may round a TTL down by this much.
const TTL_PRECISION: Duration = Duration::from_millis(1);
/// The age and the time left of an entry may come from different readings of the store's clock, this far apart.
const SNAPSHOT_PRECISION: Duration = Duration::from_millis(100);

/// Whether the store remembers a claim's id, and so would not grant it again (clause 20 of the store contract).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Record {
    /// It may not. The claim was sent only once, so a grant can be released without a tombstone.
    Fresh,
    /// It may not, and the id may be in use elsewhere.
    Missing,
    /// It does.
    Kept,
}

/// What the driver must do next.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Send the claim, after persisting it if `persist` is set.
    Send {
        persist: bool,
        kind: ClaimKind,
        timeout: Duration,
    },
    /// Wait for a change of the lock.
    Wait {
        until: BootTime,
    },
    BackOff {
        until: BootTime,
    },
    /// Renew the grant.
    Confirm {
        timeout: Duration,
    },
    /// Look up what blocks the claim.
    Inspect {
        timeout: Duration,
    },
    /// Give the claim a new id, after releasing the old one if `withdraw` is set.
    NewId {
        withdraw: bool,
    },
    /// Give the lease to the caller. Its TTL counts from `sent`.
    Deliver {
        sent: BootTime,
        renewals: u32,
        record: Record,
    },
    Fail(Failure),
}

/// The result of a step.
#[derive(Debug, Clone)]
pub(crate) enum Input {
    /// A step without a response is over.
    Time,
    /// The lock may have changed.
    Changed,
    /// Notifications do not work, so the machine polls.
    WatchFailed,
    /// The claim is granted. For a set, `ttl` is the shortest.
    Granted {
        ttl: Duration,
        is_full: bool,
    },
    /// Other claims or a cooldown block the claim.
    Busy,
    /// A holder that seems to be dead blocks the claim, until the client has watched it for this much longer.
    Stale(Duration),
    /// The claim's id will never be granted.
    Spent,
    Renewed {
        ttl: Duration,
    },
    /// The grant ended before its renewal.
    Lost,
    Inspected(Blocker),
    Failed(Error),
}

/// What a snapshot shows as the cause of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocker {
    /// A confirmed holder or a cooldown.
    Holder,
    /// Only waiters, which may be dead. One of them may have an [unconfirmed](is_unconfirmed) grant.
    Waiters,
    /// Nothing: the lock has been freed since, or a minority of a quorum has a claim.
    Nobody,
}

impl Blocker {
    pub(crate) fn of(snapshot: &Snapshot) -> Self {
        if snapshot.closed.is_some() || !snapshot.holders.iter().all(is_unconfirmed) {
            Self::Holder
        } else if snapshot.holders.is_empty() && snapshot.waiters.is_empty() {
            Self::Nobody
        } else {
            Self::Waiters
        }
    }
}

/// Why an acquire has failed.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// The last attempt was refused.
    Busy,
    /// Only waiters blocked a job, for this long.
    NoHolder(Duration),
    /// The wait ended while a request had no response, and none had failed.
    Unanswered(Error),
    /// The claim has ended, and cannot start over.
    Ended,
    /// Each grant expired before it was confirmed.
    TooSlow,
    Store(Error),
}

/// Returns whether a grant has the TTL that was requested.
pub(crate) fn is_full(granted: Duration, requested: Duration) -> bool {
    granted.saturating_add(TTL_PRECISION) >= requested
}

/// Returns whether a grant or renewal that was requested at `sent` is valid, and not yet due for renewal.
pub(crate) fn is_recent(ttl: Duration, sent: BootTime, now: BootTime) -> bool {
    now < sent.after(options::renew_after(ttl)).min(options::valid_until(sent, ttl))
}

/// Returns whether a holder is a waiter that was granted the lock and has not confirmed it. It may be dead.
pub fn is_unconfirmed(holder: &Entry) -> bool {
    // etcd and ZooKeeper show a waiter as the holder once nothing is ahead of it. A third-party lock has no token.
    if holder.tenure == 0 && holder.token.is_some() {
        return true;
    }
    if holder.age >= WAITER_TTL || holder.left > WAITER_TTL {
        return false;
    }
    // A full grant and every renewal last until at least one TTL after the grant.
    let is_short_grant = holder.age + holder.left + SNAPSHOT_PRECISION < holder.ttl;
    is_short_grant || holder.left < holder.ttl / 2
}

/// What is known about the current id.
#[derive(Debug, Clone, Copy)]
struct IdState {
    record: Record,
    /// Whether the store last reported the claim as queued or granted.
    is_listed: bool,
    in_flight: bool,
    /// Whether a copy of the claim had an unknown outcome. It may still arrive.
    is_uncertain: bool,
    /// The TTL of a grant that needs a renewal.
    unconfirmed: Option<Duration>,
    renewals: u32,
}

impl IdState {
    const UNSENT: Self = Self {
        record: Record::Kept,
        is_listed: false,
        in_flight: false,
        is_uncertain: false,
        unconfirmed: None,
        renewals: 0,
    };
}

/// The state of one acquire. It starts with [`Input::Time`], or with the response to a [first
/// attempt](Self::sent_fresh).
#[derive(Debug)]
pub(crate) struct Machine {
    policy: Policy,
    id: IdState,
    /// When the current step began, and by when it should end.
    began: BootTime,
    due: Option<BootTime>,
    /// The end of a backoff that follows a new id.
    not_before: Option<BootTime>,
    /// When a first attempt was sent that was abandoned, until the store responds or fails.
    abandoned: Option<BootTime>,
    outage: Option<Outage>,
    /// Whether renewals are what fails, so that a further grant does not end the outage.
    renewals_fail: bool,
    /// Whether a stop of this process has restarted the timeout since the last response.
    has_overslept: bool,
    /// Since when each id has been spent or lost.
    spent_since: Option<BootTime>,
    /// Since when only waiters have blocked a job.
    holderless_since: Option<BootTime>,
    /// When a snapshot last showed one of them.
    waiter_seen_at: Option<BootTime>,
    /// Whether a job waits to take over from a holder that seems to be dead, although it would otherwise have given up.
    awaits_takeover: bool,
    retries: u32,
    immediate_wakeups: u32,
    latency: ClaimLatency,
}

impl Machine {
    pub(crate) fn new(policy: Policy) -> Self {
        Self {
            policy,
            id: IdState::UNSENT,
            began: BootTime::default(),
            due: None,
            not_before: None,
            abandoned: None,
            outage: None,
            renewals_fail: false,
            has_overslept: false,
            spent_since: None,
            holderless_since: None,
            waiter_seen_at: None,
            awaits_takeover: false,
            retries: 0,
            immediate_wakeups: 0,
            latency: ClaimLatency::default(),
        }
    }

    /// Records that the claim was sent as a fresh claim, in a batch or on a direct connection.
    pub(crate) fn sent_fresh(&mut self, sent: BootTime, timeout: Duration) {
        self.id = IdState { record: Record::Fresh, in_flight: true, ..IdState::UNSENT };
        self.began = sent;
        self.due = Some(sent.after(timeout));
    }

    /// Abandons the current step, and keeps the claim for a caller that has waited `since`. The next input is
    /// [`Input::Time`].
    pub(crate) fn pass_to(&mut self, policy: Policy, since: BootTime) {
        self.policy = policy;
        self.due = None;
        self.abandoned = None;
        if let Some(outage) = &mut self.outage {
            outage.sent = outage.sent.max(since);
            outage.failed = outage.failed.max(since);
        }
    }

    /// Returns whether the claim must be released if the acquire ends now without a delivery.
    pub(crate) fn must_withdraw(&self) -> bool {
        let IdState { is_listed, in_flight, is_uncertain, .. } = self.id;
        self.policy.kind.owns_claim() && (is_listed || in_flight || is_uncertain)
    }

    /// Records that a lease has taken over the claim.
    pub(crate) fn delivered(&mut self) {
        self.id = IdState::UNSENT;
    }

    /// Returns the failures since the last success.
    pub(crate) fn outage(&self) -> Option<&Outage> {
        self.outage.as_ref()
    }

    pub(crate) fn advance(&mut self, input: Input, now: BootTime, timing: &Timing) -> Step {
        let is_late = self.due.is_some_and(|due| now.since(due) > timing.extra.saturating_add(OVERSLEPT));
        let has_overslept = is_late && !std::mem::replace(&mut self.has_overslept, true);
        if has_overslept {
            self.outage = None;
            self.abandoned = None;
        }
        // The time of an abandoned request counts towards the timeout of its repeat.
        let was_abandoned =
            self.id.in_flight && matches!(input, Input::Time) && self.due.is_some() && !is_late;
        if was_abandoned {
            self.abandoned = Some(self.began);
        }
        if std::mem::take(&mut self.id.in_flight) {
            self.on_claim_result(&input, now);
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
            Input::Failed(_) if has_overslept => self.request(now, timing),
            Input::Failed(error) => self.on_failed(error, now, timing),
        };
        self.began = now;
        self.due = match step {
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
        let id = &mut self.id;
        match input {
            Input::Granted { .. } if id.record == Record::Fresh => id.is_listed = true,
            Input::Granted { .. } => {
                id.is_listed = true;
                id.record = Record::Kept;
            }
            Input::Busy => {
                id.is_listed = self.policy.on_busy == OnBusy::Wait;
                id.record = Record::Kept;
            }
            // Such a store has no queue. A withdrawal would be a write, which makes the dead holder's lock look newer.
            Input::Stale(_) => {
                id.is_listed = false;
                id.record = Record::Kept;
            }
            // The other claims of a set may have been granted before.
            Input::Spent if self.policy.kind == Kind::Set => {}
            Input::Spent => *id = IdState::UNSENT,
            Input::Failed(error) if !error.outcome_unknown() => {
                if id.record == Record::Fresh {
                    *id = IdState::UNSENT;
                }
                return;
            }
            _ => return id.is_uncertain = true,
        }
        self.latency.record(now.since(self.began));
    }

    /// Returns the next request: the claim, or the renewal of its grant.
    fn request(&mut self, now: BootTime, timing: &Timing) -> Step {
        if let Some(until) = self.not_before.take() {
            return Step::BackOff { until };
        }
        let left = self.gives_up_at(now, timing).map_or(timing.timeout, |end| end.since(now));
        let limited = |time: Duration| time.max(timing.shortest).min(timing.timeout);
        match self.id.unconfirmed {
            // Leave time for a second try before the grant ends.
            Some(ttl) if !self.renewals_fail && !fault!("short_grant_forgotten") => {
                Step::Confirm { timeout: limited(left.min(ttl / 2)) }
            }
            Some(_) => Step::Confirm { timeout: limited(left) },
            None => {
                let persist = self.id.record != Record::Kept;
                self.id.record = if persist { Record::Missing } else { Record::Kept };
                self.id.in_flight = true;
                let may_queue = self.policy.on_busy == OnBusy::Wait && self.policy.kind != Kind::Conversion;
                let allowance = self.latency.allowance().filter(|_| may_queue);
                let kind = allowance.map_or(ClaimKind::Ordinary, ClaimKind::SlowLink);
                Step::Send { persist, kind, timeout: limited(left) }
            }
        }
    }

    /// Returns when the acquire ends if no request succeeds from now on.
    fn gives_up_at(&self, now: BootTime, timing: &Timing) -> Option<BootTime> {
        let policy = &self.policy;
        let outage = self.outage.as_ref();
        let silent_since = outage.map(|outage| outage.sent).or(self.abandoned).unwrap_or(now);
        let wait_ends = policy.deadline.map(|deadline| timing.wait_ends(deadline, silent_since));
        let times_out = match outage {
            // On a slow link, the timeout may not even cover the first attempt.
            Some(outage) => policy.gives_up_at(outage, timing.timeout.saturating_add(timing.extra)),
            None => Some(silent_since.after(timing.timeout)),
        };
        wait_ends.into_iter().chain(times_out).min()
    }

    fn on_success(&mut self) {
        self.outage = None;
        self.renewals_fail = false;
        self.has_overslept = false;
        self.abandoned = None;
        self.policy.has_reached = true;
    }

    fn on_granted(&mut self, ttl: Duration, is_full: bool, now: BootTime, timing: &Timing) -> Step {
        if !self.renewals_fail {
            self.on_success();
        }
        if self.policy.kind == Kind::Repeat && now >= options::valid_until(self.began, ttl) {
            return Step::Fail(Failure::Ended);
        }
        let is_final = is_full || self.policy.kind == Kind::SharedId;
        if matches!(self.policy.kind, Kind::Repeat | Kind::Conversion)
            || is_final && is_recent(ttl, self.sent(now), now)
        {
            return self.deliver(now);
        }
        // A successful renewal proves that the grant still held, even if its time has run out by this host's clock.
        self.id.unconfirmed = Some(ttl);
        self.request(now, timing)
    }

    fn on_renewed(&mut self, ttl: Duration, now: BootTime, timing: &Timing) -> Step {
        self.on_success();
        self.id.renewals = self.id.renewals + 1;
        self.id.unconfirmed = Some(ttl);
        let sent = self.sent(now);
        if self.id.renewals == 1 && !is_recent(ttl, sent, now) {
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
        if fault!("validity_from_reply") { now } else { self.began }
    }

    fn deliver(&self, now: BootTime) -> Step {
        Step::Deliver { sent: self.sent(now), renewals: self.id.renewals, record: self.id.record }
    }

    fn on_busy(&mut self, now: BootTime, timing: &Timing) -> Step {
        self.on_success();
        self.retries = 0;
        self.spent_since = None;
        self.awaits_takeover = false;
        match self.policy.on_busy {
            OnBusy::FailIfHeld => Step::Inspect { timeout: timing.attempt },
            // The entry's lifetime may have started as soon as the claim was sent.
            OnBusy::Wait if !self.is_past_deadline(now) => {
                Step::Wait { until: self.by_deadline(self.began.after(options::jitter(REFRESH)), now) }
            }
            OnBusy::Wait | OnBusy::Fail => Step::Fail(Failure::Busy),
        }
    }

    /// A job waits until the holder has renewed or its lease has ended. Otherwise no run after a crash would ever watch
    /// for long enough.
    fn on_stale(&mut self, left: Duration, now: BootTime, timing: &Timing) -> Step {
        let step = self.on_busy(now, timing);
        self.awaits_takeover = self.policy.is_job && !matches!(step, Step::Wait { .. });
        if self.awaits_takeover { Step::BackOff { until: now.after(left.min(STALE_DELAY)) } } else { step }
    }

    fn on_changed(&mut self, now: BootTime, timing: &Timing) -> Step {
        let is_immediate = now.since(self.began) < NO_WAIT;
        self.immediate_wakeups = if is_immediate { self.immediate_wakeups.saturating_add(1) } else { 0 };
        // Do not spin on a store that always reports a change.
        if self.immediate_wakeups > MAX_IMMEDIATE_WAKEUPS {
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
        match blocker {
            Blocker::Holder => return Step::Fail(Failure::Busy),
            Blocker::Waiters => self.waiter_seen_at = Some(now),
            Blocker::Nobody => {}
        }
        let since = *self.holderless_since.get_or_insert(now);
        let waited = now.since(since);
        let unexplained_for = now.since(self.waiter_seen_at.unwrap_or(since));
        if waited >= HOLDERLESS_LIMIT || unexplained_for >= UNEXPLAINED_LIMIT {
            return Step::Fail(Failure::NoHolder(waited));
        }
        Step::BackOff { until: now.after(HOLDERLESS_DELAY) }
    }

    /// Continues under a new id. That is no success: an outage goes on, and a repeat backs off.
    fn start_over(&mut self, failure: Failure, now: BootTime, timing: &Timing) -> Step {
        if !self.policy.kind.can_change_id() {
            return Step::Fail(Failure::Ended);
        }
        if let Some(since) = self.spent_since {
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
            self.not_before = Some(self.next_retry(now, ends));
        }
        self.spent_since.get_or_insert(now);
        let withdraw = self.must_withdraw();
        self.id = IdState::UNSENT;
        Step::NewId { withdraw }
    }

    /// Backs off or gives up. The retry uses the same id, because the claim may have been granted.
    fn on_failed(&mut self, error: Error, now: BootTime, timing: &Timing) -> Step {
        let has_timed_out = self.due.is_some_and(|due| now >= due);
        let earlier = self.outage.take();
        let is_first = earlier.is_none();
        // A store that has kept answering other requests is behind with its work, not unreachable.
        self.policy.has_reached |=
            has_timed_out && timing.last_response > Some(now.before(timing.attempt).max(self.began));
        let mut outage = match earlier {
            // A request that the deadline has cut short says less than the failure before it.
            Some(earlier) if has_timed_out && error.outcome_unknown() => earlier,
            Some(earlier) => Outage { error, ..earlier },
            None => Outage { sent: self.abandoned.take().unwrap_or(self.began), failed: now, error },
        };
        if let Error::Store(error) = &outage.error
            && error.is_retryable()
            && self.id.is_uncertain
        {
            outage.error = StoreError::clone(error).unknown().into();
        }
        let error = self.outage.insert(outage).error.clone();
        self.renewals_fail |= self.id.unconfirmed.is_some();
        let ends = self.gives_up_at(now, timing);
        let was_last =
            self.is_past_deadline(self.began) && self.id.unconfirmed.is_none() && !self.awaits_takeover;
        if was_last || ends.is_some_and(|ends| now >= ends) {
            let is_silent = is_first && has_timed_out && self.is_past_deadline(now);
            return Step::Fail(if is_silent { Failure::Unanswered(error) } else { Failure::Store(error) });
        }
        if fault!("retry_with_new_id") {
            self.not_before = Some(self.next_retry(now, ends));
            return Step::NewId { withdraw: false };
        }
        self.back_off(now, ends)
    }

    fn back_off(&mut self, now: BootTime, ends: Option<BootTime>) -> Step {
        Step::BackOff { until: self.next_retry(now, ends) }
    }

    /// Returns the time of the next retry. The last one is made when the acquire `ends`, not a whole delay later.
    fn next_retry(&mut self, now: BootTime, ends: Option<BootTime>) -> BootTime {
        let next = now.after(STORE_BACKOFF.delay(self.retries));
        self.retries = self.retries.saturating_add(1);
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

#[cfg(test)]
mod tests;
