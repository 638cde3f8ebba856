//! Gives a new client the time for a slow server, whose login alone outlasts the client's timeout.

use std::fmt;
use std::time::Duration;

use async_trait::async_trait;
use leasehold_core::Store;

use crate::config::Handshake;

/// A store that knows how slow its server is before the first response to a request.
pub(crate) struct SlowStart<S> {
    pub(crate) store: S,
    pub(crate) handshake: Handshake,
}

#[async_trait]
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
