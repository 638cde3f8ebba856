//! Handles panics on the engine's thread. A panic in a store becomes an error; any other stops the client.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;
use leasehold_core::{Error, LockName, LostReason, Op, Result, StoreError, StoreErrorKind};
use tokio::task::JoinHandle;

use super::Engine;
use crate::engine::panics;
use crate::engine::renew;

impl Engine {
    /// Spawns an essential task. If it panics, the client [stops](Self::stop).
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
        let engine = self.this.clone();
        tokio::task::spawn_local(AssertUnwindSafe(task).catch_unwind().map(move |outcome| {
            if let (Err(_), Some(engine)) = (outcome, engine.upgrade()) {
                engine.stop();
            }
        }))
    }

    /// Ends every lease and every wait, and refuses new ones. Releases are still sent.
    pub(super) fn stop(&self) {
        let error = stopped(&self.store_name);
        panics::contain(|| tracing::error!(%error, "all leases of this client are lost"));
        self.settings.queues.mark_stopped();
        self.closing.cancel();
        self.close_inbox();
        for queue in self.settings.queues.close() {
            self.fail(&queue, &error);
        }
        for lease in self.watchdog.unfinished() {
            renew::lose(self, &lease, LostReason::Expired);
        }
    }

    /// Awaits a call to the store. A panic in it is an error with an unknown outcome.
    pub(crate) fn guarded<T>(
        &self,
        op: Op,
        name: Option<&LockName>,
        call: impl Future<Output = Result<T>>,
    ) -> impl Future<Output = Result<T>> {
        let call = AssertUnwindSafe(call).catch_unwind();
        call.map(move |outcome| outcome.unwrap_or_else(|_| Err(call_panicked(op, name, &self.store_name))))
    }
}

/// Returns the error for a call to the store that panicked.
pub(crate) fn call_panicked(op: Op, name: Option<&LockName>, store: &str) -> Error {
    let error = StoreError::new(StoreErrorKind::Unexpected, op, store).saying("the call panicked").unknown();
    name.map_or(error.clone(), |name| error.about(name)).into()
}

/// Returns the error for a client that has stopped after a panic.
pub(crate) fn stopped(store: &str) -> Error {
    StoreError::new(StoreErrorKind::Unexpected, Op::Claim, store)
        .saying("the client has stopped, because one of its tasks panicked")
        .help("connect again; the panic message names the cause")
        .into()
}
