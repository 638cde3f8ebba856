//! Tracks whether a future that holds some of its locks and waits for the rest is still polled. Its leases
//! are renewed only while it is.

use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use leasehold_core::poison::IgnorePoison as _;
use leasehold_core::{BootTime, Clock};

/// The last poll time and the waker of one future.
#[derive(Debug)]
pub(crate) struct Heartbeat {
    clock: Clock,
    beat: Mutex<(BootTime, Option<Waker>)>,
}

impl Heartbeat {
    pub(crate) fn new(clock: Clock) -> Arc<Self> {
        let beat = Mutex::new((clock.now(), None));
        Arc::new(Self { clock, beat })
    }

    /// Records a poll. Called by the future each time that it is polled.
    pub(crate) fn beat(&self, context: &Context<'_>) {
        let beat = (self.clock.now(), Some(context.waker().clone()));
        *self.beat.lock().ignore_poison() = beat;
    }

    /// Returns whether the future was polled in the last `within`, and wakes it so that a live one passes the
    /// next check. The engine calls this before a renewal, so that an unpolled future cannot hold some of its
    /// locks forever.
    ///
    /// This uses a timestamp instead of a flag because the future's leases share it and are checked together.
    pub(crate) fn is_polled(&self, within: Duration) -> bool {
        let (last, waker) = self.beat.lock().ignore_poison().clone();
        // Wake outside the lock, because a waker may poll the future inline.
        if let Some(waker) = waker {
            crate::engine::panics::wake(waker);
        }
        self.clock.now().since(last) <= within || leasehold_core::fault!("unpolled_acquire_renewed")
    }
}
