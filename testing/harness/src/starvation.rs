//! Measures whether the machine was too busy to run a test's threads on time.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use leasehold_core::Clock;

const TICK: Duration = Duration::from_millis(10);

/// A thread that only sleeps, and records how late it wakes.
#[derive(Debug)]
pub struct Starvation {
    stop: Sender<()>,
    thread: JoinHandle<Duration>,
}

impl Starvation {
    /// Starts measuring.
    #[must_use]
    pub fn watch() -> Self {
        let (stop, stopped) = channel();
        let thread = std::thread::spawn(move || {
            let clock = Clock::system();
            let mut worst = Duration::ZERO;
            let mut due = clock.now().after(TICK);
            while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
                worst = worst.max(clock.now().since(due));
                due = clock.now().after(TICK);
            }
            worst
        });
        Self { stop, thread }
    }

    /// Stops measuring and returns the longest delay.
    #[must_use]
    pub fn worst(self) -> Duration {
        drop(self.stop);
        self.thread.join().unwrap_or_default()
    }
}
