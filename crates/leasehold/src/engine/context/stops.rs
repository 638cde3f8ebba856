//! Notices that this process was stopped or starved, so that the store is not blamed for that time.

use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

use leasehold_core::{BootTime, Clock};

use crate::engine::claim::OVERSLEPT;

/// How often a timeout reads the clock. A single timer would miss a stop that ends just before it is due.
const TICK: Duration = Duration::from_millis(250);
/// The most stops that one timeout leaves out, so that it also ends in a process that is always starved.
const MAX_STOPS: u32 = 3;

/// The stops of this process, as far as late timers show them.
#[derive(Debug)]
pub(crate) struct Stops {
    clock: Clock,
    resumed_at: Cell<Option<BootTime>>,
}

impl Stops {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, resumed_at: Cell::default() }
    }

    /// Returns when the last stop ended.
    pub(crate) fn resumed_at(&self) -> Option<BootTime> {
        self.resumed_at.get()
    }

    /// Records a stop if a wait that should have ended by `due` has ended much later. Returns whether it has.
    pub(crate) fn check(&self, due: BootTime) -> bool {
        let now = self.clock.now();
        // A clock that a test advances always jumps, and the test expects its timeouts to end.
        let was_stopped = self.clock.runs() && now.since(due) > OVERSLEPT;
        if was_stopped {
            self.resumed_at.set(Some(now));
        }
        was_stopped
    }

    /// Like [`Clock::within`], but counts only the time in which this process runs. After a stop, the timer would
    /// otherwise fire before the response in the socket is read, or before a request's next round trip.
    pub(crate) async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut left = limit;
        let mut stops = 0;
        loop {
            let tick = if self.clock.runs() { left.min(TICK) } else { left };
            let began = self.clock.now();
            let output = self.clock.within(tick, future.as_mut()).await;
            let was_stopped = self.check(began.after(tick));
            if output.is_some() {
                return output;
            }
            if was_stopped && stops < MAX_STOPS {
                stops += 1;
                continue;
            }
            left = left.saturating_sub(self.clock.now().since(began).max(tick));
            if left.is_zero() {
                return None;
            }
        }
    }
}
