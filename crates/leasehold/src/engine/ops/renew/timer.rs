//! The watchdog's timer. It follows the boot clock, so it also fires if the deadline passed during suspend.

use std::time::Duration;

use leasehold_core::{BootTime, Clock};

use crate::sys::BootTimer;

/// How often to poll the boot clock if the system has no timer for it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A reusable timer on the boot clock.
///
/// Tokio's timer stops during suspend. After a resume, the holder of a lease that expired an hour ago would not be
/// notified until the old timer ran out.
#[derive(Debug)]
pub(crate) struct Timer {
    clock: Clock,
    kernel: Option<BootTimer>,
}

impl Timer {
    /// Creates a timer. Requires a runtime with I/O enabled, unless the clock is simulated.
    pub(crate) fn new(clock: Clock) -> Self {
        Self { kernel: clock.is_system().then(BootTimer::new).flatten(), clock }
    }

    /// Sleeps until the boot clock reaches `until`, or forever if it is `None`.
    pub(crate) async fn until(&self, until: Option<BootTime>) {
        let Some(until) = until else { return std::future::pending().await };
        let mut moves = self.clock.moves();
        while self.clock.now() < until {
            tokio::select! {
                () = self.wait_once(until) => {}
                _ = moves.changed() => {}
            }
        }
    }

    async fn wait_once(&self, until: BootTime) {
        if let Some(kernel) = &self.kernel {
            let nanos = until.as_nanos().saturating_add_signed(self.clock.ahead_nanos().saturating_neg());
            if kernel.wait(Duration::from_nanos(nanos.max(1))).await.is_ok() {
                return;
            }
        }
        // Only the system's clock sees a suspend.
        let next =
            if self.clock.is_system() { self.clock.now().after(POLL_INTERVAL).min(until) } else { until };
        self.clock.sleep_until(next).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn timer_fires_at_the_deadline_and_after_a_clock_jump() {
        let clock = Clock::system();
        let timer = Timer::new(clock.clone());
        let until = clock.now().after(Duration::from_millis(20));
        timer.until(Some(until)).await;
        assert!(clock.now() >= until);
        let until = clock.now().after(Duration::from_secs(3600));
        let waits = timer.until(Some(until));
        tokio::pin!(waits);
        assert!(tokio::time::timeout(Duration::from_millis(5), &mut waits).await.is_err());
        clock.advance(Duration::from_secs(3600));
        waits.await;
    }
}
