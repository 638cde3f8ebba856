//! Local handoff: passes a lease directly to the next waiting task of this process.
//!
//! The handoff happens on the releasing thread, without contacting the store or the engine. The engine picks
//! up the current holder when it next checks the lease.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Cohort, LostReason, MAX_HANDOFF_TIME, Tenure};

use super::{Party, State, Waiter};
use crate::engine::options::Terms;
use crate::engine::state::Hold;
use crate::engine::state::status::Untold;
use crate::telemetry::event::Event;

/// The initial number of tokens to reserve when several local tasks want the lock.
pub(super) const RUN: u32 = 101;
/// The maximum number of tokens to reserve, when they are used up quickly.
const LONGEST_RUN: u32 = 1001;
/// A task that does not claim a handoff within this time is skipped.
const TAKE_WITHIN: Duration = Duration::from_millis(100);

/// The state of a lease that is handed from task to task.
#[derive(Debug)]
pub(crate) struct Baton {
    pub(crate) hold: Arc<Hold>,
    pub(crate) tenure: Tenure,
    pub(crate) terms: Arc<Terms>,
    /// The grant. Its `tenures` field is stale: `tenure.count` is the current number.
    pub(crate) cohort: Cohort,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// Whether the last renewal failed. If so, there are no handoffs until one succeeds.
    pub(crate) failing: bool,
    /// The waiter that got the last handoff, and when.
    pub(crate) handed: Option<(Waiter, BootTime)>,
}

/// A successful handoff.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HandedOn {
    /// Whether the new holder has a maximum hold time, which the watchdog must be told about.
    pub(crate) is_limited: bool,
}

impl Party {
    /// Returns how many tokens to reserve for the current waiters.
    pub(crate) fn run(&self) -> u32 {
        let state = self.lock();
        // A single waiter has no task to hand off to.
        if state.line.len() > 1 { state.reserve } else { 1 }
    }

    /// Returns whether this queue has already had a lease with local handoffs enabled.
    pub(crate) fn had_a_run(&self) -> bool {
        self.lock().had_a_run
    }

    /// Enables local handoffs.
    pub(crate) fn take_up(&self, baton: Baton) {
        self.lock().baton = Some(Box::new(baton));
    }

    /// Disables local handoffs for the lease with this watchdog id, and returns their final state.
    pub(crate) fn lay_down(&self, watch: u64) -> Option<Box<Baton>> {
        let mut state = self.lock();
        let baton = state.baton.take_if(|baton| baton.hold.watch == watch)?;
        // Adapt the reservation to actual use: unused tokens would push the counter ahead of the clock.
        let (used, run) = (baton.tenure.count, baton.cohort.run);
        state.had_a_run = true;
        if run > 1 && used >= run {
            state.reserve = run.saturating_mul(4).min(LONGEST_RUN);
        } else if used < state.reserve / 4 {
            state.reserve = RUN;
        }
        Some(baton)
    }

    /// Runs `work` on the handoff state of the lease with this watchdog id. No handoff happens meanwhile.
    pub(crate) fn with_baton<T>(&self, watch: u64, work: impl FnOnce(&mut Baton) -> T) -> Option<T> {
        self.lock().baton.as_deref_mut().filter(|baton| baton.hold.watch == watch).map(work)
    }

    /// Hands the lease from `from` to the next waiter, with a higher token. Returns `None` if there is no
    /// such waiter, a fairness limit has been reached, or too little of the lease is left.
    pub(crate) fn hand_on(&self, from: &Arc<Hold>, now: BootTime, tell: impl Fn(&Event)) -> Option<HandedOn> {
        let mut state = self.lock();
        let (woken, untold) = state.hand_on(from, now, tell)?;
        let is_limited = state.baton.as_ref().is_some_and(|baton| baton.terms.max_hold.is_some());
        drop(state);
        // Wake outside the lock, because a woken task may run inline.
        untold.into_iter().for_each(Untold::tell);
        woken.into_iter().for_each(crate::engine::panics::wake);
        Some(HandedOn { is_limited })
    }

    /// Marks the queue as watched for unclaimed handoffs. Returns `true` if the caller must start that task.
    pub(crate) fn begin_to_usher(&self) -> bool {
        !std::mem::replace(&mut self.lock().ushered, true)
    }

    /// Returns when to check next for an unclaimed handoff. On `None`, the checking task must end.
    pub(crate) fn next_look(&self, now: BootTime) -> Option<BootTime> {
        let mut state = self.lock();
        let next = state.baton.as_ref().and_then(|baton| match &baton.handed {
            Some((_, at)) if !baton.hold.is_taken() => Some(at.after(TAKE_WITHIN)),
            // The time for handoffs is over.
            _ if now.since(baton.cohort.since) >= MAX_HANDOFF_TIME => None,
            _ => Some(now.after(TAKE_WITHIN)),
        });
        state.ushered = next.is_some();
        next
    }

    /// Takes back a handoff that was not claimed in time, and moves its waiter to the end of the queue.
    pub(crate) fn take_back(&self, now: BootTime) -> Option<Arc<Hold>> {
        let mut state = self.lock();
        let baton = state.baton.as_mut()?;
        let (waiter, _) = baton.handed.take_if(|(_, at)| now >= at.after(TAKE_WITHIN))?;
        let hold = waiter.ticket.retract()?;
        state.line.push_back(waiter);
        Some(hold)
    }
}

impl State {
    fn hand_on(
        &mut self,
        from: &Arc<Hold>,
        now: BootTime,
        tell: impl Fn(&Event),
    ) -> Option<(Option<std::task::Waker>, Option<Untold>)> {
        let baton = self.baton.as_deref().filter(|baton| baton.hold.id == from.id && !baton.failing)?;
        let Baton { tenure, terms, cohort, granted, .. } = baton;
        // A lease that is still within its `at_least` time goes back to the store, which applies the
        // cooldown.
        if from.reason().is_some() || !from.is_idle() && now.since(cohort.since) < terms.aftermath.at_least {
            return None;
        }
        let tenures = tenure.count;
        let token = Cohort { tenures, ..*cohort }.next(now, from.until(), *granted)?;
        let terms = terms.clone();
        let next = Arc::new(from.next(token, now));
        loop {
            let waiter = self.first_on(&terms).and_then(|index| self.line.remove(index))?;
            let mut untold = None;
            let offered = waiter.ticket.offer(|| {
                // End the old tenure first, so that two tasks never both believe that they hold the lock.
                (_, untold) = from.end_untold(LostReason::Released);
                let (name, held) = (from.name.clone(), now.since(from.since));
                tell(&Event::Released { name, token: from.token(), held, handed_on: true });
                let (name, waited) = (next.name.clone(), now.since(waiter.asked));
                tell(&Event::Acquired { name, token, waited, remaining: next.until().since(now) });
                next.clone()
            });
            // The waiter's future may have been dropped in the meantime.
            let Some(woken) = offered else { continue };
            let tenure = Tenure { count: tenures + 1, token, note: waiter.terms.note.clone() };
            let baton = self.baton.as_mut()?;
            (baton.hold, baton.tenure, baton.terms) = (next, tenure, waiter.terms.clone());
            baton.handed = Some((waiter, now));
            return Some((woken, untold));
        }
    }
}
