//! The tasks of this process that want one name: a line of their own, with one claim in the store.
//!
//! They join and leave by themselves, on whatever thread; the client's thread pursues the name for whoever is first, and
//! goes by what it finds.

mod baton;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Error, LockName};
use tokio::sync::Notify;
use tokio::task::AbortHandle;

pub(crate) use baton::Baton;

use crate::nesting::Asker;
use crate::terms::Terms;
use crate::ticket::Ticket;

/// One task that waits.
#[derive(Debug, Clone)]
pub(crate) struct Waiter {
    /// Tells the acquires of one client apart.
    pub(crate) seq: u64,
    pub(crate) ticket: Arc<Ticket>,
    pub(crate) terms: Arc<Terms>,
    pub(crate) asked: BootTime,
    /// How long he will wait, from `asked`.
    pub(crate) wait: Option<Duration>,
    /// Whether a "no" should say who has it.
    pub(crate) wants_busy: bool,
    pub(crate) asker: Asker,
}

impl Waiter {
    fn deadline(&self) -> Option<BootTime> {
        Some(self.asked.after(self.wait?))
    }
}

/// One whose time was up, and what was known then.
#[derive(Debug)]
pub(crate) struct Late {
    pub(crate) waiter: Waiter,
    /// How many were before him, holders included.
    pub(crate) ahead: Option<u32>,
    /// The last failure of the store that no good answer has followed.
    pub(crate) trouble: Option<Error>,
    /// Whether the store has said nothing at all since the name is pursued.
    pub(crate) unheard: bool,
}

/// What the party does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Nothing is under way.
    Idle,
    /// A claim is in the store for the first of the line.
    Pursuing,
    /// One of them has the lease.
    Held,
}

/// The tasks of this process that want one name.
#[derive(Debug)]
pub(crate) struct Party {
    pub(crate) name: LockName,
    /// The number of the acquire that stands alone here, as a try, a reader or a taker of permits does. Where there is none,
    /// later tasks may join.
    pub(crate) alone: Option<u64>,
    state: Mutex<State>,
    turned: Notify,
    moved: Notify,
    /// Somebody joined who waits less long than all others.
    hurried: Notify,
}

#[derive(Debug)]
struct State {
    stage: Stage,
    line: VecDeque<Waiter>,
    /// What goes from one to the next, while one of them has it and others may get it.
    baton: Option<Box<Baton>>,
    /// How many tokens to reserve for the next run.
    reserve: u32,
    /// Whether the lease has gone from task to task before.
    had_a_run: bool,
    /// When those whose time is up are looked for next, if somebody does.
    alarm: Option<BootTime>,
    /// Who looks for them.
    timekeeper: Option<AbortHandle>,
    /// Whether somebody looks for those who do not take what they were handed.
    ushered: bool,
    /// The last failure of the store that no good answer has followed.
    trouble: Option<Box<Error>>,
    /// Whether the store has answered at all since the present pursuit began.
    heard: bool,
    /// How many the store last said are before the party's claim.
    ahead: Option<u32>,
}

impl Party {
    pub(crate) fn new(name: LockName, alone: Option<u64>) -> Self {
        let state = State {
            stage: Stage::Idle,
            line: VecDeque::with_capacity(1),
            baton: None,
            reserve: baton::RUN,
            had_a_run: false,
            alarm: None,
            timekeeper: None,
            ushered: false,
            trouble: None,
            heard: true,
            ahead: None,
        };
        let (turned, moved, hurried) = (Notify::new(), Notify::new(), Notify::new());
        Self { name, alone, state: Mutex::new(state), turned, moved, hurried }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stage(&self) -> Stage {
        self.lock().stage
    }

    pub(crate) fn turn_to(&self, stage: Stage) {
        self.lock().stage = stage;
        self.turned.notify_waiters();
    }

    /// Returns once no pursuit is under way.
    pub(crate) async fn pursued(&self) {
        while self.stage() == Stage::Pursuing {
            self.turned.notified().await;
        }
    }

    /// Joins at the end. Says whether the client's thread has to be told.
    pub(crate) fn join(&self, waiter: Waiter) -> bool {
        let mut state = self.lock();
        let deadline = waiter.deadline();
        state.line.push_back(waiter);
        let untimed = deadline.is_some() && state.alarm.is_none();
        if deadline.zip(state.alarm).is_some_and(|(deadline, alarm)| deadline < alarm) {
            self.hurried.notify_one();
        }
        untimed || state.stage == Stage::Idle
    }

    /// The first who still waits.
    pub(crate) fn head(&self) -> Option<Waiter> {
        self.lock().head().cloned()
    }

    /// Begins to pursue the name if somebody waits for it; if nobody does the party is over.
    pub(crate) fn goes_on(&self) -> bool {
        let mut state = self.lock();
        let wanted = state.head().is_some();
        state.stage = if wanted { Stage::Pursuing } else { Stage::Idle };
        if !wanted {
            state.alarm = None;
            state.timekeeper.take().iter().for_each(AbortHandle::abort);
        }
        drop(state);
        self.turned.notify_waiters();
        wanted
    }

    /// The first who still waits and agrees with these terms.
    pub(crate) fn first_on(&self, terms: &Terms) -> Option<Waiter> {
        let state = self.lock();
        state.first_on(terms).and_then(|index| state.line.get(index)).cloned()
    }

    /// Takes somebody out of the line.
    pub(crate) fn leave(&self, seq: u64) {
        let mut state = self.lock();
        if let Some(index) = state.line.iter().position(|waiter| waiter.seq == seq) {
            state.line.remove(index);
        }
        if state.line.is_empty() {
            // Most leases are held for long with nobody behind them.
            state.line = VecDeque::new();
        }
        drop(state);
        self.moved.notify_one();
    }

    /// Whether nobody waits, nor will before somebody joins: who is handed a lease and does not take it waits again.
    pub(crate) fn rests(&self) -> bool {
        let state = self.lock();
        state.line.is_empty() && state.baton.is_none()
    }

    /// Who waits.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let state = self.lock();
        state.line.iter().filter(|waiter| waiter.ticket.is_waiting()).cloned().collect()
    }

