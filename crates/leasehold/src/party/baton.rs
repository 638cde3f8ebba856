//! The lease that the tasks of a party have one after the other. It goes on where it is given back, without a word to the
//! store or to the client's thread, which looks now and then how far it has come.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Cohort, HAND_ON_FOR, LostReason, Tenure};

use super::{Party, State, Waiter};
use crate::event::Event;
use crate::hold::Hold;
use crate::news::Untold;
use crate::terms::Terms;

/// How many tokens to reserve when several tasks of this process want the name.
pub(super) const RUN: u32 = 101;
/// And how many at most, where so many are used up at once.
const LONGEST_RUN: u32 = 1001;
/// A task that does not take what it was handed in this time is passed over.
const TAKE_WITHIN: Duration = Duration::from_millis(100);

/// A lease that goes from task to task.
#[derive(Debug)]
pub(crate) struct Baton {
    pub(crate) hold: Arc<Hold>,
    pub(crate) tenure: Tenure,
    pub(crate) terms: Arc<Terms>,
    /// What was granted, but for how many tenures it has had.
    pub(crate) cohort: Cohort,
    /// The ttl that the store gave last.
    pub(crate) granted: Duration,
    /// Whether the last renewal failed: then it goes to nobody before one has succeeded.
    pub(crate) failing: bool,
    /// Who was handed it last, and when.
    pub(crate) handed: Option<(Waiter, BootTime)>,
}

/// The next task has it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HandedOn {
    /// Whether it allows itself a time after which it is lost, which the watchdog has to hear of.
    pub(crate) is_limited: bool,
}

impl Party {
    /// How many tokens to reserve for those who wait now.
    pub(crate) fn run(&self) -> u32 {
        let state = self.lock();
        // Alone there is nobody to hand on to.
        if state.line.len() > 1 { state.reserve } else { 1 }
    }

    /// Whether these tasks have had the lease among themselves before.
    pub(crate) fn had_a_run(&self) -> bool {
        self.lock().had_a_run
    }

    /// From here on the lease goes on among the tasks by itself.
    pub(crate) fn take_up(&self, baton: Baton) {
        self.lock().baton = Some(Box::new(baton));
    }

    /// Ends that: gives what the last of them has, if it is under the claim that is watched by this number.
    pub(crate) fn lay_down(&self, watch: u64) -> Option<Box<Baton>> {
        let mut state = self.lock();
        let baton = state.baton.take_if(|baton| baton.hold.watch == watch)?;
        // Tokens that nobody uses would run ahead of the clock.
        let (used, run) = (baton.tenure.count, baton.cohort.run);
        state.had_a_run = true;
        if run > 1 && used >= run {
            state.reserve = run.saturating_mul(4).min(LONGEST_RUN);
        } else if used < state.reserve / 4 {
            state.reserve = RUN;
        }
        Some(baton)
    }

    /// Does something with the lease while nobody hands it on, if it is under the claim with this number.
    pub(crate) fn with_baton<T>(&self, watch: u64, work: impl FnOnce(&mut Baton) -> T) -> Option<T> {
        self.lock().baton.as_deref_mut().filter(|baton| baton.hold.watch == watch).map(work)
    }

    /// Hands the lease of `from` on to the next task, with a higher token of its own, if other processes have not waited
    /// long enough for it, and enough of it is left.
    pub(crate) fn hand_on(&self, from: &Arc<Hold>, now: BootTime, tell: impl Fn(&Event)) -> Option<HandedOn> {
        let mut state = self.lock();
        let (woken, untold) = state.hand_on(from, now, tell)?;
        let is_limited = state.baton.as_ref().is_some_and(|baton| baton.terms.max_hold.is_some());
        drop(state);
        // Outside the lock: whoever is woken may run right here.
        untold.into_iter().for_each(Untold::tell);
        woken.into_iter().for_each(std::task::Waker::wake);
        Some(HandedOn { is_limited })
    }

    /// Says that somebody looks from now on for those who do not take what they are handed, unless somebody does already.
    pub(crate) fn begin_to_usher(&self) -> bool {
        !std::mem::replace(&mut self.lock().ushered, true)
    }

    /// When to look next; from `None` on nobody does any more.
    pub(crate) fn next_look(&self, now: BootTime) -> Option<BootTime> {
        let mut state = self.lock();
        let next = state.baton.as_ref().and_then(|baton| match &baton.handed {
            Some((_, at)) if !baton.hold.is_taken() => Some(at.after(TAKE_WITHIN)),
            // It goes to nobody any more.
            _ if now.since(baton.cohort.since) >= HAND_ON_FOR => None,
            _ => Some(now.after(TAKE_WITHIN)),
        });
        state.ushered = next.is_some();
        next
    }

    /// Takes the lease back from who has not taken it in time. He waits on at the end of the line.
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
        // What keeps its name shut for a time is given back to the store, which sees to that.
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
                // In this order: at no moment do two believe that they have it.
                (_, untold) = from.end_untold(LostReason::Released);
                let (name, held) = (from.name.clone(), now.since(from.since));
                tell(&Event::Released { name, token: from.token(), held, handed_on: true });
                let (name, waited) = (next.name.clone(), now.since(waiter.asked));
                tell(&Event::Acquired { name, token, waited, remaining: next.until().since(now) });
                next.clone()
            });
            // His future may have been dropped since he was found.
            let Some(woken) = offered else { continue };
            let tenure = Tenure { count: tenures + 1, token, note: waiter.terms.note.clone() };
            let baton = self.baton.as_mut()?;
            (baton.hold, baton.tenure, baton.terms) = (next, tenure, waiter.terms.clone());
            baton.handed = Some((waiter, now));
            return Some((woken, untold));
        }
    }
}
