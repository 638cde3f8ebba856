//! Local handoff: passes a lease directly to the next waiting task of this process.
//!
//! The handoff happens on the releasing thread, without contacting the store or the engine. The engine picks
//! up the current holder when it next checks the lease.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Cohort, Grant, LostReason, MAX_HANDOFF_TIME};

use super::{State, WaitQueue, Waiter};
use crate::engine::options::AcquireOptions;
use crate::engine::state::LeaseInner;
use crate::engine::state::status::PendingNotification;
use crate::telemetry::event::Event;

/// The initial number of tokens to reserve when several local tasks want the lock.
pub(super) const INITIAL_RESERVE: u32 = 101;
/// The maximum number of tokens to reserve, when they are used up quickly.
const MAX_RESERVE: u32 = 1001;
/// A task that does not claim a handoff within this time is skipped.
const HANDOFF_TIMEOUT: Duration = Duration::from_millis(100);

/// The state of a lease that is handed from task to task.
#[derive(Debug)]
pub(crate) struct Handoff {
    pub(crate) lease: Arc<LeaseInner>,
    pub(crate) options: Arc<AcquireOptions>,
    /// The grant. Its `tenures` field is stale: `lease.count` is the current number.
    pub(crate) cohort: Cohort,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// Whether the last renewal failed. If so, there are no handoffs until one succeeds.
    pub(crate) failing: bool,
    /// The waiter that got the last handoff, and when.
    pub(crate) handed: Option<(Waiter, BootTime)>,
}

impl Handoff {
    /// Creates the state for the first holder of a grant that was requested at `sent`.
    pub(crate) fn new(
        lease: &Arc<LeaseInner>,
        options: &Arc<AcquireOptions>,
        grant: Grant,
        sent: BootTime,
    ) -> Self {
        let cohort = Cohort { first: grant.token, run: grant.tokens, since: sent, tenures: 1 };
        Self {
            lease: lease.clone(),
            options: options.clone(),
            cohort,
            granted: grant.ttl,
            failing: false,
            handed: None,
        }
    }
}

/// A successful handoff.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HandedOff {
    /// Whether the new holder has a maximum hold time, which the watchdog must be told about.
    pub(crate) is_limited: bool,
}

impl WaitQueue {
    /// Returns how many tokens to reserve for the current waiters.
    pub(crate) fn tokens_to_reserve(&self) -> u32 {
        let state = self.lock();
        // A single waiter has no task to hand off to.
        if state.waiters.len() > 1 { state.reserve } else { 1 }
    }

    /// Returns whether this queue has already had a lease with local handoffs enabled.
    pub(crate) fn had_handoffs(&self) -> bool {
        self.lock().had_handoffs
    }

    /// Enables local handoffs.
    pub(crate) fn enable_handoffs(&self, handoff: Handoff) {
        self.lock().handoff = Some(Box::new(handoff));
    }

    /// Disables local handoffs for the lease with this watchdog id, and returns their final state.
    pub(crate) fn disable_handoffs(&self, renewal_id: u64) -> Option<Box<Handoff>> {
        let mut state = self.lock();
        let handoff = state.handoff.take_if(|handoff| handoff.lease.renewal_id == renewal_id)?;
        // Adapt the reservation to actual use: unused tokens would push the counter ahead of the clock.
        let (used, run) = (handoff.lease.count, handoff.cohort.run);
        state.had_handoffs = true;
        if run > 1 && used >= run {
            state.reserve = run.saturating_mul(4).min(MAX_RESERVE);
        } else if used < state.reserve / 4 {
            state.reserve = INITIAL_RESERVE;
        }
        Some(handoff)
    }

    /// Runs `work` on the handoff state of the lease with this watchdog id. No handoff happens meanwhile.
    pub(crate) fn with_handoff<T>(&self, renewal_id: u64, work: impl FnOnce(&mut Handoff) -> T) -> Option<T> {
        self.lock().handoff.as_deref_mut().filter(|handoff| handoff.lease.renewal_id == renewal_id).map(work)
    }