    /// Answers all with this error; gives those who still waited for it.
    pub(crate) fn fail(&self, error: &Error) -> Vec<Waiter> {
        let line = std::mem::take(&mut self.lock().line);
        self.moved.notify_one();
        line.into_iter().filter(|waiter| waiter.ticket.fail(error)).collect()
    }

    /// Returns once nobody is left who agrees with these terms and could be the first.
    pub(crate) async fn turned_away_from(&self, terms: &Terms) {
        while self.lock().head().is_some_and(|head| head.terms.agree(terms)) {
            self.moved.notified().await;
        }
    }

    /// What the store has said, or not: `None` for a good answer.
    pub(crate) fn troubled_by(&self, trouble: Option<Error>) {
        self.lock().trouble = trouble.map(Box::new);
    }

    /// Whether the store has answered since the present pursuit began.
    pub(crate) fn hears(&self, heard: bool) {
        self.lock().heard = heard;
    }

    pub(crate) fn stands_behind(&self, ahead: Option<u32>) {
        self.lock().ahead = ahead;
    }

    /// Whether somebody has to begin to look for those whose time is up.
    pub(crate) fn is_untimed(&self) -> bool {
        let state = self.lock();
        state.alarm.is_none() && state.line.iter().any(|waiter| waiter.wait.is_some())
    }

    /// Remembers who looks for them.
    pub(crate) fn is_timed_by(&self, timekeeper: AbortHandle) {
        self.lock().timekeeper = Some(timekeeper);
    }

    /// When somebody's time is up next. From `None` on nobody looks any more.
    pub(crate) fn next_deadline(&self) -> Option<BootTime> {
        let mut state = self.lock();
        state.alarm = state.line.iter().filter_map(Waiter::deadline).min();
        state.alarm
    }

    /// Returns when somebody joined whose time is up sooner.
    pub(crate) async fn hurried(&self) {
        self.hurried.notified().await;
    }

    /// Takes those out of the line whose time is up.
    pub(crate) fn late(&self, now: BootTime) -> Vec<Late> {
        let mut state = self.lock();
        let mut late = Vec::new();
        let mut index = 0;
        while let Some(waiter) = state.line.get(index) {
            if waiter.deadline().is_none_or(|deadline| now < deadline) {
                index += 1;
                continue;
            }
            let (ahead, trouble) = (state.ahead_of(index), state.trouble.as_deref().cloned());
            let unheard = state.stage == Stage::Pursuing && !state.heard;
            late.extend(state.line.remove(index).map(|waiter| Late { waiter, ahead, trouble, unheard }));
        }
        drop(state);
        if !late.is_empty() {
            self.moved.notify_one();
        }
        late
    }
}

impl State {
    fn head(&mut self) -> Option<&Waiter> {
        while self.line.front().is_some_and(|waiter| waiter.ticket.is_over()) {
            self.line.pop_front();
        }
        self.line.iter().find(|waiter| waiter.ticket.is_waiting())
    }

    fn first_on(&self, terms: &Terms) -> Option<usize> {
        self.line.iter().position(|waiter| waiter.ticket.is_waiting() && waiter.terms.agree(terms))
    }

    /// How many are before the one at this place, holders included, as far as it is known.
    fn ahead_of(&self, index: usize) -> Option<u32> {
        let others = match self.stage {
            Stage::Idle => return None,
            Stage::Pursuing => self.ahead?,
            Stage::Held => 1,
        };
        let before = self.line.iter().take(index).filter(|waiter| waiter.ticket.is_waiting()).count();
        Some(others.saturating_add(u32::try_from(before).unwrap_or(u32::MAX)))
    }
}
