//! Detects whether a simulation's hosts are still working.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Wake;
use std::thread::{self, ThreadId};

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

/// A waker that notes whether another thread has used it. A future that only yields must not stop time.
#[derive(Debug)]
pub(super) struct WokenByEngine {
    own_thread: ThreadId,
    woken: AtomicBool,
}

impl WokenByEngine {
    pub(super) fn new() -> Self {
        Self { own_thread: thread::current().id(), woken: AtomicBool::new(false) }
    }

    pub(super) fn get(&self) -> bool {
        self.woken.load(Ordering::SeqCst)
    }
}

impl Wake for WokenByEngine {
    fn wake(self: Arc<Self>) {
        self.woken.fetch_or(thread::current().id() != self.own_thread, Ordering::SeqCst);
    }
}
