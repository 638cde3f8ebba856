//! Running a task at most once per interval with [`leasehold::Lock::at_least`] and a non-blocking acquire.

use std::sync::atomic::{AtomicU32, Ordering};

use leasehold::Outcome;
use leasehold::config::DEFAULT_TTL;
use leasehold::sim::Sim;

use crate::support::secs;
use crate::support::simulated::{poll_and_drop, settle, timed};

#[tokio::test]
async fn hosts_with_skewed_clocks_run_a_task_once() {
    let sim = Sim::new();
    let ran = AtomicU32::new(0);
    let interval = secs(60);
    for offset in [0, 3, 8, -3, -8] {
        let client = sim.host(&format!("skewed by {offset} s"));
        client.clock().step_wall(offset * 1_000_000);
        let task = client.lock("task").at_least(interval);
        let outcome = task.try_run(async |_| ran.fetch_add(1, Ordering::SeqCst)).await.unwrap();
        if let Outcome::Skipped(busy) = outcome {
            assert!(busy.closed.is_some(), "the lock must be in cooldown: {busy}");
        }
    }
    assert_eq!(ran.load(Ordering::SeqCst), 1);
    let (lease, took) = timed(&sim, sim.client().lock("task").acquire_within(interval * 2)).await;
    lease.unwrap().check().unwrap();
    assert!(took >= interval, "ended too early");
}

#[tokio::test]
async fn unused_lease_starts_no_cooldown() {
    let sim = Sim::new();
    let client = sim.client();
    let lock = client.lock("x").at_least(DEFAULT_TTL * 100);
    lock.acquire().await.unwrap().unused().release().await.unwrap();
    drop(sim.until(lock.acquire_within(DEFAULT_TTL)).await.expect("there is no cooldown").unused());
    // A future that is dropped before it returns its lease starts no cooldown either.
    for steps in 0..8 {
        poll_and_drop(&sim, steps, async { drop(lock.acquire().await.unwrap().unused()) }).await;
        settle(&sim).await;
        assert!(client.inspect("x").await.unwrap().holders.is_empty(), "the lock is free");
    }
    drop(sim.until(lock.acquire_within(DEFAULT_TTL)).await.expect("there is no cooldown"));
    settle(&sim).await;
    assert!(client.inspect("x").await.unwrap().closed.is_some(), "the lock is in cooldown");
}

#[tokio::test]
async fn a_cooldown_is_ended_only_for_the_owner_who_started_it() {
    let node = || std::sync::Arc::new(leasehold::MemoryStore::new()) as std::sync::Arc<dyn leasehold::Store>;
    for store in [
        node(),
        #[cfg(feature = "redis")]
        std::sync::Arc::new(leasehold_redis::Quorum::new(vec![node(), node(), node()]).unwrap()),
    ] {
        let client = leasehold::Leasehold::builder().namespace("app").store(store);
        let lock = client.lock("x");
        lock.clone().at_least(secs(600)).run(async |_| ()).await.unwrap();
        let by = client.inspect("x").await.unwrap().closed.unwrap().by;
        assert!(!client.end_cooldown("x", &leasehold::Owner::default()).await.unwrap());
        assert!(lock.try_acquire().await.unwrap().is_none());
        assert!(client.end_cooldown("x", &by).await.unwrap());
        assert!(lock.try_acquire().await.unwrap().is_some());
    }
}
