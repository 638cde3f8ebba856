//! Lets concurrent requests share one read of the store.

use leasehold_core::{BootTime, Clock};
use tokio::sync::Mutex;

/// The result of the latest read, and when that read began.
#[derive(Debug)]
pub struct SharedRead<T>(Mutex<Option<(BootTime, T)>>);

impl<T> Default for SharedRead<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T: Clone> SharedRead<T> {
    /// Returns the result of a read that began after `since`. Only one read runs at a time.
    pub async fn get<F: Future<Output = T>>(
        &self,
        clock: &Clock,
        since: BootTime,
        read: impl FnOnce() -> F,
    ) -> T {
        let mut latest = self.0.lock().await;
        if let Some((_, value)) = latest.as_ref().filter(|(began, _)| *began > since) {
            return value.clone();
        }
        let began = clock.now();
        // Boxed, so that it does not enlarge every waiting request.
        let value = Box::pin(read()).await;
        *latest = Some((began, value.clone()));
        value
    }
}
