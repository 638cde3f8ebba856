//! Reports the expiry of a lease on time even while the engine thread is blocked, for example by a custom
//! store.
//!
//! The engine normally notices first. Only leases that have a listener are watched, by a thread that starts
//! with the first such lease and stops with the engine.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use leasehold_core::{BootTime, Clock};

use crate::engine::state::Hold;

/// Minimum time between scans.
const MIN_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(crate) struct ExpiryTimer {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    holds: Vec<Weak<Hold>>,
    /// The time of the next scan, or `None` if no lease is watched.
    next_scan: Option<BootTime>,
    started: bool,
    stopped: bool,
}

impl ExpiryTimer {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks this lease as lost when it expires.
    pub(crate) fn watch(self: &Arc<Self>, hold: &Arc<Hold>) {
        if hold.is_forked() || !hold.clock.is_the_machines() || !hold.first_listener() {
            return;
        }
        let mut state = self.state();
        if state.holds.len() == state.holds.capacity() {
            state.holds.retain(|hold| hold.strong_count() > 0);
            // Keeps this cleanup rare where most of them are still held.
            let live = state.holds.len();
            state.holds.reserve(live);
        }
        state.holds.push(Arc::downgrade(hold));
        if !state.started {
            let (timer, clock) = (self.clone(), hold.clock.clone());
            let thread = std::thread::Builder::new().name("leasehold-timer".to_owned());
            state.started = thread.spawn(move || timer.run(&clock)).is_ok();
        }
        if state.next_scan.is_none_or(|next| hold.until() < next) {
            state.next_scan = Some(hold.until());
            self.changed.notify_one();
        }
    }

    pub(crate) fn stop(&self) {
        self.state().stopped = true;
        self.changed.notify_one();
    }

    fn run(&self, clock: &Clock) {
        let mut state = self.state();
        while !state.stopped {
            let pause = state.next_scan.map(|next| next.since(clock.now()));
            state = match pause {
                None => self.changed.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(Duration::ZERO) => {
                    let expired = state.take_expired(clock.now());
                    // Unlock first: a waker may run its task inline.
                    drop(state);
                    expired.iter().for_each(|hold| drop(hold.check()));
                    self.state()
                }
                Some(pause) => {
                    self.changed.wait_timeout(state, pause).unwrap_or_else(PoisonError::into_inner).0
                }
            };
        }
    }
}

impl State {
    /// Drops the leases that have ended, returns those that have expired, and schedules the next scan.
    fn take_expired(&mut self, now: BootTime) -> Vec<Arc<Hold>> {
        let (mut expired, mut next) = (Vec::new(), None::<BootTime>);
        self.holds.retain(|hold| {
            let Some(hold) = hold.upgrade() else { return false };
            let until = hold.until();
            if until <= now {
                expired.push(hold);
                return false;
            }
            next = Some(next.map_or(until, |next| next.min(until)));
            true
        });
        self.next_scan = next.map(|next| next.max(now.after(MIN_PAUSE)));
        expired
    }
}
