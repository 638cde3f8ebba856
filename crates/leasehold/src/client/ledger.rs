//! Access to the store's ledger, which holds markers and history records.

use std::rc::Rc;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use leasehold_core::{Ledger, Op, Result};

use crate::client::{Client, Leasehold};
use crate::engine::Engine;
use crate::engine::context::admission::Urgency;

impl Client {
    pub(crate) fn has_combined_requests(&self) -> bool {
        self.store.combined().is_some()
    }
}

impl Leasehold {
    /// Runs `work` with the store's ledger on the client's background thread, bounded by the client's
    /// timeout. In a burst it waits for its turn first, for as long as the store answers other such requests.
    ///
    /// # Errors
    ///
    /// Returns the error from `work`. Also fails if the store has no ledger or does not respond in time.
    ///
    /// # Cancel safety
    ///
    /// `work` continues in the background.
    pub async fn with_ledger<T: Send + 'static>(&self, work: impl AsyncLedger<T>) -> Result<T> {
        let urgency = self.urgency;
        let resets_before_run = self.resets_before_run;
        let client = self.client.clone();
        let request = move |engine: Rc<Engine>| async move {
            let work = in_ledger(client, resets_before_run, work);
            engine.in_turn(urgency, engine.call(Op::Ledger, None, engine.shared.timeout, work)).await
        };
        self.client.on_engine(move |engine| request(engine).boxed_local()).await?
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
        let urgency = self.urgency;
        let resets_before_run = self.resets_before_run;
        let client = self.client.clone();
        let request = move |engine: Rc<Engine>| async move {
            let send = || in_ledger(client.clone(), resets_before_run, work.clone());
            engine.in_turn(urgency, engine.call_with_retries(Op::Ledger, None, send)).await
        };
        self.client.on_engine(move |engine| request(engine).boxed_local()).await?
    }

    /// Returns the same client, with another place in the queue for the ledger.
    pub(crate) fn with_urgency(&self, urgency: Urgency) -> Self {
        Self { urgency, ..self.clone() }
    }

    /// Returns whether the ledger can change several markers with one commit.
    pub(crate) fn has_marker_transactions(&self) -> bool {
        self.client.store.ledger().and_then(Ledger::transactions).is_some()
    }
}

fn in_ledger<T: Send + 'static>(
    client: Arc<Client>,
    resets_before_run: Option<u64>,
    work: impl AsyncLedger<T>,
) -> BoxFuture<'static, Result<T>> {
    async move {
        // The store is chosen only now, because a reset may come while the request waits for its turn.
        let store = client.store_for_ledger(resets_before_run);
        match store.ledger() {
            Some(ledger) => work.run(ledger).await,
            None => Err(leasehold_core::Unsupported::here("markers and history records").into()),
        }
    }
    .boxed()
}

/// An async operation on a [`Ledger`]. Implemented for closures that return a boxed
/// future.
pub trait AsyncLedger<T>: Send + 'static {
    /// Runs the operation.
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<T>>;
}

impl<T, F> AsyncLedger<T> for F
where
    F: for<'a> FnOnce(&'a dyn Ledger) -> BoxFuture<'a, Result<T>> + Send + 'static,
{
    fn run(self, ledger: &dyn Ledger) -> BoxFuture<'_, Result<T>> {
        self(ledger)
    }
}
