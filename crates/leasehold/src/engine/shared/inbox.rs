//! The leases that callers have claimed from their own threads, until the watchdog takes them over.
//!
//! The engine empties the inbox before each command and at a short interval. Until then, a lease can be
//! released from its holder's thread too.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;

use crate::engine::state::LeaseInner;
use crate::engine::state::renewal::RenewalState;

/// How long a lease stays in the inbox at most.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);
/// The shortest TTL of a lease in the inbox, which puts its first renewal well after it has left.
pub(crate) const MIN_TTL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Inbox(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    leases: Vec<(Arc<LeaseInner>, RenewalState)>,
    /// Whether a task empties the inbox at intervals.
    polled: bool,
    /// Whether a lease was added in the current interval.
    used: bool,
    closed: bool,
}

impl Inbox {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().ignore_poison()
    }

    /// Adds a lease. Returns whether the caller must have the engine start its task, or gives the renewal state
    /// back if the engine has shut down.
    pub(crate) fn add(&self, lease: Arc<LeaseInner>, renewal: RenewalState) -> Result<bool, RenewalState> {
        let mut state = self.lock();
        if state.closed {
            return Err(renewal);
        }
        state.leases.push((lease, renewal));
        state.used = true;
        Ok(!std::mem::replace(&mut state.polled, true))
    }

    /// Removes a lease, unless the watchdog has taken it over.
    pub(crate) fn remove(&self, lease: &LeaseInner) -> Option<RenewalState> {
        self.remove_if(lease, |_| true)
    }

    /// Like [`remove`](Self::remove), for a lease that meets a condition.
    pub(crate) fn remove_if(
        &self,
        lease: &LeaseInner,
        condition: impl Fn(&RenewalState) -> bool,
    ) -> Option<RenewalState> {
        let leases = &mut self.lock().leases;
        let index = leases.iter().rposition(|(other, renewal)| other.id == lease.id && condition(renewal))?;
        Some(leases.swap_remove(index).1)
    }

    pub(crate) fn take(&self) -> Vec<(Arc<LeaseInner>, RenewalState)> {
        std::mem::take(&mut self.lock().leases)
    }

    /// Ends an interval, and returns whether a lease was added in it. If not, the task must empty the inbox and end.
    pub(crate) fn end_interval(&self) -> bool {
        let mut state = self.lock();
        state.polled = std::mem::take(&mut state.used);
        state.polled
    }

    pub(crate) fn close(&self) {
        self.lock().closed = true;
    }
}
