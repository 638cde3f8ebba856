//! Empties the in-memory store of a client between two tests.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt as _;
use leasehold_core::{LostReason, MemoryStore, Result, Store, Unsupported};

use crate::client::{Client, Leasehold};
use crate::engine::Engine;

impl Leasehold {
    /// Empties the store `memory:`, so that tests can share one client. Call it before each test.
    ///
    /// It removes all leases, cooldowns, markers, stored results, attempts, pauses and history, and holders are told that
    /// their leases are lost. Locks, jobs and calls that were made from the client keep working, and tokens keep increasing.
    ///
    /// It stops none of the program's tasks: a waiter gets its lock, and a schedule goes on. A job or call that is in
    /// progress stores nothing when it ends. Rows that [`db`](crate::db) has written stay in your database.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Unsupported`](crate::Error::Unsupported), and removes nothing, unless the client was opened with
    /// the URL `memory:` or by [`memory`](Self::memory). Also fails if the client is closed.
    ///
    /// # Cancel safety
    ///
    /// The store may have been emptied.
    ///
    /// ```
    /// # leasehold::doc_test(async {
    /// let client = leasehold::Leasehold::memory();
    /// let forgotten = client.lock("report").acquire().await?;
    /// client.reset().await?;
    /// assert!(forgotten.check().is_err());
    /// assert!(client.lock("report").try_acquire().await?.is_some());
    /// # Ok(()) });
    /// ```
    pub async fn reset(&self) -> Result<()> {
        let Some(memory) = self.client.memory.clone() else {
            let help = "only a client of the store memory: can be reset; connect your tests to that URL";
            return Err(Unsupported::new("a reset").help(help).into());
        };
        let client = self.client.clone();
        self.client
            .on_engine(move |engine| async move { client.reset(&engine, &memory) }.boxed_local())
            .await?
    }

    /// Returns the client of a run that begins now. After a reset, its markers and records are discarded.
    pub(crate) fn for_run(&self) -> Self {
        Self { resets_before_run: Some(self.client.resets.load(Ordering::SeqCst)), ..self.clone() }
    }
}

impl Client {
    /// It does not yield, so no request sees a store that is half reset.
    fn reset(&self, engine: &Engine, memory: &MemoryStore) -> Result<()> {
        self.shared.queues.check_open()?;
        self.resets.fetch_add(1, Ordering::SeqCst);
        // This restarts the store's counter, but each claim has the highest token that its client has seen.
        memory.forget(Duration::MAX);
        engine.lose_all(LostReason::StoreForgot);
        self.has_kept_lease.store(false, Ordering::Relaxed);
        if let Some(totals) = self.shared.events.totals() {
            totals.clear();
        }
        Ok(())
    }

    /// Returns the store for a request to the ledger. A run from before a reset gets an empty one, which is then dropped.
    pub(super) fn store_for_ledger(&self, resets_before_run: Option<u64>) -> Arc<dyn Store> {
        match resets_before_run {
            Some(resets) if resets != self.resets.load(Ordering::SeqCst) => {
                Arc::new(MemoryStore::with_clock(self.clock().clone()))
            }
            Some(_) | None => self.store.clone(),
        }
    }
}
