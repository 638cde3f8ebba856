//! Remembers that someone has asked for a sampler's results.

use std::sync::Mutex;
use std::time::Duration;

use leasehold::bindings::IgnorePoison as _;
use leasehold::{BootTime, Clock};
use tokio::sync::Notify;

/// How long sampling goes on after the last request for its results.
const LINGER: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(super) struct Demand {
    clock: Clock,
    last: Mutex<Option<BootTime>>,
    renewed: Notify,
}

impl Demand {
    pub(super) fn new(clock: Clock) -> Self {
        Self { clock, last: Mutex::default(), renewed: Notify::new() }
    }

    pub(super) fn renew(&self) {
        *self.last.lock().ignore_poison() = Some(self.clock.now());
        self.renewed.notify_one();
    }

    pub(super) fn is_recent(&self) -> bool {
        self.last.lock().ignore_poison().is_some_and(|last| self.clock.now().since(last) < LINGER)
    }

    /// Waits until there is a recent request.
    pub(super) async fn wait(&self) {
        while !self.is_recent() {
            self.renewed.notified().await;
        }
    }
}
