//! Gives a new client the time for a slow server, whose login alone outlasts the client's timeout.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold_core::{RoundTrip, Store};

/// How long a primary or router has last taken to greet a new connection. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Handshake(Arc<Mutex<RoundTrip>>);

impl Handshake {
    /// Replaces the duration. Handshakes are rare, so an earlier one says nothing about the present.
    pub(super) fn record(&self, took: Duration) {
        let latest = RoundTrip::default();
        latest.record(took);
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = latest;
    }

    fn extra_time(&self) -> Duration {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extra_time()
    }
}

/// A store that knows how slow its server is before the first response to a request.
pub(crate) struct SlowStart<S> {
    pub(crate) store: S,
    pub(crate) handshake: Handshake,
}

impl<S: Store> leasehold_core::wrapper::Wrapper for SlowStart<S> {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    fn extra_time(&self) -> Duration {
        self.handshake.extra_time().max(self.store.extra_time())
    }
}

impl<S: Store> fmt::Display for SlowStart<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.store, f)
    }
}

impl<S: Store> fmt::Debug for SlowStart<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.store, f)
    }
}
