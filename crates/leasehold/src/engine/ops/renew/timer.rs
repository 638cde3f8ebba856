//! The watchdog's timer. It follows the boot clock, so it also fires if the deadline passed during suspend.

use std::time::Duration;

use leasehold_core::{BootTime, Clock};

/// How often to poll the boot clock on platforms that have no timer for it.
#[cfg(not(target_os = "linux"))]
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A reusable timer on the boot clock.
#[derive(Debug)]
pub(crate) struct Timer {
    clock: Clock,
    #[cfg(target_os = "linux")]
    file: Option<tokio::io::unix::AsyncFd<std::os::fd::OwnedFd>>,
}

impl Timer {
    /// Creates a timer. Requires a runtime with I/O enabled, unless the clock is simulated.
    #[cfg(target_os = "linux")]
    #[expect(
        deprecated,
        reason = "the replacement is an unsafe function that requires the descriptor to stay open and \
                 unchanged, which an unshared `OwnedFd` already guarantees"
    )]
    pub(crate) fn new(clock: Clock) -> Self {
        use rustix::time::{TimerfdClockId, TimerfdFlags, timerfd_create};
        // Tokio's timer uses CLOCK_MONOTONIC, which stops during suspend. After a resume, the holder of a
        // lease that expired an hour ago would not be notified until the old timer ran out.
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let file = clock.is_the_machines().then(|| timerfd_create(TimerfdClockId::Boottime, flags).ok());
        let file = file.flatten().and_then(|file| tokio::io::unix::AsyncFd::new(file).ok());
        Self { clock, file }
    }

    /// Creates a timer. Requires a runtime with timers enabled.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock }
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

    #[cfg(target_os = "linux")]
    async fn wait_once(&self, until: BootTime) {
        use rustix::time::{Itimerspec, TimerfdTimerFlags, Timespec, timerfd_settime};
        let Some(file) = &self.file else {
            return self.clock.sleep_until(until).await;
        };
        let nanos = until.as_nanos().saturating_add_signed(self.clock.ahead_nanos().saturating_neg()).max(1);
        let at = Duration::from_nanos(nanos);
        let value = Timespec {
            tv_sec: i64::try_from(at.as_secs()).unwrap_or(i64::MAX),
            tv_nsec: at.subsec_nanos().into(),
        };
        let once = Itimerspec { it_interval: Timespec { tv_sec: 0, tv_nsec: 0 }, it_value: value };
        if timerfd_settime(file, TimerfdTimerFlags::ABSTIME, &once).is_err() {
            return self.clock.sleep_until(until).await;
        }
        if let Ok(mut ready) = file.readable().await {
            let _expirations = rustix::io::read(file, &mut [0; 8]);
            ready.clear_ready();
        }
    }

    #[cfg(not(target_os = "linux"))]
    async fn wait_once(&self, until: BootTime) {
        let soon = self.clock.now().after(POLL_INTERVAL).min(until);
        self.clock.sleep_until(soon).await;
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
