//! Running a task at most once per interval with [`leasehold::Lock::at_least`] and a non-blocking acquire.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::engine::common::{TTL, ms, until};
use leasehold::{Clock, Leasehold, MemoryStore, Outcome};

#[tokio::test]
async fn hosts_with_skewed_clocks_run_a_task_once() {
    let store = Arc::new(MemoryStore::new());
    let ran = AtomicU32::new(0);
    let interval = TTL * 2;
    let first = store_client(&store, 0).clock().now();
    for offset in [0, 3, 8, -3, -8] {
        let task = store_client(&store, offset).lock("task").at_least(interval);
        let outcome = task.try_run(async |_| ran.fetch_add(1, Ordering::SeqCst)).await.unwrap();
        if let Outcome::Skipped(busy) = outcome {
            assert!(busy.closed.is_some(), "the lock must be in cooldown: {busy}");
        }
    }
    assert_eq!(ran.load(Ordering::SeqCst), 1);
    let lease = store_client(&store, 0).lock("task").acquire_within(TTL * 10).await.unwrap();
    assert!(lease.remaining() > ms(0) && Clock::system().now().since(first) >= interval, "ended too early");
}

/// Creates a client whose wall clock is off by `offset` seconds.
fn store_client(store: &Arc<MemoryStore>, offset: i64) -> Leasehold {
    let clock = Clock::system();
    clock.step_wall(offset * 1_000_000);
    Leasehold::builder().clock(clock).store(store.clone())
}

#[tokio::test]
async fn unused_lease_starts_no_cooldown() {
    let client = Leasehold::memory();
    let lock = client.lock("x").at_least(TTL * 100);
    lock.acquire().await.unwrap().unused().release().await.unwrap();
    drop(lock.acquire_within(TTL).await.expect("there is no cooldown").unused());
    // A future that is dropped before it returns its lease starts no cooldown either.
    for polls in 0..4 {
        crate::engine::common::poll_and_drop(polls, async { drop(lock.acquire().await.unwrap().unused()) })
            .await;
        until("the lock is free", async || client.inspect("x").await.unwrap().holders.is_empty()).await;
    }
    drop(lock.acquire_within(TTL).await.expect("there is no cooldown"));
    until("the lock is in cooldown", async || client.inspect("x").await.unwrap().closed.is_some()).await;
}

#[tokio::test]
async fn a_cooldown_is_ended_only_for_the_owner_who_started_it() {
    let node = || std::sync::Arc::new(leasehold::MemoryStore::new()) as std::sync::Arc<dyn leasehold::Store>;
    let quorum = leasehold::Quorum::new(vec![node(), node(), node()]).unwrap();
    for store in [node(), std::sync::Arc::new(quorum)] {
        let client = leasehold::Leasehold::builder().namespace("app").store(store);
        let lock = client.lock("x");
        lock.clone().at_least(std::time::Duration::from_secs(600)).run(async |_| ()).await.unwrap();
        let by = client.inspect("x").await.unwrap().closed.unwrap().by;
        assert!(!client.end_cooldown("x", &leasehold::Owner::default()).await.unwrap());
        assert!(lock.try_acquire().await.unwrap().is_none());
        assert!(client.end_cooldown("x", &by).await.unwrap());
        assert!(lock.try_acquire().await.unwrap().is_some());
    }
}
