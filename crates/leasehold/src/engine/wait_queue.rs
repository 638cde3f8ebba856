//! The local wait queue: the tasks of this process that want the same lock share one claim in the store.
//!
//! Tasks join and leave the queue directly, from any thread. The engine runs the acquire loop for whichever
//! waiter is first at the time.

mod handoff;
pub(crate) mod registry;
pub(crate) mod reply;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Error, LockName};
use tokio::sync::Notify;
use tokio::task::AbortHandle;

pub(crate) use handoff::Baton;

use crate::engine::deadlock::nesting::Asker;
use crate::engine::options::Terms;
use crate::engine::wait_queue::reply::Ticket;

/// A task that waits for a lock.
#[derive(Debug, Clone)]
pub(crate) struct Waiter {
    /// Identifies the acquire within its client.
    pub(crate) seq: u64,
    pub(crate) ticket: Arc<Ticket>,
    pub(crate) terms: Arc<Terms>,
    pub(crate) asked: BootTime,
    /// The timeout, counted from `asked`.
    pub(crate) wait: Option<Duration>,
    /// Whether a failure should look up the holder.
    pub(crate) wants_busy: bool,
    pub(crate) asker: Asker,
}

impl Waiter {
    fn deadline(&self) -> Option<BootTime> {
        Some(self.asked.after(self.wait?))
    }
}

/// A waiter that has timed out, and what was known at that time.
#[derive(Debug)]
pub(crate) struct Late {
    pub(crate) waiter: Waiter,
    /// The number of holders and waiters that were ahead of it.
    pub(crate) ahead: Option<u32>,
    /// The store's last error, if no request has succeeded since.
    pub(crate) trouble: Option<Error>,
    /// Whether the store had not yet responded in the current acquire loop.
    pub(crate) unheard: bool,
    /// Whether a task of this process holds the lock.
    pub(crate) held_here: bool,
}

/// The state of a local queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No claim is in progress.
    Idle,
    /// The acquire loop is running for the first waiter.
    Pursuing,
    /// A local task holds the lease.
    Held,
}

/// The local wait queue of one lock.
#[derive(Debug)]
pub(crate) struct Party {
    pub(crate) name: LockName,
    /// The sequence number of the only waiter, if the queue is private to one acquire: a try, a reader or a
    /// semaphore. If `None`, other tasks may join.
    pub(crate) alone: Option<u64>,
    state: Mutex<State>,
    turned: Notify,
    moved: Notify,
    /// Notified when a deadline may have moved earlier.
    hurried: Notify,
}

#[derive(Debug)]
struct State {
    stage: Stage,
    line: VecDeque<Waiter>,
    /// The handoff state, while a local task holds the lease and can pass it on.
    baton: Option<Box<Baton>>,
    /// How many tokens to reserve with the next claim.
    reserve: u32,
    /// Whether this queue has already had a lease with local handoffs enabled.
    had_a_run: bool,
    /// The next deadline of the timeout task, if that task is running.
    alarm: Option<BootTime>,
    /// The timeout task.
    timekeeper: Option<AbortHandle>,
    /// Whether a task is watching for unclaimed handoffs.
    ushered: bool,
    /// The store's last error, if no request has succeeded since.
    trouble: Option<Box<Error>>,
    /// Whether the store has responded in the current acquire loop.
    heard: bool,
    /// The number of claims ahead of this queue's claim, as last reported by the store.
    ahead: Option<u32>,
}

