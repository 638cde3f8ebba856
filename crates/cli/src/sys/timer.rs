//! A timer that keeps counting while the machine is suspended, as leases do.

use std::time::Duration;

use leasehold::{BootTime, Clock};

use super::os;

/// How often to check for something that the system does not announce.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A timer on the boot clock. tokio's timers stop during suspend, so they would still be waiting long after the lease
/// has expired.
#[derive(Debug)]
pub(crate) struct Timer(os::Sleeper);

impl Timer {
    /// Creates an unset timer.
    pub(crate) fn new() -> Self {
        Self(os::Sleeper::new())
    }

    /// Waits until `at`, or forever if it is `None`.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe. Each call sets the timer again.
    pub(crate) async fn at(&self, clock: &Clock, at: Option<BootTime>) {
        let Some(at) = at else { return std::future::pending().await };
        loop {
            let left = at.since(clock.now());
            if left.is_zero() {
                return;
            }
            self.0.sleep(left).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fires_on_time_and_can_be_reset() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let clock = Clock::system();
            let timer = Timer::new();
            let start = clock.now();
            for millis in [30, 10] {
                let until = clock.now().after(Duration::from_millis(millis));
                let far = clock.now().after(Duration::from_secs(3600));
                tokio::select! {
                    biased;
                    () = timer.at(&clock, Some(far)) => panic!("the timer fired early"),
                    () = tokio::time::sleep(Duration::from_millis(5)) => {}
                }
                timer.at(&clock, Some(until)).await;
                assert!(clock.now() >= until);
            }
            assert!(clock.now().since(start) < Duration::from_secs(10));
            timer.at(&clock, Some(start)).await;
        });
    }
}
