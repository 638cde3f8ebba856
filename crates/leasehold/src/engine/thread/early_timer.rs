//! Keeps a short timer pending while the engine is busy, so that the timeouts of requests need no system calls.
//!
//! Tokio wakes its driver for each new timer that is due before all those that were pending when the thread last
//! waited, even if that thread sets the timer itself. Between the requests of a single caller, no timer is pending.
//! Each nested timeout would then cost a wake-up: five for one lock on Redis.

use std::time::Duration;

use leasehold_core::BootTime;

/// How long the timer runs. It only helps timeouts that are longer.
const PERIOD: Duration = Duration::from_millis(100);
/// The number of commands in one period that starts the timer. Its end wakes the thread, which a quiet client is spared.
const BUSY_COMMANDS: u64 = 16;

/// Counts the engine's commands, and starts the timer at most once per period.
#[derive(Debug, Default)]
pub(super) struct EarlyTimer {
    period_ends: BootTime,
    commands: u64,
}

impl EarlyTimer {
    pub(super) fn note_command(&mut self, now: BootTime) {
        if now >= self.period_ends {
            self.period_ends = now.after(PERIOD);
            self.commands = 0;
        }
        self.commands += 1;
        if self.commands == BUSY_COMMANDS {
            tokio::spawn(tokio::time::sleep(PERIOD));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running_timers() -> usize {
        tokio::runtime::Handle::current().metrics().num_alive_tasks()
    }

    #[tokio::test(start_paused = true)]
    async fn a_quiet_engine_starts_no_timer() {
        let mut timer = EarlyTimer::default();
        for step in 0..1000 {
            timer.note_command(BootTime::default().after(PERIOD / 10 * step));
        }
        assert_eq!(running_timers(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_engine_starts_one_timer_per_period() {
        let mut timer = EarlyTimer::default();
        for step in 0..300 {
            timer.note_command(BootTime::default().after(PERIOD / 100 * step));
        }
        assert_eq!(running_timers(), 3);
        tokio::time::sleep(PERIOD * 2).await;
        assert_eq!(running_timers(), 0);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(start_paused = true)]
    #[cfg_attr(xtask, tier(full))]
    async fn a_timeout_of_a_busy_engine_does_not_wake_the_driver() {
        use futures_util::FutureExt as _;

        use crate::engine::context::stops::Stops;

        /// Returns this thread's number of `write` calls, by which Tokio wakes its driver.
        fn writes() -> Option<u64> {
            let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
            let count = counters.lines().find_map(|line| line.strip_prefix("syscw: "))?;
            // Some sandboxes always report 0.
            count.parse().ok().filter(|count| *count > 0)
        }

        async fn wakeups_of_a_timeout() -> Option<u64> {
            // Lets the driver see the pending timers.
            tokio::time::sleep(Duration::from_millis(1)).await;
            let stops = Stops::new(leasehold_core::Clock::system());
            let before = writes()?;
            let request = stops.within(Duration::from_secs(5), std::future::pending::<()>());
            assert!(request.now_or_never().is_none());
            Some(writes()? - before)
        }

        let Some(without_timer) = wakeups_of_a_timeout().await else {
            println!("skipped: this kernel does not count system calls");
            return;
        };
        assert_eq!(without_timer, 1, "if Tokio no longer wakes its own thread, remove the timer");
        let mut timer = EarlyTimer::default();
        for _ in 0..BUSY_COMMANDS {
            timer.note_command(BootTime::default());
        }
        assert_eq!(wakeups_of_a_timeout().await, Some(0));
    }
}