impl Party {
    pub(crate) fn new(name: LockName, alone: Option<u64>) -> Self {
        let state = State {
            stage: Stage::Idle,
            line: VecDeque::with_capacity(1),
            baton: None,
            reserve: handoff::RUN,
            had_a_run: false,
            alarm: None,
            timekeeper: None,
            ushered: false,
            trouble: None,
            heard: false,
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

    /// Waits until the acquire loop has ended.
    pub(crate) async fn pursued(&self) {
        while self.stage() == Stage::Pursuing {
            self.turned.notified().await;
        }
    }

    /// Appends a waiter. Returns whether the engine must be notified.
    pub(crate) fn join(&self, waiter: Waiter) -> bool {
        let mut state = self.lock();
        let deadline = waiter.deadline();
        if state.stage == Stage::Pursuing && state.head().is_none() {
            // The last response was for waiters that have left.
            state.heard = false;
        }
        state.line.push_back(waiter);
        let untimed = deadline.is_some() && state.alarm.is_none();
        if deadline.zip(state.alarm).is_some_and(|(deadline, alarm)| deadline < alarm) {
            self.hurried.notify_one();
        }
        untimed || state.stage == Stage::Idle
    }

    /// Returns the first task that is still waiting.
    pub(crate) fn head(&self) -> Option<Waiter> {
        self.lock().head().cloned()
    }

    /// Moves to `Pursuing` if there is a waiter, and otherwise to `Idle`. Returns whether there is a waiter.
    pub(crate) fn goes_on(&self) -> bool {
        let mut state = self.lock();
        let wanted = state.head().is_some();
        state.stage = if wanted { Stage::Pursuing } else { Stage::Idle };
        state.heard = false;
        if !wanted {
            state.alarm = None;
            state.timekeeper.take().iter().for_each(AbortHandle::abort);
        }
        drop(state);
        self.turned.notify_waiters();
        wanted
    }

    /// Returns the first waiter whose options are compatible with `terms`.
    pub(crate) fn first_on(&self, terms: &Terms) -> Option<Waiter> {
        let state = self.lock();
        state.first_on(terms).and_then(|index| state.line.get(index)).cloned()
    }

    /// Removes a waiter.
    pub(crate) fn leave(&self, seq: u64) {
        let mut state = self.lock();
        if let Some(index) = state.line.iter().position(|waiter| waiter.seq == seq) {
            state.line.remove(index);
        }
        if state.line.is_empty() {
            // Free the buffer: most leases are held for a long time without waiters.
            state.line = VecDeque::new();
        }
        drop(state);
        self.moved.notify_one();
    }

    /// Returns whether the queue will stay empty until a task joins. That requires handoffs to be off,
    /// because a task that does not claim its handoff is queued again.
    pub(crate) fn rests(&self) -> bool {
        let state = self.lock();
        state.line.is_empty() && state.baton.is_none()
    }

    /// Returns the tasks that are still waiting.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let state = self.lock();
        state.line.iter().filter(|waiter| waiter.ticket.is_waiting()).cloned().collect()
    }

    /// Fails all waiters with this error. Returns those that were still waiting.
    pub(crate) fn fail(&self, error: &Error) -> Vec<Waiter> {
        let line = std::mem::take(&mut self.lock().line);
        self.moved.notify_one();
        line.into_iter().filter(|waiter| waiter.ticket.fail(error)).collect()
    }

    /// Waits until the queue is empty or its first waiter's options are incompatible with `terms`.
    pub(crate) async fn turned_away_from(&self, terms: &Terms) {
        while self.lock().head().is_some_and(|head| head.terms.agree(terms)) {
            self.moved.notified().await;
        }
    }

    /// Records the store's last error, or `None` after a success.
    pub(crate) fn troubled_by(&self, trouble: Option<Error>) {
        self.update_attempt(|state| state.trouble = trouble.map(Box::new));
    }

    /// Records whether the store has responded in the current acquire loop.
    pub(crate) fn hears(&self, heard: bool) {
        self.update_attempt(|state| state.heard = heard);
    }

    /// Applies a change, and has the deadlines checked again if it completes the first attempt.
    fn update_attempt(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        let pending = state.attempt_pending();
        change(&mut state);
        if pending && !state.attempt_pending() && state.alarm.is_some() {
            self.hurried.notify_one();
        }
    }

    pub(crate) fn stands_behind(&self, ahead: Option<u32>) {
        self.lock().ahead = ahead;
    }

    /// Returns whether a waiter has a timeout but no timeout task is running.
    pub(crate) fn is_untimed(&self) -> bool {
        let state = self.lock();
        state.alarm.is_none() && state.line.iter().any(|waiter| waiter.wait.is_some())
    }

    /// Records the timeout task.
    pub(crate) fn is_timed_by(&self, timekeeper: AbortHandle) {
        self.lock().timekeeper = Some(timekeeper);
    }

    /// Records and returns the earliest deadline. On `None`, the timeout task must end.
    pub(crate) fn next_deadline(&self, first_attempt: Duration) -> Option<BootTime> {
        let mut state = self.lock();
        state.alarm = state.line.iter().filter_map(|waiter| state.deadline(waiter, first_attempt)).min();
        state.alarm
    }

    /// Waits until a deadline may have moved earlier.
    pub(crate) async fn hurried(&self) {
        self.hurried.notified().await;
    }

    /// Removes and returns the waiters that have timed out.
    pub(crate) fn late(&self, now: BootTime, first_attempt: Duration) -> Vec<Late> {
        let mut state = self.lock();
        let mut late = Vec::new();
        let mut index = 0;
        while let Some(waiter) = state.line.get(index) {
            if state.deadline(waiter, first_attempt).is_none_or(|deadline| now < deadline) {
                index += 1;
                continue;
            }
            let (ahead, trouble) = (state.ahead_of(index), state.trouble.as_deref().cloned());
            let (unheard, held_here) = (!state.heard, state.stage == Stage::Held);
            let waiter = state.line.remove(index);
            late.extend(waiter.map(|waiter| Late { waiter, ahead, trouble, unheard, held_here }));
        }
        drop(state);
        if !late.is_empty() {
            self.moved.notify_one();
        }
        late
    }
}

impl State {
    /// Returns whether the first claim has neither been answered nor failed yet.
    fn attempt_pending(&self) -> bool {
        !self.heard && self.trouble.is_none()
    }

    /// Returns when a wait ends. Until the first attempt is complete, it lasts at least `first_attempt`.
    fn deadline(&self, waiter: &Waiter, first_attempt: Duration) -> Option<BootTime> {
        let least = if self.attempt_pending() { first_attempt } else { Duration::ZERO };
        Some(waiter.deadline()?.max(waiter.asked.after(least)))
    }

    fn head(&mut self) -> Option<&Waiter> {
        while self.line.front().is_some_and(|waiter| waiter.ticket.is_over()) {
            self.line.pop_front();
        }
        self.line.iter().find(|waiter| waiter.ticket.is_waiting())
    }

    fn first_on(&self, terms: &Terms) -> Option<usize> {
        self.line.iter().position(|waiter| waiter.ticket.is_waiting() && waiter.terms.agree(terms))
    }

    /// Returns the number of holders and waiters ahead of the waiter at `index`, if known.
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
