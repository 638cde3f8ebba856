//! The local wait queue: the tasks of this process that want the same lock share one claim in the store.
//!
//! A queue exists only while a lock is contended. Tasks join and leave it directly, from any thread. The engine runs
//! the acquire loop for whichever waiter is first at the time.

mod handoff;
pub(crate) mod registry;
pub(crate) mod reply;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use leasehold_core::{BootTime, Error, LockName};
use tokio::sync::Notify;
use tokio::task::AbortHandle;

pub(crate) use handoff::Handoff;

use crate::engine::deadlock::nesting::Caller;
use crate::engine::options::AcquireOptions;
use crate::engine::wait_queue::reply::ReplySlot;

/// A task that waits for a lock.
#[derive(Debug, Clone)]
pub(crate) struct Waiter {
    /// Identifies the acquire within its client.
    pub(crate) seq: u64,
    pub(crate) reply: Arc<ReplySlot>,
    pub(crate) options: Arc<AcquireOptions>,
    pub(crate) requested_at: BootTime,
    /// The timeout, counted from `requested_at`.
    pub(crate) wait: Option<Duration>,
    /// Whether a failure should look up the holder.
    pub(crate) identify_holder: bool,
    pub(crate) caller: Caller,
}

impl Waiter {
    /// Returns when the wait ends, if it is to last at least `min_wait`.
    pub(crate) fn deadline(&self, min_wait: Duration) -> Option<BootTime> {
        Some(self.requested_at.after(self.wait?.max(min_wait)))
    }
}

/// A waiter that has timed out, and what was known at that time.
#[derive(Debug)]
pub(crate) struct TimedOutWaiter {
    pub(crate) waiter: Waiter,
    /// The number of holders and waiters that were ahead of it.
    pub(crate) ahead: Option<u32>,
    /// The store's last error, if no request has succeeded since.
    pub(crate) last_error: Option<Error>,
    /// Whether the store had not yet responded in the current acquire loop.
    pub(crate) store_silent: bool,
    /// Whether a task of this process holds the lock.
    pub(crate) held_here: bool,
}

impl TimedOutWaiter {
    /// Describes a waiter whose first attempt has had no response.
    pub(crate) fn unanswered(waiter: Waiter) -> Self {
        Self { waiter, ahead: None, last_error: None, store_silent: true, held_here: false }
    }
}

/// The state of a local queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The queue has been removed.
    Idle,
    /// A claim is in progress for the first waiter.
    Acquiring,
    /// A local task holds the lease.
    Held,
}

/// The local wait queue of one lock.
#[derive(Debug)]
pub(crate) struct WaitQueue {
    pub(crate) name: LockName,
    /// The sequence number of the only waiter, if the queue is private to one acquire: a try, a reader or a
    /// semaphore. If `None`, other tasks may join.
    pub(crate) single: Option<u64>,
    state: Mutex<State>,
    stage_changed: Notify,
    changed: Notify,
    /// Notified when a deadline may have moved earlier.
    deadline_moved: Notify,
}

#[derive(Debug)]
struct State {
    stage: Stage,
    waiters: VecDeque<Waiter>,
    /// The handoff state, while a local task holds the lease and can pass it on.
    handoff: Option<Box<Handoff>>,
    /// How many tokens to reserve with the next claim.
    reserve: u32,
    /// Whether this queue has already had a lease with local handoffs enabled.
    had_handoffs: bool,
    /// The next deadline of the timeout task, if that task is running.
    alarm: Option<BootTime>,
    /// The timeout task.
    timeout_task: Option<AbortHandle>,
    /// Whether a task is watching for unclaimed handoffs.
    handoffs_watched: bool,
    /// The store's last error, if no request has succeeded since.
    last_error: Option<Box<Error>>,
    /// Whether the store has responded in the current acquire loop.
    responded: bool,
    /// The number of claims ahead of this queue's claim, as last reported by the store.
    ahead: Option<u32>,
}

