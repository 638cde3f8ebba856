//! Clients and stores on the paused clock of a test with `#[tokio::test(flavor = "local", start_paused = true)]`.
//!
//! The engines run on the test's thread, and time passes only while every task waits. `InjectedFault::Late` and
//! `FaultStore::delay` use the system clock outside a simulation, so they cannot be used here.

use std::sync::Arc;

use leasehold::sim::FaultStore;
use leasehold::{Builder, Clock, Leasehold, MemoryStore};

use super::ms;

#[expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]
pub(crate) fn clock() -> Clock {
    let start = tokio::time::Instant::now();
    Clock::kept(move || start.elapsed())
}

pub(crate) fn builder() -> Builder {
    Leasehold::builder().on_local_set().clock(clock())
}

pub(crate) fn store() -> MemoryStore {
    MemoryStore::with_clock(clock())
}

pub(crate) fn fault_store() -> Arc<FaultStore> {
    Arc::new(FaultStore::around(Arc::new(store())))
}

/// Lets the clients finish all that needs no more than a first retry.
pub(crate) async fn settle() {
    tokio::time::sleep(ms(100)).await;
}
