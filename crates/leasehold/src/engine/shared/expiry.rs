//! Reports the expiry of a lease on time even while the engine thread is blocked, for example by a custom
//! store.
//!
//! The engine normally notices first. Only leases that have a listener are watched, by a thread that starts
//! with the first such lease and stops with the engine.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, Weak};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock};

use crate::engine::state::LeaseInner;

/// Minimum time between scans.
const MIN_PAUSE: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(crate) struct ExpiryTimer {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    leases: Vec<Weak<LeaseInner>>,
    /// The time of the next scan, or `None` if no lease is watched.
    next_scan: Option<BootTime>,
    started: bool,
    stopped: bool,
}

impl ExpiryTimer {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Marks this lease as lost when it expires.
    pub(crate) fn watch(self: &Arc<Self>, lease: &Arc<LeaseInner>) {
        if lease.is_forked() || !lease.clock().is_system() || !lease.first_listener() {
            return;
        }
        let mut state = self.state();
        if state.leases.len() == state.leases.capacity() {
            state.leases.retain(|lease| lease.strong_count() > 0);
            // Keeps this cleanup rare where most of them are still held.
            let live = state.leases.len();
            state.leases.reserve(live);
        }
        state.leases.push(Arc::downgrade(lease));
        if !state.started {
            let timer = self.clone();
            let clock = lease.clock().clone();
            let thread = std::thread::Builder::new().name("leasehold-timer".to_owned());
            state.started = thread.spawn(move || timer.run(&clock)).is_ok();
        }
        self.scan_by(&mut state, lease.valid_until());
    }

    /// Takes note of a lease's new deadline.
    pub(crate) fn reschedule(&self, lease: &LeaseInner) {
        if lease.is_listened_to() {
            self.scan_by(&mut self.state(), lease.valid_until());
        }
    }

    fn scan_by(&self, state: &mut State, at: BootTime) {
        if state.next_scan.is_none_or(|next| at < next) {
            state.next_scan = Some(at);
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
                None => self.changed.wait(state).ignore_poison(),
                Some(Duration::ZERO) => {
                    let expired = state.take_expired(clock.now());
                    // Unlock first: a waker may run its task inline.
                    drop(state);
                    for lease in &expired {
                        drop(lease.check());
                    }
                    self.state()
                }
                Some(pause) => self.changed.wait_timeout(state, pause).ignore_poison().0,
            };
        }
    }
}

impl State {
    /// Drops the leases that have ended, returns those that have expired, and schedules the next scan.
    fn take_expired(&mut self, now: BootTime) -> Vec<Arc<LeaseInner>> {
        let mut expired = Vec::new();
        let mut next = None::<BootTime>;
        self.leases.retain(|lease| {
            let Some(lease) = lease.upgrade() else { return false };
            let until = lease.valid_until();
            if until <= now {
                expired.push(lease);
                return false;
            }
            next = Some(next.map_or(until, |next| next.min(until)));
            true
        });
        self.next_scan = next.map(|next| next.max(now.after(MIN_PAUSE)));
        expired
    }
}