impl WaitQueue {
    fn new(name: LockName, single: Option<u64>, stage: Stage) -> Arc<Self> {
        let state = State {
            stage,
            waiters: VecDeque::new(),
            handoff: None,
            reserve: handoff::INITIAL_RESERVE,
            had_handoffs: false,
            alarm: None,
            timeout_task: None,
            handoffs_watched: false,
            last_error: None,
            responded: stage == Stage::Held,
            ahead: None,
        };
        let (stage_changed, changed, deadline_moved) = (Notify::new(), Notify::new(), Notify::new());
        Arc::new(Self { name, single, state: Mutex::new(state), stage_changed, changed, deadline_moved })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn stage(&self) -> Stage {
        self.lock().stage
    }

    pub(crate) fn set_stage(&self, stage: Stage) {
        self.lock().stage = stage;
        self.stage_changed.notify_waiters();
    }

    /// Waits until the acquire loop has ended.
    pub(crate) async fn acquire_loop_ended(&self) {
        while self.stage() == Stage::Acquiring {
            self.stage_changed.notified().await;
        }
    }

    /// Appends a waiter. Returns whether the engine must start the timeout task.
    fn join(&self, waiter: Waiter) -> bool {
        let mut state = self.lock();
        let deadline = waiter.deadline(Duration::ZERO);
        if state.stage == Stage::Acquiring && state.head().is_none() {
            // The last response was for waiters that have left.
            state.responded = false;
        }
        state.waiters.push_back(waiter);
        if deadline.zip(state.alarm).is_some_and(|(deadline, alarm)| deadline < alarm) {
            self.deadline_moved.notify_one();
        }
        deadline.is_some() && state.alarm.is_none()
    }

    /// Adds the waiter that arrived before the queue existed.
    pub(crate) fn push_front(&self, waiter: Waiter) {
        self.lock().waiters.push_front(waiter);
        self.deadline_moved.notify_one();
    }

    /// Returns the first task that is still waiting.
    pub(crate) fn head(&self) -> Option<Waiter> {
        self.lock().head().cloned()
    }

    /// Moves to `Acquiring` if there is a waiter, and otherwise to `Idle`. Returns whether there is a waiter.
    pub(crate) fn resume(&self) -> bool {
        let mut state = self.lock();
        let wanted = state.head().is_some();
        state.stage = if wanted { Stage::Acquiring } else { Stage::Idle };
        state.responded = false;
        if !wanted {
            state.alarm = None;
            state.timeout_task.take().iter().for_each(AbortHandle::abort);
        }
        drop(state);
        self.stage_changed.notify_waiters();
        wanted
    }

    /// Returns the first waiter whose options are compatible with `options`.
    pub(crate) fn first_compatible(&self, options: &AcquireOptions) -> Option<Waiter> {
        let state = self.lock();
        state.first_compatible(options).and_then(|index| state.waiters.get(index)).cloned()
    }

    /// Removes a waiter.
    pub(crate) fn leave(&self, seq: u64) {
        let mut state = self.lock();
        if let Some(index) = state.waiters.iter().position(|waiter| waiter.seq == seq) {
            state.waiters.remove(index);
        }
        drop(state);
        self.changed.notify_one();
    }

    /// If a local task holds the lock and the queue will stay empty until a task joins, ends its timeout task and
    /// returns the stage that a new queue would start in. That requires handoffs to be off, because a task that does
    /// not claim its handoff is queued again.
    fn retire(&self) -> Option<Stage> {
        let mut state = self.lock();
        if state.stage != Stage::Held || !state.waiters.is_empty() || state.handoff.is_some() {
            return None;
        }
        state.timeout_task.take().iter().for_each(AbortHandle::abort);
        Some(if state.responded { Stage::Held } else { Stage::Acquiring })
    }

    /// Returns the tasks that are still waiting.
    pub(crate) fn waiting(&self) -> Vec<Waiter> {
        let state = self.lock();
        state.waiters.iter().filter(|waiter| waiter.reply.is_waiting()).cloned().collect()
    }

    /// Fails all waiters with this error. Returns those that were still waiting.
    pub(crate) fn fail(&self, error: &Error) -> Vec<Waiter> {
        let waiters = std::mem::take(&mut self.lock().waiters);
        self.changed.notify_one();
        waiters.into_iter().filter(|waiter| waiter.reply.fail(error)).collect()
    }

    /// Waits until the queue is empty or its first waiter's options are incompatible with `options`.
    pub(crate) async fn no_longer_wants(&self, options: &AcquireOptions) {
        while self.lock().head().is_some_and(|head| head.options.is_compatible(options)) {
            self.changed.notified().await;
        }
    }

    /// Records the store's last error, or `None` after a success.
    pub(crate) fn set_last_error(&self, last_error: Option<Error>) {
        self.update_attempt(|state| state.last_error = last_error.map(Box::new));
    }

    /// Records whether the store has responded in the current acquire loop.
    pub(crate) fn set_responded(&self, responded: bool) {
        self.update_attempt(|state| state.responded = responded);
    }

    /// Applies a change, and has the deadlines checked again if it completes the first attempt.
    fn update_attempt(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        let pending = state.attempt_pending();
        change(&mut state);
        if pending && !state.attempt_pending() && state.alarm.is_some() {
            self.deadline_moved.notify_one();
        }
    }

    pub(crate) fn set_ahead(&self, ahead: Option<u32>) {
        self.lock().ahead = ahead;
    }

    /// Returns whether a waiter has a timeout but no timeout task is running.
    pub(crate) fn needs_timeout_task(&self) -> bool {
        let state = self.lock();
        state.alarm.is_none() && state.waiters.iter().any(|waiter| waiter.wait.is_some())
    }

    /// Records the timeout task.
    pub(crate) fn set_timeout_task(&self, timeout_task: AbortHandle) {
        self.lock().timeout_task = Some(timeout_task);
    }

    /// Records and returns the earliest deadline. On `None`, the timeout task must end.
    pub(crate) fn next_deadline(&self, first_attempt: Duration) -> Option<BootTime> {
        let mut state = self.lock();
        state.alarm = state.waiters.iter().filter_map(|waiter| state.deadline(waiter, first_attempt)).min();
        state.alarm
    }

    /// Waits until a deadline may have moved earlier.
    pub(crate) async fn deadline_moved(&self) {
        self.deadline_moved.notified().await;
    }

    /// Removes and returns the waiters that have timed out.
    pub(crate) fn take_timed_out(&self, now: BootTime, first_attempt: Duration) -> Vec<TimedOutWaiter> {
        let mut state = self.lock();
        let mut timed_out = Vec::new();
        let mut index = 0;
        while let Some(waiter) = state.waiters.get(index) {
            if state.deadline(waiter, first_attempt).is_none_or(|deadline| now < deadline) {
                index += 1;
                continue;
            }
            let (ahead, last_error) = (state.ahead_of(index), state.last_error.as_deref().cloned());
            let (store_silent, held_here) = (!state.responded, state.stage == Stage::Held);
            let waiter = state.waiters.remove(index);
            timed_out.extend(waiter.map(|waiter| TimedOutWaiter {
                waiter,
                ahead,
                last_error,
                store_silent,
                held_here,
            }));
        }
        drop(state);
        if !timed_out.is_empty() {
            self.changed.notify_one();
        }
        timed_out
    }
}

impl State {
    /// Returns whether the first claim has neither been answered nor failed yet.
    fn attempt_pending(&self) -> bool {
        !self.responded && self.last_error.is_none()
    }

