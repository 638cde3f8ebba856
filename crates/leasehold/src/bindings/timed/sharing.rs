//! Leaves turns to third-party clients, which do not queue and so get a lock only while no waiter is queued for it.
//!
//! They leave no trace while they wait. A process that has recently seen one hold the lock therefore polls as they do
//! before it joins the queue.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use leasehold_core::{Backoff, BootTime, Result};

use crate::client::Leasehold;

/// For how long a lock counts as shared after a third-party holder was seen.
const SHARED_FOR: Duration = Duration::from_secs(30);
/// Twice redis-py's default, which makes up for the turns of the waiters that queue behind a third-party holder.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest time outside the queue, where a waiter loses to every client that does queue.
const MAX_POLLING: Duration = Duration::from_secs(2);
/// When a queued waiter first reads who the holder is. The interval then doubles.
const FIRST_READ: Duration = Duration::from_millis(25);
const MAX_READ_INTERVAL: Duration = Duration::from_secs(10);
const JITTER: f64 = 0.5;
/// All names are forgotten when there are this many.
const MAX_NAMES: usize = 1024;

/// When a third-party holder was last seen, by store and name. Nobody waits for the mutex, because it may have been
/// locked at a fork.
static SEEN: Mutex<BTreeMap<(String, String), BootTime>> = Mutex::new(BTreeMap::new());

/// A lock that third-party clients may use too.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sharing<'a> {
    pub(super) client: &'a Leasehold,
    pub(super) name: &'a str,
}

impl Sharing<'_> {
    /// Stays out of the queue while a shared lock has one of our holders. Returns what is left of `wait`, at least half.
    pub(super) async fn give_way(self, wait: Option<Duration>) -> Option<Duration> {
        if !self.is_shared() {
            return wait;
        }
        let limit = wait.map_or(MAX_POLLING, |wait| MAX_POLLING.min(wait / 2));
        let start = self.client.clock().now();
        // The acquire reports a failure of the store.
        tokio::select! {
            biased;
            _ = Box::pin(self.poll_holder()) => {}
            _ = Box::pin(self.sleep(limit)) => {}
        }
        wait.map(|wait| wait.saturating_sub(self.client.clock().now().since(start).min(limit)))
    }

    /// Awaits an acquire, and meanwhile looks for a third-party holder.
    pub(super) async fn watch_during<T>(self, acquire: impl Future<Output = T>) -> T {
        let watch = async {
            drop(Box::pin(self.watch()).await);
            std::future::pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            result = acquire => result,
            never = watch => match never {},
        }
    }

    async fn poll_holder(self) -> Result<()> {
        while self.has_own_holder().await? {
            self.sleep(Backoff::new(POLL_INTERVAL, POLL_INTERVAL).with_jitter(JITTER).delay(0)).await?;
        }
        Ok(())
    }

    async fn watch(self) -> Result<()> {
        let mut delays = Backoff::new(FIRST_READ, MAX_READ_INTERVAL).with_jitter(JITTER);
        loop {
            self.sleep(delays.next_delay()).await?;
            self.has_own_holder().await?;
        }
    }

    /// Returns whether a Leasehold client holds the lock. Remembers a third-party holder, which has no token.
    async fn has_own_holder(self) -> Result<bool> {
        let holders = self.client.inspect(self.name).await?.holders;
        if holders.iter().any(|holder| holder.token.is_none())
            && let Ok(mut seen) = SEEN.try_lock()
        {
            if seen.len() >= MAX_NAMES {
                seen.clear();
            }
            seen.insert(self.key(), self.client.clock().now());
        }
        Ok(holders.iter().any(|holder| holder.token.is_some()))
    }

    fn is_shared(self) -> bool {
        let seen = SEEN.try_lock().ok().filter(|seen| !seen.is_empty());
        let last = seen.and_then(|seen| seen.get(&self.key()).copied());
        last.is_some_and(|last| self.client.clock().now().since(last) < SHARED_FOR)
    }

    fn key(self) -> (String, String) {
        (self.client.store().to_owned(), self.name.to_owned())
    }

    async fn sleep(self, time: Duration) -> Result<()> {
        self.client.client.sleep_while_open(time).await
    }
}
