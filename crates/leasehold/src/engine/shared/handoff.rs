//! Local handoff: passes a lease directly to the next waiting task of this process.
//!
//! The handoff happens on the releasing thread, without contacting the store or the engine. The watchdog picks
//! up the current holder when it next checks the lease.

use std::sync::Arc;
use std::time::Duration;

use leasehold_core::{BootTime, Cohort, Grant};

use crate::engine::options::AcquireOptions;
use crate::engine::shared::waiter::Waiter;
use crate::engine::state::LeaseInner;

/// The initial number of tokens to reserve when several local tasks want the lock.
pub(super) const INITIAL_RESERVE: u32 = 101;
/// The maximum number of tokens to reserve, when they are used up quickly.
const MAX_RESERVE: u32 = 1001;
/// A task that does not receive a handoff within this time is skipped.
pub(crate) const HANDOFF_TIMEOUT: Duration = Duration::from_millis(100);

/// The state of a lease that is handed from task to task.
#[derive(Debug)]
pub(crate) struct Handoff {
    /// The current tenure.
    pub(crate) lease: Arc<LeaseInner>,
    options: Arc<AcquireOptions>,
    /// The grant. Its `tenures` field is stale: `lease.count` is the current number.
    cohort: Cohort,
    /// The TTL of the last grant or renewal.
    pub(crate) granted: Duration,
    /// Whether the last renewal failed. If so, there are no handoffs until one succeeds.
    pub(crate) failing: bool,
}

impl Handoff {
    /// Creates the state for the first holder of a grant that was requested at `sent`.
    pub(crate) fn new(
        lease: Arc<LeaseInner>,
        options: Arc<AcquireOptions>,
        grant: Grant,
        sent: BootTime,
    ) -> Self {
        let cohort = Cohort { first: grant.token, run: grant.tokens, since: sent, tenures: 1 };
        Self { lease, options, cohort, granted: grant.ttl, failing: false }
    }

    /// Starts the tenure that follows `from`, with a higher token. Returns `None` if the waiter has other options, a
    /// fairness limit has been reached, or too little of the lease is left.
    pub(super) fn advance(
        &mut self,
        from: &LeaseInner,
        to: &Waiter,
        now: BootTime,
    ) -> Option<Arc<LeaseInner>> {
        // A lease that is still within its `at_least` time goes back to the store, which applies the cooldown.
        let needs_cooldown =
            !from.is_unused() && now.since(self.cohort.since) < self.options.lock_delay.at_least;
        if self.lease.id != from.id
            || self.failing
            || needs_cooldown
            || !to.options().is_compatible(&self.options)
        {
            return None;
        }
        let token = Cohort { tenures: from.count, ..self.cohort }.next(now, from.until(), self.granted)?;
        self.lease = from.next(to.options(), token, now, to.max_stall(HANDOFF_TIMEOUT));
        Some(self.lease.clone())
    }

    /// Adapts a reservation to actual use: unused tokens would push the counter ahead of the clock.
    pub(super) fn next_reserve(&self, reserve: u32) -> u32 {
        match (self.lease.count, self.cohort.run) {
            (used, run) if used >= run => run.saturating_mul(4).min(MAX_RESERVE),
            (used, _) if used < reserve / 4 => INITIAL_RESERVE,
            _ => reserve,
        }
    }
}
