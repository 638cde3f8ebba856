//! Access to the store's ledger, which holds markers and history records.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use leasehold_core::{Op, Result, Store};

use crate::client::Leasehold;

impl Leasehold {
    /// Runs `work` with the store's ledger on the client's background thread, bounded by the client's
    /// timeout.
    ///
    /// # Errors
    ///
    /// Returns the error from `work`. Also fails if the store has no ledger or does not respond in time.
    ///
    /// # Cancel safety
    ///
    /// `work` continues in the background.
    pub async fn with_ledger<T: Send + 'static>(&self, work: impl AsyncLedger<T>) -> Result<T> {
        self.client.request(Op::Ledger, None, move |store| in_ledger(store, work)).await
    }

    /// Like [`with_ledger`](Self::with_ledger), for read-only work. Retries until the client's timeout while
    /// the store is unavailable.
    ///
    /// # Errors
    ///
    /// Same as [`with_ledger`](Self::with_ledger).
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn read_ledger<T: Send + 'static>(&self, work: impl AsyncLedger<T> + Clone) -> Result<T> {
        self.client.request_with_retry(Op::Ledger, None, move |store| in_ledger(store, work.clone())).await
    }
}

fn in_ledger<T: Send + 'static>(
    store: Arc<dyn Store>,
    work: impl AsyncLedger<T>,
) -> BoxFuture<'static, Result<T>> {
    async move {
        match store.ledger() {
            Some(ledger) => work.run(ledger).await,
            None => Err(leasehold_core::Unsupported::here("markers and history records").into()),
        }
    }
    .boxed()
}

/// An async operation on a [`Ledger`](leasehold_core::Ledger). Implemented for closures that return a boxed
/// future.
pub trait AsyncLedger<T>: Send + 'static {
    /// Runs the operation.
    fn run(self, ledger: &dyn leasehold_core::Ledger) -> BoxFuture<'_, Result<T>>;
}

impl<T, F> AsyncLedger<T> for F
where
    F: for<'a> FnOnce(&'a dyn leasehold_core::Ledger) -> BoxFuture<'a, Result<T>> + Send + 'static,
{
    fn run(self, ledger: &dyn leasehold_core::Ledger) -> BoxFuture<'_, Result<T>> {
        self(ledger)
    }
}
