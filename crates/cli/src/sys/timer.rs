//! A timer that keeps counting while the machine is suspended, as leases do.

use std::time::Duration;

use leasehold::{BootTime, Clock};

/// A timer on the boot clock.
///
/// tokio's timers stop during suspend, so they would still be waiting long after the lease has expired. A
/// timerfd on `CLOCK_BOOTTIME` fires as soon as the machine resumes.
#[derive(Debug)]
pub(crate) struct Timer {
    #[cfg(target_os = "linux")]
    timer: Option<tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>>,
}

impl Timer {
    /// Creates an unset timer. Falls back to tokio's timers if the kernel has no such timerfd.
    #[cfg(target_os = "linux")]
    pub(crate) fn new() -> Self {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Boottime, flags).ok();
        Self { timer: timer.and_then(|timer| crate::sys::ffi::readable(timer).ok()) }
    }

    /// Creates an unset timer.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new() -> Self {
        Self {}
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
            self.sleep(left).await;
        }
    }

    #[cfg(target_os = "linux")]
    async fn sleep(&self, left: Duration) {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};
        let zero = Timespec { tv_sec: 0, tv_nsec: 0 };
        let time = Itimerspec { it_interval: zero, it_value: Timespec::try_from(left).unwrap_or(zero) };
        if let Some(timer) = &self.timer
            && timerfd_settime(timer, TimerfdTimerFlags::empty(), &time).is_ok()
            && let Ok(mut ready) = timer.readable().await
        {
            let mut count = [0; 8];
            let _ = rustix::io::read(timer, &mut count);
            ready.clear_ready();
        } else {
            tokio::time::sleep(left).await;
        }
    }

    #[cfg(not(target_os = "linux"))]
    async fn sleep(&self, left: Duration) {
        tokio::time::sleep(left).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fires_on_time_and_can_be_reset() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (clock, timer) = (Clock::system(), Timer::new());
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
