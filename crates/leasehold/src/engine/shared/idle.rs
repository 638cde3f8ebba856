//! Detects when a client's engine thread is idle, so that a simulation can wait for it.

use std::sync::Arc;

use tokio::sync::watch;

/// Counts how often an engine thread has gone idle.
#[derive(Debug, Clone, Default)]
pub(crate) struct IdleCounter(Arc<watch::Sender<u64>>);

/// The engine thread's handle to the counter. Dropping it sets the maximum, so no caller waits for a stopped
/// thread.
struct ParkHook(IdleCounter);

impl Drop for ParkHook {
    fn drop(&mut self) {
        self.0.0.send_replace(u64::MAX);
    }
}

impl IdleCounter {
    /// Returns the callback that the engine thread runs each time it goes idle.
    pub(crate) fn park_hook(&self) -> impl Fn() + Send + Sync + 'static {
        let hook = ParkHook(self.clone());
        move || hook.0.0.send_modify(|count| *count = count.saturating_add(1))
    }

    /// Returns how often the thread has gone idle so far.
    pub(crate) fn count(&self) -> u64 {
        *self.0.borrow()
    }

    /// Waits until the thread has gone idle more than `count` times.
    pub(crate) async fn exceeds(&self, count: u64) {
        drop(self.0.subscribe().wait_for(|current| *current > count).await);
    }
}
