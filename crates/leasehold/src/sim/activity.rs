//! Detects whether a simulation's hosts are still working.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt;

use super::Host;
use crate::telemetry::event::{Event, Observer};

impl Host {
    /// Waits until the engine thread has run all tasks that were ready, and those that they woke.
    pub(super) async fn until_idle(&self) {
        let client = &self.client.client;
        if !client.is_running() {
            return;
        }
        let idle = self.idle.clone();
        // A closed client is always idle.
        let Ok(count) = client.on_engine(move |_| async move { idle.count() }.boxed_local()).await else {
            return;
        };
        self.idle.exceeds(count).await;
    }
}

/// Counts events as activity, since each event may trigger more work.
#[derive(Debug)]
pub(super) struct EventCounter(pub(super) Arc<AtomicU64>);

impl Observer for EventCounter {
    fn on(&self, _: &Event) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}
