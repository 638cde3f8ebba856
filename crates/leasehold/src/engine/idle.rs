//! Detects when a client's engine thread is idle, so that a simulation can wait for it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::watch;

use crate::client::Client;
use crate::event::{Event, Observer};

/// Counts how often an engine thread has gone idle.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rests(Arc<watch::Sender<u64>>);

/// The engine thread's handle to the counter. Dropping it sets the maximum, so no caller waits for a stopped
/// thread.
struct Bell(Rests);

impl Drop for Bell {
    fn drop(&mut self) {
        self.0.0.send_replace(u64::MAX);
    }
}

impl Rests {
    /// Returns the callback that the engine thread runs each time it goes idle.
    pub(crate) fn bell(&self) -> impl Fn() + Send + Sync + 'static {
        let bell = Bell(self.clone());
        move || bell.0.0.send_modify(|rests| *rests = rests.saturating_add(1))
    }

    /// Waits until the engine thread has run all tasks that were ready, and those that they woke.
    pub(super) async fn rest(&self, client: &Client) {
        if !client.is_running() {
            return;
        }
        let rests = self.0.clone();
        let look = move |_| -> futures_util::future::LocalBoxFuture<'static, u64> {
            Box::pin(async move { *rests.borrow() })
        };
        // A closed client is always idle.
        let Ok(so_far) = client.on_engine(look).await else { return };
        let mut rests = self.0.subscribe();
        drop(rests.wait_for(|rests| *rests > so_far).await);
    }
}

/// Counts events as activity, since each event may trigger more work.
#[derive(Debug)]
pub(super) struct Pulse(pub(super) Arc<AtomicU64>);

impl Observer for Pulse {
    fn on(&self, _: &Event) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}
