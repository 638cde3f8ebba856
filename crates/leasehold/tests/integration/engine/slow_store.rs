//! A store that takes longer than the client's timeout, and says so.
#![expect(clippy::disallowed_methods, reason = "the runtime's paused clock is the simulated time")]

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use leasehold::{Clock, Leasehold};
use leasehold_core::{LockName, MemoryStore, Op, Result, Store, StoreError, StoreErrorKind};
use tokio::task::LocalSet;
use tokio::time::{Instant, sleep};

#[derive(Debug)]
struct Slow {
    store: MemoryStore,
    /// How long a request takes.
    seconds: AtomicU64,
    /// How many of the next requests fail.
    failures: AtomicU64,
}

impl fmt::Display for Slow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("slow")
    }
}

#[async_trait]
impl leasehold_core::wrapper::Wrapper for Slow {
    fn inner(&self) -> &dyn Store {
        &self.store
    }

    async fn around<T: Send>(
        &self,
        op: Op,
        _: Option<&LockName>,
        request: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        sleep(Duration::from_secs(self.seconds.load(Ordering::SeqCst))).await;
        if self.failures.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
        {
            return Err(StoreError::new(StoreErrorKind::Unavailable, op, self).into());
        }
        request.await
    }

    fn extra_time(&self) -> Duration {
        Duration::from_secs(15)
    }
}

/// Runs a test in paused time.
async fn with_slow_store(test: impl AsyncFnOnce(&Leasehold, &Slow)) {
    let start = Instant::now();
    let clock = Clock::kept(move || start.elapsed());
    let store = MemoryStore::with_clock(clock.clone());
    let slow = Arc::new(Slow { store, seconds: AtomicU64::new(0), failures: AtomicU64::new(0) });
    let run =
        async { test(&Leasehold::builder().on_local_set().clock(clock).store(slow.clone()), &slow).await };
    LocalSet::new().run_until(run).await;
}

#[tokio::test(start_paused = true)]
async fn renewal_may_take_longer_than_the_timeout() {
    with_slow_store(async |client, slow| {
        let lease = client.lock("report").acquire().await.unwrap();
        slow.seconds.store(9, Ordering::SeqCst);
        sleep(10 * lease.ttl()).await;
        lease.check().unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn holder_is_warned_while_an_overdue_renewal_is_in_flight() {
    with_slow_store(async |client, slow| {
        let lease = client.lock("report").acquire().await.unwrap();
        slow.seconds.store(3600, Ordering::SeqCst);
        lease.endangered().await;
        assert!(lease.remaining() >= lease.ttl() / 7, "{:?}", lease.remaining());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn try_is_repeated_after_a_failure_that_has_used_up_the_timeout() {
    with_slow_store(async |client, slow| {
        slow.seconds.store(6, Ordering::SeqCst);
        slow.failures.store(1, Ordering::SeqCst);
        assert!(client.lock("report").try_acquire().await.unwrap().is_some());
    })
    .await;
}