    /// Hands the lease from `from` to the next waiter, with a higher token. Returns `None` if there is no
    /// such waiter, a fairness limit has been reached, or too little of the lease is left.
    pub(crate) fn hand_off(
        &self,
        from: &Arc<LeaseInner>,
        now: BootTime,
        emit: impl Fn(&Event),
    ) -> Option<HandedOff> {
        let mut state = self.lock();
        let (woken, notification) = state.hand_off(from, now, emit)?;
        let is_limited = state.handoff.as_ref().is_some_and(|handoff| handoff.options.max_hold.is_some());
        drop(state);
        // Wake outside the lock, because a woken task may run inline.
        notification.into_iter().for_each(PendingNotification::send);
        woken.into_iter().for_each(crate::engine::panics::wake);
        Some(HandedOff { is_limited })
    }

    /// Marks the queue as watched for unclaimed handoffs. Returns `true` if the caller must start that task.
    pub(crate) fn start_handoff_watch(&self) -> bool {
        !std::mem::replace(&mut self.lock().handoffs_watched, true)
    }

    /// Returns when to check next for an unclaimed handoff. On `None`, the checking task must end.
    pub(crate) fn next_check(&self, now: BootTime) -> Option<BootTime> {
        let mut state = self.lock();
        let next = state.handoff.as_ref().and_then(|handoff| match &handoff.handed {
            Some((_, at)) if !handoff.lease.is_received() => Some(at.after(HANDOFF_TIMEOUT)),
            // The time for handoffs is over.
            _ if now.since(handoff.cohort.since) >= MAX_HANDOFF_TIME => None,
            _ => Some(now.after(HANDOFF_TIMEOUT)),
        });
        state.handoffs_watched = next.is_some();
        next
    }

    /// Takes back a handoff that was not claimed in time, and moves its waiter to the end of the queue.
    pub(crate) fn reclaim_handoff(&self, now: BootTime) -> Option<Arc<LeaseInner>> {
        let mut state = self.lock();
        let handoff = state.handoff.as_mut()?;
        let (waiter, _) = handoff.handed.take_if(|(_, at)| now >= at.after(HANDOFF_TIMEOUT))?;
        let lease = waiter.reply.retract()?;
        state.waiters.push_back(waiter);
        Some(lease)
    }
}

impl State {
    fn hand_off(
        &mut self,
        from: &Arc<LeaseInner>,
        now: BootTime,
        emit: impl Fn(&Event),
    ) -> Option<(Option<std::task::Waker>, Option<PendingNotification>)> {
        let handoff =
            self.handoff.as_deref().filter(|handoff| handoff.lease.id == from.id && !handoff.failing)?;
        let Handoff { options, cohort, granted, .. } = handoff;
        // A lease that is still within its `at_least` time goes back to the store, which applies the
        // cooldown.
        if from.reason().is_some()
            || !from.is_unused() && now.since(cohort.since) < options.lock_delay.at_least
        {
            return None;
        }
        let token = Cohort { tenures: from.count, ..*cohort }.next(now, from.until(), *granted)?;
        let options = options.clone();
        loop {
            let waiter = self.first_compatible(&options).and_then(|index| self.waiters.remove(index))?;
            let (next, mut notification) = (from.next(&waiter.options, token, now), None);
            let offered = waiter.reply.offer(|| {
                // End the old tenure first, so that two tasks never both believe that they hold the lock.
                (_, notification) = from.end_deferred(LostReason::Released);
                let (name, held) = (from.name.clone(), now.since(from.since));
                emit(&Event::Released { name, token: from.token(), held, handed_on: true });
                let (name, waited) = (next.name.clone(), now.since(waiter.requested_at));
                emit(&Event::Acquired { name, token, waited, remaining: next.until().since(now) });
                next.clone()
            });
            // The waiter's future may have been dropped in the meantime.
            let Some(woken) = offered else { continue };
            let handoff = self.handoff.as_mut()?;
            (handoff.lease, handoff.options) = (next, waiter.options.clone());
            handoff.handed = Some((waiter, now));
            return Some((woken, notification));
        }
    }
}
