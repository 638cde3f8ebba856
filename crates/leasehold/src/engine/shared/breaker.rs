//! The circuit breaker, which lets acquires with a fallback skip a store that is known to be down.
//!
//! One failure shows only that one name cannot be reached: its shard may hang, or its row be locked. Other names are
//! skipped only once a probe of many names has had no answer either.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Error, LockName, Result};

/// How long an acquire takes before other names are probed, unless the timeout is short.
const PROBE_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Breaker {
    interval: Duration,
    /// The longest that a trial takes during an outage.
    timeout: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The outage of the whole store.
    whole: Option<Outage>,
    /// The outages of single names.
    names: HashMap<LockName, Outage>,
    /// The number of times that the store has answered.
    answers: u64,
    next_probe: BootTime,
}

#[derive(Debug)]
struct Outage {
    error: Error,
    next_trial: BootTime,
}

/// The start of a probe of other names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Probe {
    sent: BootTime,
    answers: u64,
}

impl Breaker {
    pub(crate) fn new(interval: Duration, timeout: Duration) -> Self {
        Self { interval, timeout, state: Mutex::default() }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Returns the outage's error, unless the caller should try the store.
    pub(crate) fn admit(&self, name: &LockName, now: BootTime) -> Result<()> {
        let state = &mut *self.lock();
        match state.whole.as_mut().or_else(|| state.names.get_mut(name)) {
            Some(outage) if now < outage.next_trial => Err(outage.error.clone()),
            Some(outage) => {
                // A trial that is cancelled reports nothing, so the next one must not depend on its result.
                outage.next_trial = now.after(self.timeout).after(self.interval);
                Ok(())
            }
            None => Ok(()),
        }
    }

    pub(crate) fn probe_delay(&self) -> Duration {
        PROBE_DELAY.min(self.timeout / 4)
    }

    /// Returns a probe if the caller should send one. There is at most one per timeout.
    pub(crate) fn start_probe(&self, now: BootTime) -> Option<Probe> {
        let mut state = self.lock();
        (now >= state.next_probe).then(|| {
            state.next_probe = now.after(self.timeout);
            Probe { sent: now, answers: state.answers }
        })
    }

    /// Records that a probe has been answered, so that only names that have failed are skipped.
    pub(crate) fn narrow(&self) {
        self.lock().whole = None;
    }

    /// Records an acquire that found `name` unreachable, and its probe if that is still `unanswered`.
    pub(crate) fn open(&self, name: &LockName, unanswered: Option<Probe>, error: &Error, now: BootTime) {
        let outage = Outage { error: error.clone(), next_trial: now.after(self.interval) };
        let mut state = self.lock();
        let is_silent = unanswered.is_some_and(|probe| {
            probe.answers == state.answers && now.since(probe.sent) >= self.probe_delay() * 2
        });
        if is_silent || state.whole.is_some() {
            state.whole = Some(outage);
            state.names.clear();
            return;
        }
        if state.names.len() == state.names.capacity() {
            state.names.retain(|_, outage| now < outage.next_trial);
        }
        state.names.insert(name.clone(), outage);
    }

    /// Records that the store has answered.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        state.whole = None;
        state.names.clear();
        state.answers += 1;
    }
}
