//! Reads the state of locks, and lists them.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::try_join_all;
use leasehold_core::{Cursor, LockName, Op, Result, Snapshot, Store};

use crate::client::Leasehold;

/// How many locks are inspected at once. They share round trips and one timeout.
const BATCH_SIZE: usize = 500;

impl Leasehold {
    /// Returns the state of one lock, including its holders and waiters.
    ///
    /// # Errors
    ///
    /// Returns an error if the name is invalid or the store request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn inspect(&self, name: impl AsRef<str>) -> Result<Snapshot> {
        let name = LockName::parse(name.as_ref())?.within(&self.namespace)?;
        let target = name.clone();
        let request = move |store: Arc<dyn Store>| {
            let target = target.clone();
            async move { store.inspect(&target).await }.boxed()
        };
        self.client.request_with_retry(Op::Inspect, Some(name), request).await
    }

    /// Like [`inspect`](Self::inspect) for each name, with hundreds of locks per round trip. Returns one result per
    /// name, in order: a lock that cannot be read, such as one with foreign data, does not hide the others. The
    /// snapshots are not taken at the same instant.
    ///
    /// # Errors
    ///
    /// Returns an error if the store is unavailable.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn inspect_many(&self, names: &[impl AsRef<str>]) -> Result<Vec<Result<Snapshot>>> {
        let full_name = |name: &str| Ok(LockName::parse(name)?.within(&self.namespace)?);
        let mut snapshots = Vec::with_capacity(names.len());
        for batch in names.chunks(BATCH_SIZE) {
            let batch: Arc<[Result<LockName>]> = batch.iter().map(|name| full_name(name.as_ref())).collect();
            let only = batch.first().filter(|_| batch.len() == 1).and_then(|name| name.clone().ok());
            let request = move |store: Arc<dyn Store>| {
                let batch = batch.clone();
                async move { try_join_all(batch.iter().map(|name| inspect_one(&*store, name))).await }.boxed()
            };
            snapshots.extend(self.client.request_with_retry(Op::Inspect, only, request).await?);
        }
        Ok(snapshots)
    }

    /// Lists the locks in this client's namespace that start with `prefix` and are held, have waiters or are
    /// in cooldown. The names include the namespace and are sorted in byte order.
    ///
    /// The client's timeout applies to each step of the listing, not to the whole.
    ///
    /// # Errors
    ///
    /// Returns an error if the store request fails.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future has no effect.
    pub async fn list(&self, prefix: &str) -> Result<Vec<LockName>> {
        let separator = if self.namespace.is_empty() { "" } else { ":" };
        let prefix = format!("{}{separator}{prefix}", self.namespace);
        let mut names = BTreeSet::new();
        let mut cursor = None::<Cursor>;
        loop {
            let prefix = prefix.clone();
            let request = move |store: Arc<dyn Store>| {
                let prefix = prefix.clone();
                let cursor = cursor.clone();
                async move { store.scan(&prefix, cursor.as_ref()).await }.boxed()
            };
            let (found, next) = self.client.request_with_retry(Op::List, None, request).await?;
            names.extend(found);
            cursor = next;
            if cursor.is_none() {
                return Ok(names.into_iter().collect());
            }
        }
    }
}

/// Inspects one lock of a batch. The outer error makes the caller repeat the batch.
async fn inspect_one(store: &dyn Store, name: &Result<LockName>) -> Result<Result<Snapshot>> {
    match name {
        Err(error) => Ok(Err(error.clone())),
        Ok(name) => match store.inspect(name).await {
            Err(error) if error.is_retryable() || error.outcome_unknown() => Err(error),
            result => Ok(result),
        },
    }
}