    /// Returns when a wait ends. Until the first attempt is complete, it lasts at least `first_attempt`.
    fn deadline(&self, waiter: &Waiter, first_attempt: Duration) -> Option<BootTime> {
        waiter.deadline(if self.attempt_pending() { first_attempt } else { Duration::ZERO })
    }

    fn head(&mut self) -> Option<&Waiter> {
        while self.waiters.front().is_some_and(|waiter| waiter.reply.is_over()) {
            self.waiters.pop_front();
        }
        self.waiters.iter().find(|waiter| waiter.reply.is_waiting())
    }

    fn first_compatible(&self, options: &AcquireOptions) -> Option<usize> {
        self.waiters
            .iter()
            .position(|waiter| waiter.reply.is_waiting() && waiter.options.is_compatible(options))
    }

    /// Returns the number of holders and waiters ahead of the waiter at `index`, if known.
    fn ahead_of(&self, index: usize) -> Option<u32> {
        let others = match self.stage {
            Stage::Idle => return None,
            Stage::Acquiring => self.ahead?,
            Stage::Held => 1,
        };
        let before = self.waiters.iter().take(index).filter(|waiter| waiter.reply.is_waiting()).count();
        Some(others.saturating_add(u32::try_from(before).unwrap_or(u32::MAX)))
    }
}
